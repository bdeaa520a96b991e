# ruff: noqa: F401, F811
import contextlib
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal

import psycopg_pool
import pytest
from beds import ALL, Bed, add, any_database, bed, credit, install, source_of
from psycopg.rows import dict_row
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from handfast import Call, Fence, FencedOff, Refused, barrier, fence
from handfast._db.connection import finish, resolved, transaction


async def send(bed, gid, kind, amount=0, then=None, held=None):
    """One call in a transaction of its own, which is committed."""
    async with bed.transaction() as db:

        async def work():
            if held:
                await bed.call(fence, "guard", held, db)
            await add(db, amount)
            if then:
                raise then
            return {"amount": Decimal(f"{amount}.10")}

        run = work if bed.is_async else lambda: finish(work())
        return await bed.call(barrier, "run", Call(gid, "pay", kind), db, run)


@pytest.mark.anyio
async def test_calls_in_every_order(bed):
    no = Refused("nö 😀")
    for gid, kind, then, state, left in [
        ("a", "do", None, "done", 990),
        ("a", "do", None, "done", 990),
        ("a", "undo", no, "refused", 990),
        ("a", "undo", None, "done", 1000),
        ("a", "undo", None, "done", 1000),
        ("a", "do", None, "late", 1000),
        ("b", "undo", None, "empty", 1000),
        ("b", "do", None, "late", 1000),
        ("b", "confirm", None, "contradicted", 1000),
        ("c", "do", no, "refused", 1000),
        ("c", "do", None, "refused", 1000),
        ("c", "undo", None, "empty", 1000),
        ("d", "confirm", None, "missing", 1000),
        ("d", "try", None, "done", 990),
        ("d", "confirm", None, "done", 990),
        ("d", "cancel", None, "contradicted", 990),
    ]:
        amount = {"do": -10, "try": -10, "confirm": 0}.get(kind, 10)
        settled = await send(bed, gid, kind, amount, then)
        assert (settled.state, credit(bed.database)) == (state, left), (gid, kind)
    assert await send(bed, "d", "try") == barrier.Settled("done", b'{"amount":-10.10}', True)
    assert await send(bed, "c", "do") == barrier.Settled("refused", '"nö 😀"'.encode(), True)

    with pytest.raises(KeyError):
        await send(bed, "e", "do", -1, KeyError())
    assert not (await send(bed, "e", "do", -1)).repeated
    assert credit(bed.database) == 989

    async with bed.transaction() as db:
        assert await bed.call(barrier, "prune", db, timedelta(days=1)) == 0
        assert await bed.call(barrier, "prune", db, timedelta(days=-1)) == 5


@pytest.mark.anyio
async def test_marks_and_fences(bed):
    async def alone(module, name, first):
        async with bed.transaction() as db:
            return await bed.call(module, name, first, db)

    await alone(barrier, "mark", "sent")
    assert (await alone(barrier, "ask", "sent")).status == 200
    with pytest.raises(barrier.Marked):
        await alone(barrier, "mark", "sent")
    assert (await alone(barrier, "ask", "lost")).status == 409
    with pytest.raises(barrier.Late):
        await alone(barrier, "mark", "lost")

    name = "café 100%? '$1"
    for token in (2**53 - 2, 2**53 - 2, 2**53 - 1):
        await alone(fence, "guard", Fence(name, token))
    with pytest.raises(FencedOff):
        await alone(fence, "guard", Fence(name, 2**53 - 2))
    old = await send(bed, "f", "do", -1, held=Fence(name, 1))
    assert (old.status, b"fenced_off" in old.body, credit(bed.database)) == (409, True, 1000)


@pytest.mark.anyio
@pytest.mark.parametrize("library", ["driver", "async_driver"])
async def test_a_pool_gives_transactions_whatever_its_options(postgres, library):
    install(postgres)
    pooled = Bed(postgres, library)
    kind = psycopg_pool.AsyncConnectionPool if pooled.is_async else psycopg_pool.ConnectionPool
    options = {"autocommit": True, "row_factory": dict_row}
    pooled.source = kind(postgres.url, min_size=1, kwargs=options, open=False)
    await resolved(pooled.source.open())
    with pytest.raises(KeyError):
        await send(pooled, "a", "do", -1, KeyError())
    assert [(await send(pooled, "a", "do", -1)).repeated for _ in range(2)] == [False, True]
    await resolved(pooled.source.close())
    assert credit(postgres) == 999


def test_concurrent_duplicates_run_once(any_database):
    def charge(_):
        with transaction(any_database.connect) as db:
            return barrier.run(Call("a", "pay", "do"), db, lambda: finish(add(db, -1))).repeated

    with ThreadPoolExecutor(8) as threads:
        assert sorted(threads.map(charge, range(8))) == [False] + [True] * 7
    assert credit(any_database) == 999


def test_a_connection_without_a_transaction_is_refused(any_database):
    with contextlib.closing(any_database.connect(autocommit=True)) as db:
        for use in (
            lambda: barrier.run(Call("a", "pay", "do"), db, lambda: finish(add(db, -1))),
            lambda: barrier.mark("a", db),
            lambda: fence.guard(Fence("a", 1), db),
        ):
            with pytest.raises(RuntimeError, match="begin a transaction"):
                use()
    assert credit(any_database) == 1000


@pytest.mark.anyio
@pytest.mark.parametrize("bed", [name for name in ALL if name != "sqlite-driver"], indirect=True)
async def test_work_cannot_commit_before_its_record(bed):
    async def work():
        await add(db, -10)
        await resolved(db.commit())

    with pytest.raises(RuntimeError, match="instead of `commit"):
        async with bed.transaction() as db:
            run = work if bed.is_async else lambda: finish(work())
            await bed.call(barrier, "run", Call("a", "pay", "do"), db, run)
    assert ((await send(bed, "a", "do", -10)).state, credit(bed.database)) == ("done", 990)


def test_work_that_cannot_be_recorded_fails(any_database):
    async def never_awaited():
        pass

    for work, error in [
        (lambda db: db.rollback(), RuntimeError),
        (lambda db: "x" * barrier.ANSWER_BYTES_MAX, barrier.BarrierError),
        (lambda db: never_awaited(), TypeError),
    ]:
        with pytest.raises(error), transaction(any_database.connect) as db:
            barrier.run(Call("a", "pay", "do"), db, lambda work=work, db=db: work(db))
    assert any_database.run("SELECT * FROM handfast_barrier") == []


class Base(DeclarativeBase):
    pass


class Card(Base):
    __tablename__ = "card"
    id: Mapped[int] = mapped_column(primary_key=True)
    credit: Mapped[int]


def test_a_refusal_drops_changes_that_the_orm_has_not_sent(any_database):
    with transaction(source_of(any_database, "session")) as db:

        def work():
            db.get(Card, 7).credit = 0
            db.add(Card(id=8, credit=1))
            raise Refused

        assert barrier.run(Call("a", "pay", "do"), db, work).status == 409
    assert any_database.run("SELECT * FROM card") == [(7, 1000)]
