# ruff: noqa: F401
"""What a function behind the barrier writes beside its own transaction."""

import asyncio
import contextlib

import flask
import psycopg_pool
import pytest
import sqlalchemy
from beds import Bed, any_database, credit, install
from libraries import connect
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_scoped_session
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session
from sqlalchemy.orm import sessionmaker as maker
from test_functions import DEBIT, cause, headers, in_flask, new_saga, served

import handfast.flask
from handfast import Call, Refused, barrier, outside_transaction
from handfast._db.connection import adapt, finish, resolved, transaction

pytestmark = pytest.mark.anyio


class Base(DeclarativeBase):
    pass


class Card(Base):
    __tablename__ = "card"
    id: Mapped[int] = mapped_column(primary_key=True)
    credit: Mapped[int]


@pytest.fixture
def engine(database):
    install(database)
    engine = sqlalchemy.create_engine(database.sqlalchemy())
    yield engine
    engine.dispose()


def handled(source, work):
    """Calls a plain handler of Flask that runs `work(db)`."""
    app, steps = flask.Flask(__name__), handfast.flask.Steps(source, secret=False)
    app.post("/")(steps.handler(lambda _, db: work(db)))
    return app.test_client().post("/", headers=headers(work.__name__))


def outside(work):
    return outside_transaction()(work)


@pytest.mark.parametrize("library", ["driver", "engine", "session", "django"])
async def test_a_write_through_the_function_s_own_source_fails(database, library, monkeypatch):
    install(database)
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    async with contextlib.AsyncExitStack() as stack:
        if library == "django":
            source = (own := await connect(stack, database, library)).alias
            second = stack.enter_context(contextlib.closing(own.copy()))
        else:
            source = Bed(database, library).source

        def run(statement):
            if library == "django":
                return second.cursor().execute(statement)
            with transaction(source) as other:
                return finish(adapt(other).run([statement]))

        def writes(_):
            run(DEBIT)

        def swallows(_):
            with contextlib.suppress(RuntimeError):
                run(DEBIT)

        def means_it(_):
            run("SELECT credit FROM card")
            with outside_transaction():
                run(DEBIT)
            raise Refused

        for work in (writes, swallows):
            assert "outside_transaction" in cause(handled(source, work)), work
        with pytest.raises(RuntimeError, match="outside_transaction"), transaction(source) as db:
            barrier.run(Call("by-hand", "a", "do"), db, lambda: writes(db))
        assert (handled(source, means_it).status_code, credit(database)) == (409, 999)


def test_a_write_outside_the_transaction_stays(engine, database):
    def core(_):
        with engine.begin() as own:
            own.execute(text(DEBIT))

    def session(_):
        with Session(engine) as own:
            own.get(Card, 7).credit -= 1
            own.commit()
            own.get(Card, 7, with_for_update=True)

    def session_on_a_connection(_):
        with engine.begin() as connection, Session(connection) as own:
            own.execute(text(DEBIT))

    def autocommit(_):
        with engine.connect() as own:
            own.execution_options(isolation_level="AUTOCOMMIT").execute(text(DEBIT))

    def rolled_back(_):
        with Session(engine) as own:
            own.execute(text(DEBIT))
            own.rollback()
        with contextlib.suppress(OSError), engine.connect() as own:
            own.execute(text(DEBIT))
            raise OSError

    def refuses(db):
        core(db)
        Session(engine).execute(text(DEBIT))
        raise Refused

    for work in (core, session, session_on_a_connection, autocommit, rolled_back):
        assert handled(engine, outside(work)).status_code == 200, work
    assert (handled(engine, outside(refuses)).status_code, credit(database)) == (409, 995)


def test_a_write_that_nobody_commits_fails_the_function(engine, database):
    kept = Session(engine)

    def core(_):
        with engine.connect() as own:
            own.execute(text(DEBIT))

    def unsent(_):
        with Session(engine) as own:
            own.get(Card, 7).credit -= 1

    def left_open(_):
        kept.execute(text(DEBIT))

    def on_db(db):
        with Session(db) as own:
            own.execute(text(DEBIT))

    for work in (core, unsent, left_open, on_db):
        assert "has not committed" in cause(handled(engine, outside(work))), work
    kept.commit()
    assert credit(database) == 1000


def test_a_statement_that_is_no_known_write_needs_no_commit(postgres, caplog):
    install(postgres)
    engine = Bed(postgres, "engine").source

    def resets(_):
        with engine.connect() as own:
            for statement in ("RESET statement_timeout", "UNLISTEN a", "UNLISTEN b"):
                own.execute(text(statement))

    assert handled(engine, resets).status_code == 200
    assert (caplog.text.count("`RESET`"), caplog.text.count("`UNLISTEN`")) == (0, 1)


def test_a_session_on_the_function_s_connection_joins(engine, database):
    def commits(db):
        with Session(db) as own:
            own.execute(text(DEBIT))
            own.commit()
        db.execute(text(DEBIT))

    assert (handled(engine, commits).status_code, credit(database)) == (200, 998)


