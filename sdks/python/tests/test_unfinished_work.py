"""Calls, joins and additions that have not ended when their block does, or that come after it."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from libraries import ALL, Item, both, done, entered, over
from sqlalchemy import NullPool, orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from handfast import Aborted, Handfast
from handfast._io import block

pytestmark = [pytest.mark.anyio, pytest.mark.filterwarnings("ignore:coroutine .* never awaited")]

ONE = over([("postgres", "session")])
ASYNC = over([pair for pair in ALL if "async" in pair[1]])


def response(headers, status=200, joined="none"):
    """As httpx gives it. Without the request's headers, it is as anonymous as urllib's."""
    request = headers and httpx.Request("POST", "http://127.0.0.1/", headers=headers)
    given = {"Handfast-Joined": joined} if joined else {}
    return httpx.Response(status, headers=given, request=request)


@ONE
@pytest.mark.parametrize("keeps_request", [True, False])
@pytest.mark.parametrize(
    ("responses", "why"),
    [
        ([(1, 200, "none"), (2, 404, "none")], None),
        ([(1, 200, "none"), (2, 503, None), (2, 200, "none")], None),
        ([(2, 200, "none")], "the call `call1` has no response"),
        ([(2, 200, "none"), (1, 307, None)], "the call `call1` has no response"),
        ([(2, 200, "none"), (1, 307, "none")], "the call `call1` has no response"),
        ([(1, 200, "none"), (2, 200, "none"), (2, 502, None)], "got 502"),
        ([(1, 200, "none"), (2, 409, None), (2, 200, "none")], "got 409"),
        ([(1, 200, "call1:db"), (2, 200, "call1:db")], "the call `call2` has no response"),
        ([(1, 200, "none"), (2, 422, "call2:db")], "got 422"),
    ],
)
async def test_each_call_needs_its_own_response(app, keeps_request, responses, why):
    with pytest.raises(Aborted, match=why) if why else contextlib.nullcontext():
        async with app.joined() as tx:
            await app.insert()
            sent = [tx.headers(), tx.headers()]
            for call, *rest in responses:
                tx.joined(response(sent[call - 1] if keeps_request else None, *rest))
    assert (app.ended(), app.has()) == (("aborted", False) if why else ("committed", True))


@ONE
@pytest.mark.parametrize("again", ["response", "headers", "repeat"])
async def test_one_call_does_not_count_for_two(app, again):
    with pytest.raises(Aborted, match="`call2`"), app.hf.transaction(app.gid) as tx:
        sent, _ = tx.headers(), tx.headers()
        first = tx.joined(response(sent))
        tx.joined({"response": first, "headers": first.headers, "repeat": response(sent)}[again])


@ONE
async def test_two_responses_of_a_plain_block_do_not_hide_a_lost_call(app):
    with pytest.raises(Aborted, match="`call1`"), app.hf.transaction(app.gid) as tx:
        _, sent = tx.headers(), tx.headers()
        for _ in range(2):
            with app.hf.join(sent) as called:
                pass
            tx.joined(called.response_headers)


@over([("postgres", "psycopg")])
async def test_another_thread_of_the_server_may_write_through_a_connection_that_has_joined(app):
    both_run, is_prepared = threading.Barrier(2), threading.Event()

    def joined_request(caller):
        both_run.wait(60)
        with app.hf.join(caller.headers()) as tx:
            tx.join("db", app.db)
        caller.joined(tx.response_headers)
        is_prepared.set()

    def next_request():
        both_run.wait(60)
        assert is_prepared.wait(60)
        block(app.insert())
        app.db.commit()

    with ThreadPoolExecutor(2) as server, app.hf.transaction(app.gid) as caller:
        for request in [server.submit(joined_request, caller), server.submit(next_request)]:
            request.result()
    assert (app.ended(), app.has()) == ("committed", True)


@ONE
async def test_a_call_that_still_runs_in_a_pool_aborts(app):
    started, ended = threading.Event(), threading.Event()

    def call(tx):
        sent = tx.headers()
        started.set()
        ended.wait(60)
        tx.joined(response(sent))

    with ThreadPoolExecutor(1) as pool:
        with pytest.raises(Aborted, match="`call2`"), app.hf.transaction(app.gid) as tx:
            tx.joined(response(tx.headers()))
            running = pool.submit(call, tx)
            assert started.wait(60)
        ended.set()
        assert "not open" in str(running.exception())


@ONE
async def test_a_call_in_a_savepoint_aborts_although_its_headers_are_older(app):
    with pytest.raises(Aborted) as raised:
        async with app.joined() as tx:
            with app.hf.join(tx.headers()) as called:
                called.deliver("bus", "T")
            with contextlib.suppress(KeyError), app.db.begin_nested():
                tx.joined(called.response_headers)
                raise KeyError
    assert "the call `call1` ran inside a savepoint" in str(raised.value.__cause__)


@ASYNC
async def test_a_write_after_a_join_without_await_is_refused(app):
    with pytest.raises(Aborted):
        async with app.hf.transaction(app.gid) as tx:
            tx.join("db", app.db)
            with pytest.raises(RuntimeError, match="`await` it before the first write"):
                await app.insert()
            await app.db.commit()
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@over([("postgres", "async_session")])
@pytest.mark.parametrize("has_started", [False, True])
@pytest.mark.parametrize("method", ["join", "deliver"])
async def test_a_called_block_fails_while_its_work_is_unfinished(app, method, has_started):
    with Handfast(app.node.url) as hf, pytest.raises(KeyError), hf.transaction(app.gid) as caller:
        with pytest.raises(RuntimeError, match="was not awaited, or is still running"):
            async with app.hf.join(caller.headers()) as tx:
                work = tx.join("db", app.db) if method == "join" else tx.deliver("bus", "T")
                if has_started:
                    work = asyncio.create_task(work)
                    await asyncio.sleep(0)
        await asyncio.gather(work, return_exceptions=True)
        raise KeyError
    await app.assert_usable()


@over([("postgres", "async_session")])
async def test_two_sessions_cannot_join_side_by_side_under_one_name(app):
    engine = create_async_engine(app.database.sqlalchemy_async(), poolclass=NullPool)
    with pytest.raises(Aborted):
        async with AsyncSession(engine) as other, app.hf.transaction(app.gid) as tx:
            joins = [tx.join("db", db) for db in (app.db, other)]
            _, refusal = await asyncio.gather(*joins, return_exceptions=True)
    assert "has joined already" in str(refusal)


@over([("postgres", "async_session")])
async def test_a_cut_that_was_joined_without_await_raises(app):
    with pytest.raises(RuntimeError, match="`join` was not awaited"):
        async with app.hf.snapshot(["db"]) as cut:
            cut.join("db", app.db)


@both("session", "connection", "psycopg", "async_session", "async_psycopg")
@pytest.mark.usefixtures("no_session_hooks")
async def test_a_write_of_a_task_that_outlives_a_called_block_aborts(app):
    is_async = "async" in app.library
    ended = asyncio.Event() if is_async else threading.Event()

    async def late():
        await done(ended.wait())
        await app.run("SELECT 1")
        await app.insert()
        await done(app.db.commit())

    with (
        ThreadPoolExecutor(1) as pool,
        Handfast(app.node.url) as hf,
        pytest.raises(Aborted, match="after the response"),
        hf.transaction(app.gid) as caller,
    ):
        # The pool's thread is older than the block.
        pool.submit(int).result()
        async with entered(app.hf.join(caller.headers())) as tx:
            await done(tx.join("db", app.db))
            task = asyncio.create_task(late()) if is_async else pool.submit(block, late())
        caller.joined(tx.response_headers)
        ended.set()
        with pytest.raises(RuntimeError, match="block of this call has ended"):
            await (task if is_async else asyncio.wrap_future(task))
        assert await asyncio.to_thread(app.ended) == "aborted"
    assert not app.has()
    # The session's owner goes on as usual.
    await done(app.db.rollback())
    if isinstance(app.db, orm.Session):
        app.db.add(Item(name=app.gid))
    else:
        await app.insert()
    await done(app.db.commit())
    assert app.has()
    await app.assert_usable()
