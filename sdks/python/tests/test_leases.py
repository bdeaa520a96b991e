"""Every library under a lease. The conformance scenarios cover what all clients share."""

import asyncio
import contextlib
import os
import subprocess
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import sqlalchemy as sa
from databases import fresh
from django import db as django_db
from django.db import transaction as django_transaction
from libraries import (
    ALL,
    OWN_CONNECTIONS,
    POSTGRES,
    PSYCOPG,
    App,
    Item,
    both,
    connect,
    done,
    entered,
    over,
    row_of,
)
from recorder import Recorder, ended

from handfast import Aborted, Handfast, Unknown
from handfast._blocks.leased_transaction import _State
from handfast._link import session_leases
from handfast.testing import Node

pytestmark = pytest.mark.anyio

WITH_PSYCOPG2 = [*ALL, ("postgres", "psycopg2_session")]
STATE = {
    "postgres": "SELECT concat(pg_backend_pid(), current_setting('statement_timeout'))",
    "mysql": "SELECT concat(connection_id(), ' ', @@wait_timeout, ' ', @@lock_wait_timeout)",
}
TRIGGER = """CREATE TABLE fault (state text);
CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN IF NEW.state = 'cut' THEN
PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); END IF;
RAISE USING ERRCODE = NEW.state; END$$;
CREATE CONSTRAINT TRIGGER fault AFTER INSERT ON fault INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION fault()"""


@pytest.fixture(scope="module")
def leasing_worlds(tmp_path_factory):
    """For each kind, a node with the databases `deciding` and `plain`."""
    with contextlib.ExitStack() as stack:
        made = {}

        def world(kind):
            if kind not in made:
                databases = {one: stack.enter_context(fresh(kind)) for one in ("deciding", "plain")}
                config, bus = tmp_path_factory.mktemp(kind) / "handfast.toml", Recorder()
                stack.callback(bus.close)
                text = f'[resources.bus]\nurl = "service+{bus.url}"\n'
                for name, database in databases.items():
                    database.run("CREATE TABLE item (name varchar(40) PRIMARY KEY)")
                    text += f'[resources.{name}]\nurl = "{database.url}"\n'
                    text += "may_decide = true\n" * (name == "deciding")
                if kind == "postgres":
                    databases["deciding"].run(TRIGGER)
                config.write_text(text)
                made[kind] = databases, stack.enter_context(Node(config=config)), bus
            return made[kind]

        yield world


class Pair:
    """Two sessions or connections of one library, and their client."""

    def __init__(self, deciding, plain):
        self.apps = {"deciding": deciding, "plain": plain}
        self.deciding, self.plain, self.hf = deciding, plain, deciding.hf

    @contextlib.asynccontextmanager
    async def block(self, *resources, is_leased=True):
        gid = None if is_leased else uuid.uuid4().hex
        async with entered(self.hf.transaction(gid)) as self.tx:
            assert is_lease_of(self.tx.gid) == is_leased
            for resource in resources:
                await done(self.tx.join(resource, self.apps[resource].db))
                await self.apps[resource].insert(self.tx.gid)
            yield self.tx

    def books(self):
        return [name for name, app in self.apps.items() if app.has(self.tx.gid)]

    def ended(self):
        with Handfast(self.plain.node.url) as hf:
            return ended(hf, self.tx.gid)


def is_lease_of(gid):
    return "-8f45-" in gid[13:19]


@pytest.fixture
async def pair(leasing_worlds, kind, library, monkeypatch):
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    databases, node, bus = leasing_worlds(kind)
    async with contextlib.AsyncExitStack() as stack:
        apps = []
        for database in databases.values():
            apps.append(
                App((database, node, bus), library, await connect(stack, database, library))
            )
            stack.push_async_callback(lambda hf=apps[-1].hf: done(hf.close()))
        yield Pair(*apps)


async def state_of(app, kind):
    """Which connection it has, and its timeouts."""
    if app.library == "django":
        with app.db.cursor() as cursor:
            cursor.execute(STATE[kind])
            return cursor.fetchone()[0]
    result = await app.run(STATE[kind])
    state = (await done(result.fetchone()))[0]
    await done(app.db.rollback())
    return state


