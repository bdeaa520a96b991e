"""The outbox table through each library. No node takes the rows here."""

import contextlib
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import psycopg2
import pytest
import sqlalchemy as sa
from databases import fresh
from django.db import transaction as django_transaction
from libraries import ALL, Item, both, connect, done, entered, over
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from handfast import (
    AsyncHandfast,
    BadRequest,
    Handfast,
    NotFound,
    Saga,
    Template,
    Unknown,
    json,
    outbox_table,
)
from handfast.outbox_table import Cancel, Delivery, Signal, Start
from handfast.testing import Node, SagaTest

pytestmark = pytest.mark.anyio

DRIVERS = [("postgres", "psycopg2"), ("mysql", "pymysql")]
EVERY = [*ALL, ("postgres", "psycopg2_session"), *DRIVERS]
ODD_TEXT = "{{input.x}} %s ? $1 \\ ' \0 \N{GRINNING FACE}"


@dataclass
class Booking:
    seat: str
    price: Decimal = Decimal(0)


booking = Saga("booking", version=3, input=Booking)


@pytest.fixture(scope="module")
def databases():
    with contextlib.ExitStack() as stack:
        made = {}

        def database(kind):
            if kind not in made:
                made[kind] = stack.enter_context(fresh(kind))
                made[kind].run("CREATE TABLE item (name varchar(40) PRIMARY KEY)")
            with contextlib.closing(made[kind].connect(autocommit=True)) as connection:
                outbox_table.install(connection)
            made[kind].run("DELETE FROM handfast_outbox")
            return made[kind]

        yield database


class Shop:
    def __init__(self, database, library, db, url):
        self.database, self.library, self.db = database, library, db
        self.is_async = "async" in library
        self.hf = (AsyncHandfast if self.is_async else Handfast)(url)
        self.outbox = self.hf.with_commit(db)

    async def read(self):
        return await done(
            (outbox_table.read_async if self.is_async else outbox_table.read)(self.db)
        )

    def committed(self):
        rows = self.database.run("SELECT request FROM handfast_outbox ORDER BY number")
        return [json.loads(text) for (text,) in rows]

    @contextlib.asynccontextmanager
    async def transaction(self):
        if self.library == "django":
            with django_transaction.atomic(self.db.alias):
                yield
        elif self.library == "psycopg_autocommit":
            with self.db.transaction():
                yield
        else:
            try:
                yield
            except BaseException:
                await done(self.db.rollback())
                raise
            await done(self.db.commit())


@pytest.fixture
async def shop(databases, kind, library, recorder, monkeypatch):
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    database = databases(kind)
    async with contextlib.AsyncExitStack() as stack:
        if (kind, library) in DRIVERS:
            db = psycopg2.connect(database.url) if kind == "postgres" else database.connect()
            stack.callback(db.close)
        else:
            db = await connect(stack, database, library)
        shop = Shop(database, library, db, recorder.url)
        yield shop
        await done(shop.hf.close())


@over(EVERY)
async def test_requests_commit_and_roll_back_with_the_transaction(shop, recorder):
    with pytest.raises(KeyError):
        async with shop.transaction():
            await done(shop.outbox.cancel("rolled-back"))
            raise KeyError
    data = {"note": ODD_TEXT, "sum": Decimal("1.10")}
    async with shop.transaction():
        run = await done(shop.outbox.start_saga(booking, Booking(ODD_TEXT), delay=2))
        await done(shop.outbox.signal(run.gid, "paid", data))
        await done(shop.outbox.cancel(run.gid, reason="late"))
        gid = await done(shop.outbox.deliver("mail", "POST /mails", data))
        input = {"seat": ODD_TEXT, "price": "0"}
        assert await shop.read() == [
            Start(saga="booking", gid=run.gid, input=input, version=3, delay=2),
            Signal(gid=run.gid, name="paid", data=data),
            Cancel(gid=run.gid, reason="late"),
            Delivery(resource="mail", gid=gid, call={"call": "POST /mails", "body": data}),
        ]
        assert shop.committed() == []
    assert len(shop.committed()) == 4
    assert str(shop.committed()[1]["data"]["sum"]) == "1.10"
    assert recorder.requests == []


