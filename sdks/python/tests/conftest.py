"""A test that needs a server has `postgres` or `mysql` among its fixtures or parameters."""

import os

import pytest
from databases import VARIABLES, fresh
from libraries import app, worlds  # noqa: F401
from recorder import Recorder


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
