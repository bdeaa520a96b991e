"""The hooks of the libraries are told only what is known, and what they write is never lost."""

import asyncio
import functools
import threading
import uuid
from typing import Annotated

import anyio
import fastapi
import httpx
import pytest
import sqlalchemy as sa
from depot.fields.sqlalchemy import UploadedFileField
from depot.manager import DepotManager
from django.db import transaction as django_transaction
from libraries import Base, Item, both, done, over
from recorder import eventually
from sqlalchemy import orm

from handfast import Aborted, AsyncHandfast, Unknown

pytestmark = pytest.mark.anyio


class Upload(Base):
    __tablename__ = "upload"
    name = sa.Column(sa.String(40), primary_key=True)
    file = sa.Column(UploadedFileField)


@pytest.fixture
def files(app, tmp_path):
    DepotManager.configure("default", {"depot.storage_path": str(tmp_path)})
    app.database.run("CREATE TABLE IF NOT EXISTS upload (name varchar(40), file text)")
    yield DepotManager.get()
    DepotManager._clear()


def relay(app, recorder, on_commit):
    """Puts the recorder before the node. `on_commit(forward)` answers `:commit`."""

    def forward(request):
        url = app.node.url + request.path
        answer = httpx.request(
            request.method, url, json=request.body, timeout=60, trust_env=False, verify=False
        )
        return answer.status_code, answer.json()

    def answer(request):
        send = functools.partial(forward, request)
        return on_commit(send) if request.path.endswith(":commit") else send()

    recorder.answer = answer
    app.hf = type(app.hf)(recorder.url)


def lose_the_answer(forward):
    forward()
    return 200, {}


def record_hooks(app):
    session, seen = getattr(app.db, "sync_session", app.db), []
    for name in ("after_commit", "after_rollback", "after_soft_rollback"):
        sa.event.listen(session, name, lambda *_, name=name: seen.append(name))
    return seen


@both("session")
async def test_listeners_can_write_to_any_session_and_deliver(app):
    engine = sa.create_engine(app.database.sqlalchemy(), poolclass=sa.NullPool)
    with orm.Session(engine) as orders:

        @sa.event.listens_for(orders, "before_flush")
        def audit(*_):
            app.db.add_all(Item(name=f"a{item.name}") for item in orders.new)
            tx.deliver("bus", "Changed")

        async with app.joined() as tx:
            tx.join("db", orders, name="orders").add(Item(name=app.gid))
    assert (app.has(), app.has(f"a{app.gid}")) == (True, True)
    assert (app.ended(), app.types()) == ("committed", ["Changed"])


@both("session")
async def test_what_after_commit_adds_to_another_session_stays_pending(app):
    engine = sa.create_engine(app.database.sqlalchemy(), poolclass=sa.NullPool)
    with orm.Session(engine) as audit:
        sa.event.listen(app.db, "after_commit", lambda _: audit.add(Item(name=app.gid)))
        async with app.joined() as tx:
            tx.join("db", audit, name="audit")
        audit.commit()
    assert app.has()


@both("session", "async_session")
@pytest.mark.parametrize("commits", [True, False])
async def test_hooks_wait_for_an_unknown_outcome(app, recorder, files, commits):
    relay(app, recorder, lose_the_answer if commits else lambda _: (200, {}))
    seen, engine = record_hooks(app), getattr(app.db.bind, "sync_engine", app.db.bind)
    sa.event.listen(engine, "rollback", lambda _: seen.append("rollback"))
    with pytest.raises(Unknown):
        async with app.joined():
            app.db.add(upload := Upload(name=app.gid, file=b"%PDF"))
    assert (seen, engine.pool.checkedout(), upload.name) == ([], 0, app.gid)

    # Error handlers do this, and filedepot would delete the file.
    await app.run("SELECT 1")
    with pytest.raises(RuntimeError, match="was not known"):
        await done(app.db.commit())
    await done(app.db.rollback())
    assert (seen, files.exists(upload.file.file_id)) == (["rollback"], True)

    if not commits:
        url = f"{app.node.url}/v1/transactions/{app.gid}:abort"
        await asyncio.to_thread(httpx.post, url, json={}, trust_env=False, verify=False)
    assert app.ended() == ("committed" if commits else "aborted")
    app.hf = type(app.hf)(app.node.url)
    await app.assert_usable()
    late = ["after_commit"] if commits else ["after_rollback", "after_soft_rollback"]
    assert seen == ["rollback", *late, "after_commit"]
    assert files.exists(upload.file.file_id) == commits


@both("connection", "async_connection", "psycopg", "django")
async def test_a_connection_is_usable_after_an_unknown_outcome(app, recorder):
    relay(app, recorder, lose_the_answer)
    with pytest.raises(Unknown):
        async with app.joined():
            await app.insert()
    assert (app.ended(), app.has()) == ("committed", True)
    app.hf = type(app.hf)(app.node.url)
    await app.assert_usable()


@over([("postgres", "session")])
async def test_no_hook_runs_if_the_commit_of_an_outbox_gets_no_answer(app):
    table, seen = f"t{app.gid}", record_hooks(app)
    app.database.run(
        f"CREATE TABLE {table} (n int);"
        f"CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); RETURN NULL; END';"
        f"CREATE CONSTRAINT TRIGGER cut AFTER INSERT ON {table} INITIALLY DEFERRED "
        f"FOR EACH ROW EXECUTE FUNCTION {table}()"
    )
    with pytest.raises(Unknown):
        async with app.outbox():
            await app.run(f"INSERT INTO {table} VALUES (1)")
    app.db.rollback()
    assert (seen, app.db.bind.pool.checkedout()) == ([], 0)


