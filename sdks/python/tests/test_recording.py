"""The test mode, under tests that roll back."""

import contextlib
import re
import subprocess
import sys
from pathlib import Path

import pytest
import sqlalchemy as sa
from fastapi import FastAPI
from fastapi.testclient import TestClient
from libraries import Base, Item, both, done, over
from sqlalchemy.orm import Session

from handfast import Handfast, Template, outside_transaction
from handfast.testing import RecordedDelivery, RecordedStart, without_recording

PAGE = Path(__file__).parents[3] / "docs/reference/python.md"
TEXT = "{{input.x}} {{'{{'}} \\"
DJANGO_TESTS = """
from django.contrib.contenttypes.models import ContentType
from django.db import transaction
from django.test import TestCase
from django.utils.translation import gettext_lazy
from handfast import Handfast
from handfast.testing import recorded, without_recording

hf = Handfast({url!r})

class First(TestCase):
    def test_a(self):
        rows = ContentType.objects.filter(app_label="shop")
        with self.assertRaises(KeyError), hf.transaction() as tx:
            tx.join("shop", "default")
            rows.create(app_label="shop")
            tx.deliver("bus", "Lost")
            raise KeyError
        with self.captureOnCommitCallbacks() as callbacks, hf.transaction() as tx:
            tx.join("shop", "default")
            rows.create(app_label="shop")
            transaction.on_commit(print)
            tx.deliver("bus", "Placed", gettext_lazy("paid"))
        assert (rows.count(), callbacks) == (1, [print])
        assert [one.data for one in recorded().delivered] == ["paid"]
        with self.assertRaisesRegex(ValueError, "leave `atomic`"), transaction.atomic():
            with hf.transaction() as tx:
                tx.join("shop", "default")

    test_b = test_a

class Second(First):
    pass

class WithoutRecording(TestCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        outside = without_recording()
        outside.__enter__()
        cls.addClassCleanup(outside.__exit__, None, None, None)

    def test_a(self):
        self.assertRaisesRegex(RuntimeError, "is off", recorded)
"""
DJANGO_SETTINGS = """
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
INSTALLED_APPS = ["django.contrib.contenttypes"]
TEST_RUNNER = "handfast.testing.RecordingRunner"
"""


@pytest.fixture
def hf(recorder):
    with Handfast(recorder.url, literal_strings=True) as client:
        yield client
    assert recorder.requests == []


@pytest.mark.anyio
@both("session", "async_session", "connection", "psycopg", "async_psycopg", "django")
async def test_a_block_is_a_savepoint_or_a_local_transaction(app, handfast_recorded):
    with contextlib.suppress(EOFError):
        async with app.savepoint():
            with contextlib.suppress(KeyError):
                async with app.outbox() as outbox:
                    await app.insert()
                    await done(outbox.deliver("bus", "Sorry", when="aborted"))
                    raise KeyError
            async with app.joined() as tx:
                await app.insert()
                with contextlib.suppress(KeyError):
                    async with app.savepoint():
                        await done(tx.start_saga("lost", {}, "a"))
                        raise KeyError
                await done(tx.deliver("bus", "Placed"))
            raise EOFError
    await done(app.db.rollback())
    assert not app.has()
    async with app.outbox():
        await app.insert()
    assert app.has()
    assert [one.type for one in handfast_recorded.delivered] == ["Sorry", "Placed", "T"]
    assert handfast_recorded.started == []


@pytest.mark.parametrize(
    ("kind", "mode"), [("postgres", "create_savepoint"), ("sqlite", "conditional_savepoint")]
)
def test_a_fixture_rolls_back_what_requests_have_written(
    hf, request, kind, mode, handfast_recorded
):
    if kind == "postgres":
        url = request.getfixturevalue("postgres").sqlalchemy()
    else:
        url = f"sqlite:///{request.getfixturevalue('tmp_path')}/db?check_same_thread=false"
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    Base.metadata.create_all(engine)
    api = FastAPI()
    commits = []

    @api.post("/items")
    def create():
        with Session(connection, join_transaction_mode=mode) as session:
            sa.event.listen(session, "after_commit", commits.append)
            session.get(Item, "user")
            with hf.transaction() as tx:
                tx.join("shop", session).add(Item(name="a"))
                tx.start_saga("booking", {"note": TEXT}, "b-1", labels={"who": TEXT})

    with engine.connect() as connection:
        connection.begin()
        TestClient(api).post("/items")
        with pytest.raises(sa.exc.IntegrityError):
            TestClient(api).post("/items")
        assert connection.scalars(sa.select(Item.name)).all() == ["a"]
        connection.rollback()
        assert connection.scalars(sa.select(Item.name)).all() == []
    start = RecordedStart("booking", None, "b-1", {"note": TEXT}, {"who": TEXT})
    assert (handfast_recorded.started, len(commits)) == ([start], 1)