def record_commits(app):
    """Call the result in each block."""
    seen = []
    if app.library == "django":
        return seen, lambda: django_transaction.on_commit(lambda: seen.append(1), app.db.alias)
    session = getattr(app.db, "sync_session", app.db)
    sa.event.listen(session, "after_commit", lambda _: seen.append(1))
    return seen, lambda: None


@over(WITH_PSYCOPG2)
async def test_a_library_commits_and_leaves_its_connections_as_found(pair, kind):
    before = [await state_of(app, kind) for app in pair.apps.values()]
    for resources in (["plain", "deciding"], ["deciding", "plain"], ["deciding"], ["plain"]):
        async with pair.block(*resources) as tx:
            assert pair.books() == []
        assert pair.books() == sorted(resources)
        seen = tx.result.transaction
        with Handfast(pair.plain.node.url) as hf:
            assert (seen["state"], ended(hf, tx.gid)) == ("committed", "committed")
            recorded = hf.get(tx.gid)
        for field in ("name", "resource", "id", "state", "session"):
            ours, theirs = ([one[field] for one in view["branches"]] for view in (seen, recorded))
            assert ours == theirs
    assert [await state_of(app, kind) for app in pair.apps.values()] == before
    # No connection is left with autocommit.
    if pair.plain.library not in ("django", "psycopg_autocommit"):
        await pair.plain.insert(name := uuid.uuid4().hex)
        await done(pair.plain.db.rollback())
        assert not pair.plain.has(name)


@over([("mysql", "connection")])
async def test_no_empty_commit_follows_a_decision_but_that_of_a_listener_does(pair):
    db, name = pair.deciding.db, uuid.uuid4().hex

    def commits():
        return int(db.exec_driver_sql("SHOW SESSION STATUS LIKE 'Com_commit'").one()[1])

    before = commits()
    db.rollback()
    async with pair.block("deciding"):
        pass
    assert commits() == before
    db.rollback()
    async with pair.block("deciding"):
        insert = f"INSERT INTO item VALUES ('{name}')"
        sa.event.listen(db, "commit", lambda _: db.connection.cursor().execute(insert), once=True)
    assert pair.deciding.has(name)


@over(ALL)
async def test_the_application_cannot_commit_in_a_leased_block(pair):
    with pytest.raises(Exception, match=r"instead of `commit|forbidden"):
        async with pair.block("deciding", "plain"):
            await done(pair.deciding.db.commit())
    assert (pair.tx.outcome, pair.ended(), pair.books()) == ("aborted", "aborted", [])
    async with pair.block("deciding", "plain"):
        pass
    assert pair.books() == ["deciding", "plain"]


@over([*POSTGRES, ("postgres", "psycopg2_session")])
@pytest.mark.parametrize("fault", ["40001", "53100"], ids=["refused", "unsure"])
async def test_a_failed_decision_aborts_with_its_cause(pair, fault):
    with pytest.raises(Aborted) as caught:
        async with pair.block("deciding", "plain"):
            await pair.deciding.run(f"INSERT INTO fault VALUES ('{fault}')")
    assert (caught.value.retryable, pair.ended()) == (fault == "40001", "aborted")
    assert fault in str(caught.value.__cause__)
    assert pair.books() == []
    async with pair.block("deciding", "plain"):
        pass
    assert pair.books() == ["deciding", "plain"]


@over([("postgres", "session"), ("postgres", "async_session")])
async def test_a_constraint_at_the_end_has_the_error_of_sqlalchemy(pair):
    with pytest.raises(Aborted) as caught:
        async with pair.block("plain", "deciding"):
            await pair.deciding.run("INSERT INTO fault VALUES ('23505')")
    assert isinstance(caught.value.__cause__, sa.exc.IntegrityError)


@over([("postgres", "session"), ("postgres", "async_session")])
async def test_a_connection_that_is_lost_at_the_end_has_its_rollback_hook(pair):
    seen, db = [], pair.deciding.db
    sa.event.listen(getattr(db, "sync_session", db), "after_rollback", lambda _: seen.append(1))
    with pytest.raises(Aborted):
        async with pair.block("plain", "deciding"):
            await pair.deciding.run("INSERT INTO fault VALUES ('cut')")
    assert seen == [1]


