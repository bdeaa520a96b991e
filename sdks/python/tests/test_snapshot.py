"""Cuts and isolation levels, through every library, on the real node and PostgreSQL."""

import contextlib

import httpx
import psycopg
import pytest
import sqlalchemy as sa
from databases import fresh
from libraries import POSTGRES, PSYCOPG, connect, done, entered
from sqlalchemy import orm

from handfast import Aborted, AsyncHandfast, Branches, Busy, Handfast, Unreachable
from handfast.testing import Node

pytestmark = pytest.mark.anyio

BALANCE = "SELECT balance FROM account"


class Base(orm.DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]


@pytest.fixture(scope="module")
def postgres_bank():
    with fresh("postgres") as checking, fresh("postgres", 1) as savings:
        for database in (checking, savings):
            database.run("CREATE TABLE account (id int PRIMARY KEY, balance int)")
            database.run("INSERT INTO account VALUES (1, 100)")
        node = Node({"checking": checking.url, "savings": savings.url})
        with node, Handfast(node.url) as hf:
            yield hf, node, checking, savings


def transfer(hf):
    update = "UPDATE account SET balance = balance + $1"
    hf.submit(
        Branches().sql("a", "checking", update, [-1]).sql("b", "savings", update, [1]),
        ack="applied",
    )


async def run(library, db, sql):
    if library == "django":
        (cursor := db.cursor()).execute(sql)
    else:
        cursor = await done(db.execute(sql if library in PSYCOPG else sa.text(sql)))
    return (await done(cursor.fetchone()))[0]


@pytest.mark.parametrize(("kind", "library"), POSTGRES)
async def test_a_connection_reads_the_cut_until_the_block_ends(
    postgres_bank, kind, library, monkeypatch
):
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    hf, node, checking, _ = postgres_bank
    [(before,)] = checking.run(BALANCE)
    async with contextlib.AsyncExitStack() as stack:
        db = await connect(stack, checking, library)
        kind = AsyncHandfast if "async" in library else Handfast
        client = await stack.enter_async_context(entered(kind(node.url)))
        async with entered(client.snapshot(["checking", "savings"])) as cut:
            transfer(hf)
            assert await done(cut.join("checking", db)) is db
            assert await run(library, db, BALANCE) == before
            assert await run(library, db, "SHOW transaction_read_only") == "on"
        assert await run(library, db, BALANCE) == before - 1
        assert await run(library, db, "SHOW transaction_read_only") == "off"


def test_a_block_that_raises_releases_its_cut(postgres_bank):
    hf, _, checking, savings = postgres_bank
    # More blocks than a resource may have cuts.
    for _ in range(5):
        with checking.connect() as one, savings.connect() as other:
            with pytest.raises(KeyError), hf.snapshot(["checking", "savings", "events"]) as cut:
                first = cut.join("checking", one).execute(BALANCE).fetchone()[0]
                transfer(hf)
                assert first + cut.join("savings", other).execute(BALANCE).fetchone()[0] == 200
                assert cut.position() == 0
                raise KeyError
            assert one.info.transaction_status == psycopg.pq.TransactionStatus.IDLE


def test_objects_have_the_values_of_the_cut_also_after_it(postgres_bank):
    hf, _, checking, _ = postgres_bank
    engine = sa.create_engine(checking.sqlalchemy(), poolclass=sa.NullPool)
    with orm.Session(engine, expire_on_commit=False) as session:
        account = session.get(Account, 1)
        before = account.balance
        session.commit()
        transfer(hf)
        with hf.snapshot(["checking"]) as cut:
            transfer(hf)
            assert cut.join("checking", session).scalars(sa.select(Account)).one() is account
        assert account.balance == before - 1


def test_a_read_that_cannot_be_of_the_cut_raises(postgres_bank):
    hf, _, checking, savings = postgres_bank
    engine = sa.create_engine(checking.sqlalchemy(), poolclass=sa.NullPool)
    with engine.connect() as db, savings.connect() as other:
        with pytest.raises(RuntimeError, match="not of the cut"), hf.snapshot(["checking"]) as cut:
            with pytest.raises(ValueError, match="`savings` is not in the cut"):
                cut.join("savings", other)
            with pytest.raises(psycopg.Error, match="snapshot"):
                cut.join("checking", other)
            cut.join("checking", db).rollback()
        assert other.info.transaction_status == psycopg.pq.TransactionStatus.IDLE


def test_a_serializable_block_with_a_session_and_a_read(postgres_bank):
    hf, _, checking, _ = postgres_bank
    with checking.connect() as db, hf.transaction(isolation="serializable") as tx:
        tx.join("checking", db).execute("UPDATE account SET balance = balance")
        tx.read("none", stream="closed", rows=0)
        other = Branches().sql("a", "checking", BALANCE)
        with pytest.raises(Aborted, match="resource_locked"):
            hf.submit(other, isolation="serializable", timeout_ms=1000)
    assert tx.outcome == "committed"
    with pytest.raises(Aborted, match="condition_failed"):
        hf.submit(Branches().read("one", stream="closed", rows=1), isolation="snapshot")


def test_a_snapshot_read_is_never_unknown_and_its_refusal_is_final(recorder, monkeypatch):
    problem = {"code": "no_snapshot", "title": "no snapshot", "detail": "in doubt", "status": 503}
    recorder.answer = lambda _: (503, problem)
    branches = Branches().read("all")
    with Handfast(recorder.url) as hf, pytest.raises(Busy):
        hf.submit(branches, isolation="snapshot")
    assert len(recorder.requests) == 1

    def lose(*_):
        raise httpx.ReadError("lost")

    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", lose)
    with Handfast(recorder.url, timeout=0) as hf:
        with pytest.raises(Unreachable):
            hf.submit(branches, isolation="snapshot")
        with pytest.raises(Unreachable), hf.snapshot(["events"]):
            pass