@pytest.mark.anyio
@both("session")
@pytest.mark.parametrize("has_fixture", [False, True])
async def test_a_session_is_refused_as_in_production(app, has_fixture, handfast_recorded):
    engine = app.db.get_bind()
    of_snapshot = "its snapshot" if engine.dialect.name == "postgresql" else "only PostgreSQL"
    for before, level, locks, cause in [
        (lambda db: db.add(Item(name="a")), "READ COMMITTED", None, "Move the writes"),
        (lambda db: db.get(Item, "user"), "SERIALIZABLE", None, of_snapshot),
        (lambda db: db.get(Item, "user"), "READ COMMITTED", ["a"], "block's locks"),
    ]:
        with contextlib.ExitStack() as stack:
            bind = engine.execution_options(isolation_level=level)
            if has_fixture:
                bind = stack.enter_context(bind.connect())
                bind.begin()
            session = stack.enter_context(Session(bind))
            before(session)
            with pytest.raises(ValueError, match=cause), app.hf.transaction(locks=locks) as tx:
                tx.join("db", session)
                tx.start_saga("booking", {}, "b")
    assert handfast_recorded.started == []


@pytest.mark.anyio
@over([("postgres", "session"), ("postgres", "async_session"), ("postgres", "psycopg")])
async def test_an_earlier_write_is_refused(app, handfast_recorded):
    await app.run("SELECT 1")
    await app.insert()
    with pytest.raises(ValueError, match="in a transaction already"):
        async with app.joined():
            pytest.fail("it has joined")
    await done(app.db.rollback())


@pytest.mark.parametrize("processes", ["1", "2"])
def test_the_runner_of_django(tmp_path, recorder, processes):
    (tmp_path / "tests.py").write_text(DJANGO_TESTS.format(url=recorder.url))
    (tmp_path / "settings.py").write_text(DJANGO_SETTINGS)
    command = [sys.executable, "-m", "django", "test", "--settings", "settings"]
    run = subprocess.run(
        [*command, "--parallel", processes], cwd=tmp_path, capture_output=True, text=True
    )
    assert run.returncode == 0 and "Ran 5 tests" in run.stderr, run.stderr
    assert recorder.requests == []


def test_other_work_raises_with_its_cure(hf, handfast_recorded):
    for work, cure in [
        (lambda tx: tx.step("pay", "shop", "POST /pay"), "recorded.respond"),
        (lambda tx: tx.sql("a", "db", "SELECT 1"), "needs a node"),
        (lambda tx: tx.deliver("shop", "T", only_if="false"), "needs a node"),
        (lambda tx: tx.headers(), "needs a node"),
        (lambda tx: outside_transaction()(hf.run_saga)("other"), "needs a node"),
        (lambda tx: hf.start_saga("other"), "`tx.start_saga`"),
        (lambda tx: hf.lock("a").__enter__(), "needs a node"),
    ]:
        with pytest.raises(RuntimeError, match=cure), hf.transaction() as tx:
            work(tx)
    assert hf.start_saga("booking", {}, "b").gid == handfast_recorded.started[0].gid
    hf.retry("a", lambda tx: tx.deliver("shop", "POST /a", Template("{{gid}}")))
    assert handfast_recorded.delivered == [
        RecordedDelivery("delivery-1", "shop", "POST /a", None, "{{gid}}")
    ]


def test_one_test_can_call_a_node(handfast_node, handfast_recorded):
    with Handfast(handfast_node.url) as hf:
        with without_recording():
            assert hf.events.last_position() == 0
        hf.start_saga("booking", {}, "recorded")
    assert [one.gid for one in handfast_recorded.started] == ["recorded"]


def test_the_example_of_the_reference(hf, handfast_recorded):
    section = PAGE.read_text().split("\n### Test mode\n")[1]
    names = {"hf": hf}
    exec(re.search(r"```python\n(.*?)```", section, re.DOTALL)[1], names)
    names["test_an_order"](handfast_recorded)