@both("session", "async_session", "django")
@pytest.mark.parametrize("is_cut", [False, True])
async def test_hooks_follow_the_decision_of_a_database(pair, kind, is_cut):
    (seen, register), app = record_commits(pair.plain), pair.deciding
    connection = "SELECT pg_backend_pid()" if kind == "postgres" else "SELECT connection_id()"
    with pytest.raises(Aborted) if is_cut else contextlib.nullcontext():
        async with pair.block("deciding", "plain"):
            register()
            if is_cut:
                cursor = app.db.cursor() if app.library == "django" else None
                result = cursor.execute(connection) if cursor else await app.run(connection)
                number = (cursor or result).fetchone()[0]
                end = "SELECT pg_terminate_backend(%s, 60000)" if kind == "postgres" else "KILL %s"
                app.database.run(end, [number])
    assert pair.ended() == ("aborted" if is_cut else "committed")
    assert (seen, pair.books()) == (([], []) if is_cut else ([1], ["deciding", "plain"]))


@over([("postgres", "session"), ("postgres", "async_session")])
async def test_no_hook_runs_if_nobody_tells_the_decision(pair, recorder):
    (seen, _), link = record_commits(pair.deciding), pair.hf._link
    recorder.answer = lambda _: (404, {})
    with pytest.raises(Unknown):
        async with pair.block("deciding") as tx:
            await pair.deciding.run("INSERT INTO fault VALUES ('cut')")
            link.bases = [recorder.url]
    assert (tx.outcome, seen) == ("unknown", [])


@both("session", "async_session")
@pytest.mark.parametrize("is_listed", [False, True])
async def test_a_session_whose_begin_fails_joins_at_the_node(pair, is_listed):
    app = pair.plain
    engine = getattr(app.db.bind, "sync_engine", app.db.bind)

    def fail(*_):
        if is_listed:
            # As if another task opened the transaction at this moment.
            tx._run._state = _State.OPENING
        raise sa.exc.OperationalError("", None, Exception("the server was restarted"))

    async with pair.block("deciding") as tx:
        sa.event.listen(engine, "before_cursor_execute", fail, once=True)
        (await done(tx.join("plain", app.db))).add(Item(name=tx.gid))
    assert (pair.ended(), pair.books()) == ("committed", ["deciding", "plain"])


@over([("postgres", "session")])
async def test_a_missing_procedure_is_explained(pair):
    cause = "^Handfast: .* than `plain`, such as the old primary"
    with fresh("postgres") as other, pytest.raises(sa.exc.ProgrammingError, match=cause):
        pair.plain.db.bind = sa.create_engine(other.sqlalchemy(), poolclass=sa.NullPool)
        async with pair.block("plain"):
            pass


@over(OWN_CONNECTIONS)
async def test_a_connection_gets_the_quick_begin_while_it_is_set_up(pair, monkeypatch):
    app = pair.plain
    if "MariaDB" not in app.database.run("SELECT version()")[0][0]:
        pytest.skip("only the leases of MariaDB prepare statements")
    made = session_leases.Lease.__init__

    def noting_begins(lease, answer):
        template = answer["sessions"]["plain"]
        template["session"]["begin"].insert(0, "SET @sent = concat(@sent, 'F')")
        template["quick_begin"].insert(0, "SET @sent = concat(@sent, 'q')")
        made(lease, {**answer, "usable_ms": 60_000})

    monkeypatch.setattr(session_leases.Lease, "__init__", noting_begins)
    for reset, sent in [("", "F"), ("", "q"), (", @handfast_ready = NULL", "qF"), ("", "F")]:
        await app.run(f"SET @sent = ''{reset}")
        await done(app.db.rollback())
        async with pair.block("plain"):
            assert await row_of(app, "SELECT @sent") == (sent,)
        assert pair.books() == ["plain"]


def deadlock(database, own_row, other_row, waits):
    """As the heavier transaction, which the server lets live."""
    with sa.create_engine(database.sqlalchemy(), poolclass=sa.NullPool).connect() as db:
        rows = ", ".join(f"('{own_row}{count or ''}')" for count in range(200))
        db.exec_driver_sql(f"INSERT INTO item VALUES {rows}")
        waits.set()
        db.exec_driver_sql(f"INSERT INTO item VALUES ('{other_row}')")


