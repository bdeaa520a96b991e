"""A session joins after a login has read through it."""

import contextlib

import pytest
from libraries import Item, done, over, row_of
from sqlalchemy import NullPool, create_engine
from sqlalchemy.orm import Session

from handfast import Handfast
from handfast.testing import Node

pytestmark = pytest.mark.anyio


async def log_in(app):
    app.database.run("INSERT INTO item VALUES (%s)", [f"u{app.gid}"])
    return await done(app.db.get(Item, f"u{app.gid}"))


@over([("postgres", "session"), ("postgres", "async_session")])
@pytest.mark.parametrize("block", ["joined", "outbox"])
@pytest.mark.parametrize("commits", [True, False])
async def test_the_block_continues_the_transaction(app, block, commits):
    user = await log_in(app)
    await app.run("SET LOCAL shop.tenant = 'a'")
    with contextlib.suppress(KeyError):
        async with getattr(app, block)():
            assert user.name == f"u{app.gid}"
            assert await row_of(app, "SHOW shop.tenant") == ("a",)
            await app.insert()
            if not commits:
                raise KeyError
    assert (app.ended() == "committed", app.has()) == (commits, commits)
    await app.assert_usable()


@over([("postgres", "session")])
async def test_any_other_transaction_is_refused_and_stays_open(app):
    for before, options, cause in [
        (app.insert, {}, "has written or locked rows. Move the writes"),
        (lambda: app.db.add(Item(name="a")), {}, "changed objects. Move the writes"),
        (app.insert, {"locks": [app.gid]}, "rows. Move the writes"),
        (app.db.begin, {}, "belongs to `begin"),
        (app.db.begin_nested, {}, "a savepoint"),
        (lambda: app.run("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"), {}, "its snapshot"),
        (lambda: log_in(app), {"locks": [app.gid]}, "block's locks"),
    ]:
        await done(before())
        with pytest.raises(ValueError, match=cause), app.hf.transaction(**options) as tx:
            tx.join("db", app.db)
        assert app.db.in_transaction()
        app.db.rollback()
    assert not app.has()


@over([("mysql", "session")])
async def test_the_error_shows_the_cure(app):
    await log_in(app)
    with pytest.raises(ValueError, match=r"\n    session\.commit\(\)"):
        async with app.joined():
            pytest.fail("it has joined")
    app.db.commit()
    await app.assert_usable()


def test_under_a_lease(postgres, tmp_path):
    postgres.run("CREATE TABLE item (name text PRIMARY KEY)")
    config = tmp_path / "handfast.toml"
    config.write_text(f'[resources.db]\nurl = "{postgres.url}"\nmay_decide = true\n')
    engine = create_engine(postgres.sqlalchemy(), poolclass=NullPool)
    with Node(config=config) as node, Handfast(node.url) as hf, Session(engine) as session:
        session.get(Item, "user")
        with hf.transaction() as tx:
            tx.join("db", session).add(Item(name="a"))
    assert tx._run._leased
    assert postgres.run("TABLE item") == [("a",)]
