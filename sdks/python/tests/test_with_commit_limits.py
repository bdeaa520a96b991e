"""What the node would refuse is refused before the commit, and text arrives unchanged."""

import contextlib
import uuid
from datetime import UTC, datetime, timedelta

import psycopg
import pytest

from handfast import Handfast, outbox_table
from handfast import _limits as limits
from handfast.outbox_table import Cancel, Signal

TEXT = "Zoë Łoś \N{LION FACE} \\u00e9 \\ \x7f \0"


@pytest.fixture
def hf():
    with Handfast("http://127.0.0.1:1") as hf:
        yield hf


@pytest.fixture
def db(postgres):
    with postgres.connect() as db:
        outbox_table.install(db)
        yield db


def of_size(size):
    """An object with this many bytes in UTF-8, and more with escapes."""
    return {"a": "é" * 100 + "x" * (size - 200 - len('{"a":""}'))}


def of_depth(depth):
    # Brackets in a text do not count.
    value = {"a": '\\"[{' * 200}
    for _ in range(depth - 1):
        value = {"a": value}
    return value


def test_each_limit_is_exact(hf, db):
    outbox = hf.with_commit(db)
    start, signal, deliver = outbox.start_saga, outbox.signal, outbox.deliver
    empty = len('{"deliver":"r","gid":"g","message":{"type":"T","data":"\\u00e9"}}')
    cases = [
        (limits.INPUT_BYTES_MAX, "`input`", lambda n: start("s", of_size(n))),
        (limits.SIGNAL_DATA_BYTES_MAX, "`data`", lambda n: signal("g", "paid", of_size(n))),
        (limits.DEPTH_MAX, "nested", lambda n: start("s", of_depth(n - 1))),
        (limits.DEPTH_MAX, "nested", lambda n: deliver("r", "T", of_depth(n - 2))),
        (limits.DELAY_MS_MAX, "`delay`", lambda n: start("s", delay=n / 1000)),
        (limits.DELAY_MS_MAX, "`delay`", lambda n: deliver("r", "T", delay=f"{n}ms")),
        (limits.KEY_BYTES_MAX, "`order_key`", lambda n: deliver("r", "T", order_key="k" * n)),
        (limits.KEY_BYTES_MAX, "`message.type`", lambda n: deliver("r", "T" * n)),
        (
            limits.KEY_BYTES_MAX,
            "`message.subject`",
            lambda n: deliver("r", {"type": "T", "subject": "s" * n}),
        ),
        (limits.NAME_BYTES_MAX, "signal's name", lambda n: signal("g", "s" * n)),
        (
            limits.REQUEST_BYTES_MAX,
            "the request",
            lambda n: deliver("r", "T", "é" + "x" * (n - empty), gid="g"),
        ),
    ]
    for limit, field, call in cases:
        call(limit)
        with pytest.raises(ValueError, match=field):
            call(limit + 1)
    assert len(outbox_table.read(db)) == len(cases)


def test_other_requests_that_the_node_refuses(hf, db):
    outbox = hf.with_commit(db)
    too_late = datetime.now(UTC) + timedelta(days=367)
    refusals = [
        (TypeError, "`input`", lambda: outbox.start_saga("s", [1])),
        (ValueError, "nested", lambda: outbox.signal("g", "paid", of_depth(5000))),
        (ValueError, "`until`", lambda: outbox.deliver("r", "T", until=too_late)),
        (ValueError, "`until`", lambda: outbox.deliver("r", "T", until="2020-13-01T00:00:00Z")),
        (ValueError, "`order_key`", lambda: outbox.deliver("r", "T", order_key="a\n")),
        (ValueError, "`order_key`", lambda: outbox.deliver("r", "T", order_key="")),
        (ValueError, "surrogate", lambda: outbox.start_saga("s", {"\udc00": 1})),
        (ValueError, "surrogate", lambda: outbox.cancel("g", reason="\ud800")),
    ]
    for kind, cause, call in refusals:
        with pytest.raises(kind, match=cause):
            call()
    assert outbox_table.read(db) == []


def test_a_long_reason_is_shortened_between_characters(hf, db):
    fitting = "x" * (limits.REASON_BYTES_MAX - 4) + "\N{LION FACE}"
    for reason in (fitting, "x" + fitting, fitting * 2000):
        hf.with_commit(db).cancel("g", reason=reason)
    reasons = [fitting, "x" + fitting[:-1], fitting]
    assert outbox_table.read(db) == [Cancel(gid="g", reason=one) for one in reasons]


@pytest.mark.parametrize("charset", ["latin1", "utf8mb3", "sjis"])
def test_text_is_unchanged_in_any_character_set_of_mysql(hf, mysql, charset):
    with mysql.connect() as db, db.cursor() as cursor:
        outbox_table.install(db)
        cursor.execute(f"SET NAMES {charset}, sql_mode = ''")
        hf.with_commit(db).signal("g", "paid", {TEXT: TEXT})
        db.commit()
    with mysql.connect() as db:
        assert outbox_table.read(db) == [Signal(gid="g", name="paid", data={TEXT: TEXT})]


@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_text_is_unchanged_in_a_postgres_database_without_utf_8(hf, postgres, encoding):
    name = f"py_{uuid.uuid4().hex[:12]}"
    postgres.run(f"CREATE DATABASE {name} ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0")
    with contextlib.ExitStack() as stack:
        stack.callback(postgres.run, f"DROP DATABASE {name} WITH (FORCE)")
        db = stack.enter_context(psycopg.connect(postgres.url, dbname=name))
        outbox_table.install(db)
        db.commit()
        hf.with_commit(db).signal("g", "paid", TEXT)
        assert outbox_table.read(db) == [Signal(gid="g", name="paid", data=TEXT)]