@over(OWN_CONNECTIONS)
@pytest.mark.parametrize("is_leased", [True, False])
@pytest.mark.parametrize("code", ["1062", "1213"])
async def test_an_aborted_block_leaves_its_connection_as_it_was(pair, kind, is_leased, code):
    app, row, waits = pair.plain, uuid.uuid4().hex, threading.Event()
    await app.run("SET @tenant = 7")
    before = await row_of(app, query := f"{STATE[kind]}, @tenant, release_all_locks()")
    await done(app.db.rollback())
    with ThreadPoolExecutor() as threads, pytest.raises(Exception, match=code):
        async with pair.block("plain", is_leased=is_leased) as tx:
            if code == "1213":
                threads.submit(deadlock, app.database, row, tx.gid, waits)
                assert waits.wait(60)
            await app.insert(row if code == "1213" else tx.gid)
    assert (pair.ended(), pair.books()) == ("aborted", [])
    assert await row_of(app, query) == before


@both("connection", "django")
async def test_a_dead_connection_fails_its_block_and_the_next_has_its_level(pair, kind):
    app = pair.plain
    if app.library == "connection":
        app.db.execution_options(isolation_level="SERIALIZABLE")
    is_mysql = kind == "mysql"
    (number,) = await row_of(app, f"SELECT {'connection_id' if is_mysql else 'pg_backend_pid'}()")
    app.db.rollback()
    app.database.run(
        f"KILL {number}" if is_mysql else f"SELECT pg_terminate_backend({number}, 60000)"
    )
    with pytest.raises((sa.exc.OperationalError, django_db.OperationalError)):
        async with pair.block("plain"):
            pass
    assert pair.books() == []
    if app.library == "django":
        # As Django does at the end of a request.
        app.db.close_if_unusable_or_obsolete()
    async with pair.block("plain"):
        assert app.library == "django" or app.db.get_isolation_level() == "SERIALIZABLE"


@contextlib.contextmanager
def no_prepared_statements(database):
    [(limit,)] = database.run("SELECT @@max_prepared_stmt_count")
    database.run("SET GLOBAL max_prepared_stmt_count = 0")
    try:
        yield
    finally:
        database.run("SET GLOBAL max_prepared_stmt_count = %s", [limit])


@over(OWN_CONNECTIONS)
@pytest.mark.parametrize("fault", ["before_xa", "in_xa"])
async def test_a_connection_keeps_its_state_if_its_leased_begin_fails(pair, kind, fault):
    app, marker = pair.plain, "ALTER TABLE handfast_marker"
    if "MariaDB" not in app.database.run("SELECT version()")[0][0] and fault == "before_xa":
        pytest.skip("only the leases of MariaDB prepare statements")
    await app.run("SET time_zone = '+09:00', @tenant = 7")
    query = f"{STATE[kind]}, @@time_zone, @tenant, @@innodb_lock_wait_timeout"
    before = await row_of(app, query)
    await done(app.db.rollback())
    with contextlib.ExitStack() as stack:
        if fault == "before_xa":
            stack.enter_context(no_prepared_statements(app.database))
        else:
            # Only the gate of a leased branch has its connection in this column.
            app.database.run("DELETE FROM handfast_marker WHERE locate('_by_', gid)")
            app.database.run(f"{marker} ADD CONSTRAINT no_lease CHECK (locate('_by_', gid) = 0)")
            stack.callback(app.database.run, f"{marker} DROP CONSTRAINT no_lease")
        async with pair.block("plain"):
            assert await row_of(app, "SELECT @@time_zone, @tenant") == ("+09:00", 7)
    assert (pair.ended(), pair.books()) == ("committed", ["plain"])
    assert await row_of(app, query) == before
    assert await row_of(app, "SELECT release_all_locks()") == (0,)
    await done(app.db.rollback())
    failed_lease = pair.tx._run._leased.lease
    async with pair.block("plain") as tx:
        assert tx._run._leased.lease is not failed_lease


