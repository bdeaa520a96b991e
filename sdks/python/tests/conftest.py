"""A test that needs a server has `postgres` or `mysql` among its fixtures or parameters."""

import contextlib
import gc
import os

import pytest
from databases import VARIABLES, fresh
from recorder import Recorder

from handfast import barrier
from handfast.testing import Node


def pytest_collection_modifyitems(config, items):
    if os.environ.get("HANDFAST_TEST_REQUIRED"):
        return
    missing = [kind for kind, variable in VARIABLES.items() if not os.environ.get(variable)]
    left_out = [
        item
        for item in items
        if any(kind in name for kind in missing for name in [item.name, *item.fixturenames])
    ]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]


def pytest_collection_finish():
    # The imported modules stay until the end, so no garbage collection needs to visit them.
    gc.freeze()


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def postgres():
    with fresh("postgres") as database:
        yield database


@pytest.fixture
def postgres2():
    """On the second server."""
    with fresh("postgres", 1) as database:
        yield database


@pytest.fixture
def mysql():
    with fresh("mysql") as database:
        yield database


@pytest.fixture(params=["postgres", "mysql"])
def database(request):
    with fresh(request.param) as database:
        yield database


@pytest.fixture
def recorder():
    recorder = Recorder()
    yield recorder
    recorder.close()


@pytest.fixture(scope="session")
def worlds():
    with contextlib.ExitStack() as stack:
        made = {}

        def world(kind):
            if kind not in made:
                database, bus = stack.enter_context(fresh(kind)), Recorder()
                stack.callback(bus.close)
                database.run("CREATE TABLE item (name varchar(40) PRIMARY KEY)")
                with contextlib.closing(database.connect()) as connection:
                    barrier.install(connection)
                    connection.commit()
                node = stack.enter_context(Node({"db": database.url, "bus": f"service+{bus.url}"}))
                made[kind] = database, node, bus
            return made[kind]

        yield world


@pytest.fixture
async def app(worlds, kind, library, monkeypatch):
    # Imported here, because many files of tests need neither SQLAlchemy nor Django.
    from libraries import App, connect, done

    # These tests are coroutines only so that one text serves both kinds of libraries.
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    async with contextlib.AsyncExitStack() as stack:
        world = worlds(kind)
        app = App(world, library, await connect(stack, world[0], library))
        yield app
        await done(app.hf.close())


@pytest.fixture
def no_session_hooks():
    """The import of filedepot gives hooks to all sessions, which then refuse a late commit."""
    from sqlalchemy import event, orm

    dispatch, names = orm.Session().dispatch, ("after_commit", "after_soft_rollback")
    hooks = [(name, hook) for name in names for hook in getattr(dispatch, name)]
    for name, hook in hooks:
        event.remove(orm.Session, name, hook)
    yield
    for name, hook in hooks:
        event.listen(orm.Session, name, hook)