@over([("postgres", "psycopg"), ("postgres", "async_psycopg")])
async def test_options_have_the_names_that_the_node_reads(shop):
    served = Saga("served", version=2, resource="shop", prefix="/sagas")
    options = {"order_key": "{{k}}", "retry": {"within": 60}, "responses": {"done": [409]}}
    until = datetime(2020, 1, 1, tzinfo=UTC)
    async with shop.transaction():
        await done(shop.outbox.start_saga(served, gid="a", labels={"who": "{{x}}", "no": None}))
        await done(shop.outbox.start_saga("named", {"n": 1}, "b", version=4, delay="10m"))
        await done(shop.outbox.deliver("bus", "Paid", 1, gid="c", until=until, **options))
        await done(shop.outbox.deliver("web", "PUT /x", gid="d", delay=timedelta(seconds=1)))
    labels = {"who": "{{x}}", "no": ""}
    assert shop.committed() == [
        {"start": "served", "gid": "a", "version": 2, "labels": labels, "marked_route": "/sagas"},
        {"start": "named", "gid": "b", "input": {"n": 1}, "version": 4, "delay": "10m"},
        {
            "deliver": "bus",
            "gid": "c",
            "message": {"type": "Paid", "data": 1},
            "order_key": "{{k}}",
            "until": "2020-01-01T00:00:00+00:00",
            "retry": {"within_ms": 60_000},
            "responses": {"done": [409]},
        },
        {"deliver": "web", "gid": "d", "do": "PUT /x", "delay_ms": 1000},
    ]


@over([("postgres", "psycopg")])
async def test_a_bad_request_is_refused_before_the_insert(shop):
    start, deliver, template = shop.outbox.start_saga, shop.outbox.deliver, Template("{{gid}}")
    refusals = [
        (BadRequest, "input.seat", lambda: start(booking, {"price": 1})),
        (BadRequest, "input.seat", lambda: start(booking)),
        (ValueError, "own version", lambda: start(booking, Booking("A1"), version=1)),
        (ValueError, "`version`", lambda: start("s", version=0)),
        (ValueError, "`gid`", lambda: start("s", gid="a/b")),
        (ValueError, "saga's name", lambda: start("")),
        (ValueError, "label", lambda: start("s", labels={"a b": "x"})),
        (ValueError, "258 bytes", lambda: start("s", labels={"a": "é" * 129})),
        (ValueError, "9 labels", lambda: start("s", labels=dict.fromkeys("abcdefghi", "x"))),
        (ValueError, "`delay`", lambda: start("s", delay="soon")),
        (ValueError, "524288", lambda: start("s", {"text": "é" * 2**18})),
        (ValueError, "1048576", lambda: deliver("r", "T", "é" * 2**19)),
        (ValueError, "surrogate", lambda: shop.outbox.signal("g", "paid", "\ud800")),
        (ValueError, "signal's name", lambda: shop.outbox.signal("g", "is paid")),
        (ValueError, "`until`", lambda: deliver("r", "T", until="tomorrow")),
        (
            ValueError,
            "or `until`",
            lambda: deliver("r", "T", delay=1, until="2020-01-01T00:00:00Z"),
        ),
        (TypeError, "`bodi`", lambda: deliver("r", {"call": "POST /x", "bodi": 1})),
        (TypeError, "`tries`", lambda: deliver("r", "T", retry={"tries": 1})),
        (TypeError, "no template", lambda: start(booking, {"seat": template})),
        (TypeError, "no template", lambda: start("s", {"seat": template})),
        (TypeError, "no template", lambda: deliver("r", Template("POST /{{gid}}"))),
        (TypeError, "Template", lambda: start("s", gid=template)),
    ]
    for kind, cause, call in refusals:
        with pytest.raises(kind, match=cause):
            call()
    assert await shop.read() == []


@both("session", "async_session")
async def test_a_session_is_flushed_before_the_insert(shop):
    statements = []
    engine = getattr(shop.db.bind, "sync_engine", shop.db.bind)
    sa.event.listen(engine, "before_cursor_execute", lambda *one: statements.append(one[2]))
    shop.db.add(Item(name="first"))
    await done(shop.outbox.cancel("g"))
    assert [one.partition("INSERT INTO ")[2].split()[0] for one in statements] == [
        "item",
        "handfast_outbox",
    ]


@both("session")
async def test_a_listener_of_a_flush_can_insert(shop):
    sa.event.listen(shop.db, "after_flush", lambda *_: shop.outbox.cancel("g"))
    shop.db.add(Item(name="first"))
    shop.db.flush()
    assert await shop.read() == [Cancel(gid="g")]


@over([("postgres", "psycopg_autocommit"), ("postgres", "django"), ("mysql", "django"), *DRIVERS])
async def test_autocommit_is_refused_outside_a_transaction(shop):
    if shop.library == "psycopg2":
        shop.db.autocommit = True
    elif shop.library == "pymysql":
        shop.db.autocommit(True)
    with pytest.raises(RuntimeError, match="begin a transaction first"):
        shop.outbox.cancel("refused")
    if shop.library == "pymysql":
        shop.db.begin()
    async with entered(shop.db) if shop.library == "psycopg2" else shop.transaction():
        shop.outbox.cancel("g")
        assert shop.committed() == []
    assert shop.committed() == [{"cancel": "g"}]