@over(OWN_CONNECTIONS)
@pytest.mark.parametrize(
    ("statement", "code"),
    [
        ("USE information_schema", "Handfast"),
        ("SET SESSION TRANSACTION READ ONLY", "1792"),
        ("XA START 'own'", "1399"),
    ],
)
async def test_a_connection_that_cannot_join_is_not_replaced(pair, statement, code):
    app = pair.plain
    if app.library == "django":
        await app.run(statement)
    else:
        # Past SQLAlchemy, which would begin a transaction of its own.
        def send(connection):
            connection.connection.cursor().execute(statement)

        await app.db.run_sync(send) if "async" in app.library else send(app.db)
    with pytest.raises(Exception, match=code):
        async with pair.block("plain"):
            pass
    assert (pair.ended(), pair.books()) == ("aborted", [])


@over([*POSTGRES, ("postgres", "psycopg2_session")])
async def test_a_caught_error_is_a_refusal_and_keeps_the_lease(pair):
    with pytest.raises(Aborted, match="`deciding` could not commit"):
        async with pair.block("deciding", "plain"):
            with pytest.raises(Exception, match="division by zero"):
                await pair.deciding.run("SELECT 1 / 0")
    assert (pair.ended(), pair.books()) == ("aborted", [])
    async with pair.block("deciding", "plain"):
        pass


@over([("postgres", library) for library in PSYCOPG])
async def test_a_pipeline_of_psycopg_commits_and_fails(pair):
    async with entered(pair.deciding.db.pipeline()), entered(pair.plain.db.pipeline()):
        async with pair.block("deciding", "plain"):
            pass
        assert pair.books() == ["deciding", "plain"]
        with pytest.raises(Aborted):
            async with pair.block("deciding", "plain"):
                await pair.deciding.run("INSERT INTO fault VALUES ('23505')")
    assert (pair.ended(), pair.books()) == ("aborted", [])


@over([("postgres", "psycopg")])
async def test_a_branch_has_the_isolation_level_of_its_connection(pair):
    db = pair.deciding.db
    db.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    async with entered(pair.hf.transaction()) as tx:
        tx.join("deciding", db).execute("LOCK TABLE item IN EXCLUSIVE MODE")
        assert db.execute("SHOW transaction_isolation").fetchone() == ("repeatable read",)
        await pair.deciding.insert(tx.gid)
    assert is_lease_of(tx.gid)
    assert pair.deciding.has(tx.gid)


@over([("postgres", "psycopg"), ("postgres", "async_psycopg")])
async def test_headers_open_a_leased_block(pair):
    async with pair.block("deciding") as tx:
        with Handfast(pair.plain.node.url) as service, pair.plain.database.connect() as db:
            with service.join(tx.headers()) as called:
                called.join("plain", db).execute("INSERT INTO item VALUES (%s)", [tx.gid])
            tx.joined(called.response_headers)
    assert pair.books() == ["deciding", "plain"]


@over([("postgres", "psycopg")])
async def test_a_gid_that_was_read_before_its_block_stays(pair):
    tx = pair.hf.transaction()
    gid = tx.gid
    with tx:
        tx.join("deciding", pair.deciding.db)
    assert tx.result.gid == gid


@over([("postgres", "psycopg")])
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
async def test_a_forked_process_does_not_use_the_lease_of_its_parent(pair):
    async with pair.block("deciding"):
        pass
    if (child := os.fork()) == 0:
        status = 1
        try:
            with pair.hf.transaction() as tx:
                pass
            is_shared = tx.gid.startswith(pair.tx._run._leased.lease.gid_prefix)
            status = int(is_shared or not is_lease_of(tx.gid))
        finally:
            os._exit(status)
    assert await asyncio.to_thread(os.waitpid, child, 0) == (child, 0)


def test_a_process_sends_its_last_report_before_it_ends(recorder):
    program = f"""
from handfast import Handfast
from handfast._link import decision_reports
decision_reports._EVERY = decision_reports._WITHIN = 600
Handfast({recorder.url!r})._leases.here().reports.add("prefix", "secret", "ledger", 1000)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
    assert [one.body["decided"] for one in recorder.requests] == [{"ledger": [1000]}]