@both("async_session")
async def test_a_task_that_is_cancelled_in_the_commit_runs_no_rollback_hook(app, recorder):
    arrived, release, seen = threading.Event(), threading.Event(), record_hooks(app)
    relay(app, recorder, lambda forward: (arrived.set(), release.wait(60), forward())[-1])

    async def work():
        async with app.joined():
            await app.insert()

    task = asyncio.create_task(work())
    await asyncio.to_thread(arrived.wait, 60)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    release.set()
    assert (await asyncio.to_thread(app.ended), app.has(), seen) == ("committed", True, [])


@both("async_session", "async_connection", "async_psycopg")
@pytest.mark.parametrize("in_a_statement", [False, True])
async def test_a_scope_that_anyio_cancels_aborts_and_unlocks(app, kind, in_a_statement):
    with anyio.CancelScope() as scope:
        async with app.hf.lock(app.gid, ttl=600), app.joined(deadline=600) as tx:
            await app.insert()
            await tx.step("pay", "bus", "POST /pay", undo=f"POST /{app.gid}")
            scope.cancel()
            await (app.run("SELECT 1") if in_a_statement else anyio.sleep_forever())
    assert (tx.outcome, app.ended(), app.has()) == ("aborted", "aborted", False)
    assert app.bus.paths()[-1] == f"/{app.gid}"
    async with app.hf.lock(app.gid, wait=0):
        if not (in_a_statement and app.library == "async_psycopg"):
            await app.assert_usable()


@both("async_session")
async def test_a_request_of_fastapi_that_is_cancelled_aborts(app):
    api, scope = fastapi.FastAPI(), anyio.CancelScope()

    async def transaction():
        async with app.joined(deadline=600) as tx:
            yield tx

    @api.post("/orders")
    async def order(tx: Annotated[object, fastapi.Depends(transaction)]):
        await app.insert()
        await tx.step("pay", "bus", "POST /pay", undo=f"POST /{app.gid}")
        scope.cancel()
        await anyio.sleep_forever()

    @api.middleware("http")
    async def in_a_task_group(request, call_next):
        return await call_next(request)

    async with httpx.AsyncClient(transport=httpx.ASGITransport(api)) as client:
        with scope:
            await client.post("http://127.0.0.1/orders")
    assert (app.ended(), app.has(), app.bus.paths()[-1]) == ("aborted", False, f"/{app.gid}")


async def test_a_task_that_is_cancelled_as_it_opens_frees_its_locks(handfast_node, hf, recorder):
    opened, release = threading.Event(), threading.Event()

    def answer(request):
        url = handfast_node.url + request.path
        seen = httpx.request(
            request.method, url, json=request.body, timeout=60, trust_env=False, verify=False
        )
        if not opened.is_set():
            opened.set()
            release.wait(60)
        return seen.status_code, seen.json()

    recorder.answer = answer
    async with AsyncHandfast(recorder.url) as client:
        task = asyncio.create_task(client.transaction("g", deadline=600, locks=["a"]).__aenter__())
        await asyncio.to_thread(opened.wait, 60)
        task.cancel()
        await asyncio.to_thread(eventually, lambda: hf.get("g")["outcome"] == "aborted")
        release.set()


@over([("postgres", name) for name in ("session", "async_session", "psycopg", "django")])
async def test_a_serialization_failure_at_the_end_is_retryable(app):
    table = f"t{app.gid}"
    app.database.run(
        f"CREATE TABLE {table} (n int);"
        f"CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN RAISE USING ERRCODE = NEW.n::text; END';"
        f"CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON {table} INITIALLY DEFERRED "
        f"FOR EACH ROW EXECUTE FUNCTION {table}()"
    )
    for block in (app.joined, app.outbox):
        for state in (40001, 23505):
            app.gid = uuid.uuid4().hex
            with pytest.raises(Aborted) as caught:
                async with block():
                    await app.run(f"INSERT INTO {table} VALUES ({state})")
            assert caught.value.retryable == (state == 40001)


@over([("postgres", "session"), ("postgres", "django")])
async def test_a_failed_commit_hook_does_not_stop_the_next(app):
    seen = []
    async with app.joined():
        for hook in (functools.partial(divmod, 1, 0), lambda: seen.append(app.has())):
            if app.library == "django":
                django_transaction.on_commit(hook, app.db.alias)
            else:
                sa.event.listen(app.db, "after_commit", lambda _, hook=hook: hook())
        await app.insert()
    assert seen == [True]


@over([("postgres", "async_session")])
async def test_after_commit_runs_if_the_connection_breaks_after_the_prepare(app, recorder):
    def cut_off(forward):
        app.database.run("SELECT pg_terminate_backend(%s, 60000)", [pid])
        return forward()

    relay(app, recorder, cut_off)
    seen = record_hooks(app)
    async with app.joined():
        pid = (await app.run("SELECT pg_backend_pid()")).scalar()
        await app.insert()
    assert (app.has(), seen) == (True, ["after_commit"])
    await app.assert_usable()