@both("connection", "async_connection")
async def test_the_autocommit_of_sqlalchemy_is_refused_also_after_its_begin(shop):
    await done(shop.db.execution_options(isolation_level="AUTOCOMMIT"))
    async with entered(shop.db.begin()):
        with pytest.raises(RuntimeError, match="begin a transaction first"):
            await done(shop.outbox.cancel("g"))
    assert shop.committed() == []


@over(EVERY)
async def test_a_missing_table_gives_the_drivers_error_with_the_cure(shop):
    shop.database.run("DROP TABLE handfast_outbox")
    with pytest.raises(Exception, match="handfast outbox schema") as raised:
        async with shop.transaction():
            await done(shop.outbox.cancel("g"))
    assert type(raised.value).__name__ in ("ProgrammingError", "UndefinedTable")


@over([("postgres", "psycopg")])
@pytest.mark.parametrize(("threshold", "prepared"), [(None, 0), (5, 1)])
async def test_psycopg_prepares_as_for_the_applications_own_statements(shop, threshold, prepared):
    shop.db.prepare_threshold = threshold
    shop.db.execute("INSERT INTO item VALUES ('order')")
    for _ in range(7):
        shop.outbox.cancel("g")
    names = "SELECT name FROM pg_prepared_statements WHERE statement LIKE '%INTO handfast%'"
    assert len(shop.db.execute(names).fetchall()) == prepared


@both("django")
async def test_an_alias_of_django_is_a_db(shop):
    async with shop.transaction():
        shop.hf.with_commit(shop.db.alias).cancel("g")
    assert outbox_table.read(shop.db.alias) == [Cancel(gid="g")]


@over(ALL)
async def test_a_joined_session_can_insert(app):
    with contextlib.closing(app.database.connect(autocommit=True)) as other:
        outbox_table.install(other)
        async with app.joined():
            await done(app.hf.with_commit(app.db).cancel(app.gid))
            assert Cancel(gid=app.gid) not in outbox_table.read(other)
        assert Cancel(gid=app.gid) in outbox_table.read(other)


async def test_other_kinds_of_db_are_refused(postgres, recorder):
    engine = sa.create_engine(postgres.sqlalchemy())
    hf = Handfast(recorder.url)
    with pytest.raises(TypeError, match="through this Engine"):
        hf.with_commit(engine)
    with pytest.raises(TypeError, match="SQLite"):
        hf.with_commit(orm.Session(sa.create_engine("sqlite://")))
    with pytest.raises(TypeError, match="use it with `Handfast`"):
        AsyncHandfast(recorder.url).with_commit(orm.Session(engine))
    with pytest.raises(TypeError, match="use it with `AsyncHandfast`"):
        hf.with_commit(AsyncSession(create_async_engine(postgres.sqlalchemy_async())))


@over([("postgres", "psycopg"), ("postgres", "async_psycopg")])
async def test_the_handle_waits_for_a_run_that_has_not_appeared(shop, recorder):
    run = await done(shop.outbox.start_saga("s", gid="g"))
    absent = 404, {"code": "no_such_transaction", "title": "", "detail": "none"}
    recorder.answer = lambda _: absent
    with pytest.raises(Unknown, match="not appeared yet"):
        await done(run.wait(0))
    with pytest.raises(NotFound):
        await done(shop.hf.wait("g"))
    answers = iter([absent, None, (200, {"gid": "g", "outcome": "committed"})])
    recorder.answer = lambda _: next(answers)
    assert (await done(run.wait())).gid == "g"


@over([("postgres", "psycopg")])
async def test_the_handle_outlasts_a_node_that_is_down(shop):
    with Node() as node, Handfast(node.url, fail_fast=True) as hf:
        node.kill()
        with pytest.raises(Unknown):
            hf.with_commit(shop.db).start_saga("s").wait(0.1)


@both("session")
async def test_a_step_can_insert_through_its_db(shop, handfast_sagas):
    saga = Saga("outer", version=1)
    saga.transaction(lambda db: shop.hf.with_commit(db).cancel("g"), name="cancel")
    test = handfast_sagas(saga, database=orm.sessionmaker(shop.db.bind))
    test.hf.run_saga(saga)
    assert shop.committed() == [{"cancel": "g"}]


def test_each_of_two_test_nodes_settles_a_run_from_the_same_table():
    saga = Saga("sale", version=1)
    saga.external(lambda: None, name="charge")
    with fresh("postgres") as database, contextlib.closing(database.connect()) as db:
        outbox_table.install(db)
        db.commit()
        for gid in ["first", "second"]:
            with SagaTest(saga, {"shop": database.url}, {"resources.shop.outbox": True}) as test:
                test.hf.with_commit(db).start_saga(saga, gid=gid)
                db.commit()
                assert test.settle(gid)["state"] == "committed"