def test_commit_hooks_run_once_and_only_for_work(engine, database):
    sessions, heard = maker(engine), []

    @sqlalchemy.event.listens_for(sessions, "before_commit")
    def take_fee(db):
        # A listener that wants only the real commit must not take it for a savepoint's.
        if not db.in_nested_transaction():
            heard.append(len(db.dirty))
            db.flush()
            db.execute(text(DEBIT))

    sqlalchemy.event.listen(sessions, "after_commit", lambda _: heard.append(credit(database)))

    def pays(db):
        db.get(Card, 7).credit = 500

    def refuses(db):
        pays(db)
        raise Refused("no")

    statuses = [handled(sessions, work).status_code for work in (refuses, pays, pays)]
    assert (statuses, heard, credit(database)) == ([409, 200, 200], [1, 499], 499)

    saga = new_saga()

    @saga.external
    def a():
        """Its lease is no work either."""

    assert (in_flask(sessions, saga)("g").status_code, heard) == (200, [1, 499])


def test_a_scoped_session_cannot_commit_by_itself(engine, database):
    scoped = scoped_session(maker(engine))
    scoped.get(Card, 7)

    def commits(_):
        scoped.execute(text(DEBIT))
        scoped.commit()

    assert "Steps(db.session)" in cause(handled(engine, commits))
    scoped.remove()
    assert credit(database) == 1000


def test_a_failed_function_leaves_nothing_for_the_request_s_teardown(engine, database, tmp_path):
    other = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/other")
    Base.metadata.create_all(other)

    def fails(_):
        of_request.execute(text("INSERT INTO card VALUES (1, 1)"))
        raise OSError

    with Session(other) as of_request:
        assert "OSError" in cause(handled(engine, fails))
        of_request.commit()
        assert of_request.get(Card, 1) is None
    other.dispose()


async def test_the_same_holds_with_asyncio(database):
    install(database)
    bed = Bed(database, "async_session")
    kept, scoped = bed.source(), async_scoped_session(bed.source, asyncio.current_task)

    async def commits(_):
        async with bed.source.begin() as own:
            await own.execute(text(DEBIT))

    async def means_it(db):
        with outside_transaction():
            await commits(db)

    async def closes(_):
        async with bed.source() as own:
            await own.execute(text(DEBIT))

    async def through_scoped(_):
        try:
            await scoped.execute(text(DEBIT))
            await scoped.commit()
        finally:
            await scoped.remove()

    async def left_open(_):
        await kept.execute(text(DEBIT))

    wrong = {"closes": closes, "scoped": through_scoped, "left_open": left_open, "commits": commits}
    post = served(bed, "transaction", means_it=means_it, **wrong)
    for gid in wrong:
        assert "Steps(db.session)" in cause(await post(gid)), gid
    await kept.commit()
    assert ((await post("means_it")).status_code, credit(database)) == (200, 999)


@pytest.mark.parametrize("library", ["driver", "async_driver"])
async def test_a_second_connection_of_the_pool_writes_only_outside(postgres, library):
    install(postgres)
    pooled = Bed(postgres, library)
    kind = psycopg_pool.AsyncConnectionPool if pooled.is_async else psycopg_pool.ConnectionPool
    pool = pooled.source = kind(postgres.url, min_size=2, open=False)

    async def beside(_):
        other = await resolved(pool.getconn())
        try:
            await resolved(other.execute("TABLE card"))
            await resolved(other.execute(DEBIT))
        finally:
            await resolved(other.commit())
            await resolved(pool.putconn(other))

    async def means_it(db):
        with outside_transaction():
            await beside(db)

    await resolved(pool.open())
    post = served(pooled, "transaction", right=means_it, wrong=beside)
    assert (await post("right")).status_code == 200
    assert "outside_transaction" in cause(await post("wrong"))
    await resolved(pool.close())
    assert credit(postgres) == 999


def test_an_unseen_commit_is_not_repeated_or_taken_for_undone(engine, database):
    saga = new_saga()
    if database.kind == "mysql":
        database.run("CREATE PROCEDURE commits() COMMIT")

    @saga.transaction
    def a(db):
        db.execute(text(DEBIT))
        db.execute(text("CALL commits()")) if database.kind == "mysql" else db.connection.commit()

    a.undo(lambda: None)
    post = in_flask(engine, saga)
    cause(post("g"))
    for kind in ("do", "undo"):
        assert "take that part back" in cause(post("g", kind))
    assert credit(database) == 999


def test_an_external_function_s_scoped_session_commits_without_db(engine, database):
    saga, scoped = new_saga(), scoped_session(maker(engine))

    @saga.external
    def a():
        scoped.get(Card, 7).credit -= 1

    assert (in_flask(scoped, saga)("g").status_code, credit(database)) == (200, 999)


def test_a_status_of_flask_is_no_output(engine, database):
    for body in ({"error": "no credit"}, "no credit", ["no credit"], None):

        def refuses(db, body=body):
            db.execute(text(DEBIT))
            return body, 409

        assert "raise `Refused`" in cause(handled(engine, refuses)), body
    assert credit(database) == 1000
    for output in (["EUR", 450], ("EUR", 45), (7, 450)):

        def returns(_, output=output):
            return output

        returns.__name__ = f"returns-{output[0]}-{output[1]}"
        assert handled(engine, returns).json == [*output]
