"""What the application has set outlives a connection that the SDK must close."""

import pytest
from libraries import OWN_CONNECTIONS, done, entered, over, row_of

from handfast import Aborted
from handfast._local import connection_settings

pytestmark = pytest.mark.anyio

SETTINGS = {
    "@tenant": "'it''s 7%'",
    "@`a b`": "1.50",
    "@@time_zone": "'+02:00'",
    "@@sql_mode": "'ANSI'",
    "@@foreign_key_checks": "0",
    "@@sql_select_limit": "1",
    "@@lock_wait_timeout": "777",
}


async def state_of(app):
    row = await row_of(app, f"SELECT @@wait_timeout, database(), {', '.join(SETTINGS)}")
    row += await row_of(app, "SHOW VARIABLES LIKE 't%_isolation'")
    await done(app.db.rollback())
    return row


@pytest.fixture
async def before(app):
    await app.run("SET " + ", ".join(map(" = ".join, SETTINGS.items())))
    await app.run("SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE")
    return await state_of(app)


@over(OWN_CONNECTIONS)
async def test_settings_outlive_the_blocks_of_a_called_service(app, before, caplog):
    for _ in range(2):
        async with entered(app.hf.transaction()) as tx:
            async with entered(app.hf.join(tx.headers())) as called:
                await done(called.join("db", app.db))
                await app.insert(tx.gid)
            tx.joined(called.response_headers)
        assert app.has(tx.gid)
        assert await state_of(app) == before
    assert not caplog.text


@over(OWN_CONNECTIONS)
async def test_an_abort_after_the_prepare_loses_no_setting_without_a_warning(app, before, caplog):
    with pytest.raises(Aborted):
        async with app.joined() as tx:
            await app.insert()
            await done(tx.add({"name": "no", "resource": "db", "sql": [["DO missing()"]]}))
    assert (app.ended(), app.has()) == ("aborted", False)
    # If this process stalls, the node ends the connection before the SDK has read its settings.
    assert (await state_of(app) == before) != ("may lack" in caplog.text)


@over(OWN_CONNECTIONS)
async def test_settings_that_the_node_ends_with_their_connection_cause_a_warning(
    app, before, caplog, monkeypatch
):
    read, ends = connection_settings._read, []

    def read_after_the_end(driver):
        ends.append(app.ended())
        return read(driver)

    monkeypatch.setattr(connection_settings, "_read", read_after_the_end)
    with pytest.raises(Aborted):
        async with app.joined() as tx:
            await app.insert()
            await done(tx.add({"name": "no", "resource": "db", "sql": [["DO missing()"]]}))
    assert ends == ["aborted"]
    assert "may lack" in caplog.text
    assert await state_of(app) != before
