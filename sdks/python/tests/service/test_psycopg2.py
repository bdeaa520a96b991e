"""Table locks of a function whose `db` is a plain connection of psycopg2."""

import uuid

import psycopg2
import psycopg2.extras
import pytest
from beds import install
from test_functions import cause
from test_other_writes import handled

from handfast import Refused

OWN = {"cursor_factory": psycopg2.extras.DictCursor}
LOCK = "LOCK TABLE seat"


@pytest.fixture
def book(postgres):
    """Runs `lock`, counts and books, after another client has booked since the call's start."""
    install(postgres)
    postgres.run("CREATE TABLE seat (n int); CREATE TABLE other (n int)")

    def run(lock, *, level="REPEATABLE READ", first=None, refuses=False):
        postgres.run("DELETE FROM seat")

        def connect():
            db = psycopg2.connect(postgres.url)
            db.set_session(isolation_level=level)
            if first:
                db.cursor().execute(first)
            return db

        def work(db):
            postgres.run("INSERT INTO seat VALUES (1)")
            lock(db)
            if refuses:
                raise Refused
            db.cursor().execute("INSERT INTO seat SELECT 2 WHERE NOT EXISTS (TABLE seat)")

        work.__name__ = uuid.uuid4().hex
        response = handled(connect, work)
        return response, [n for (n,) in postgres.run("SELECT n FROM seat ORDER BY n")]

    return run


def lock_unseen(db):
    db.cursor(**OWN).execute(LOCK)


def test_a_table_lock_precedes_the_snapshot(book):
    def twice(db):
        db.cursor().execute("LOCK TABLE other")
        db.cursor().execute(LOCK)

    for response, seats in [
        book(lambda db: db.cursor().execute(LOCK)),
        book(lambda db: db.cursor().execute(LOCK), level="SERIALIZABLE"),
        book(twice),
        book(lock_unseen, level="READ COMMITTED"),
    ]:
        assert (response.status_code, seats) == (200, [1])


def test_a_table_lock_of_a_cursor_with_its_own_factory_is_refused(book):
    def before_a_seen_one(db):
        lock_unseen(db)
        db.cursor().execute("LOCK TABLE other")

    for response, seats in [
        book(lock_unseen),
        book(lock_unseen, level="SERIALIZABLE"),
        book(lock_unseen, refuses=True),
        book(before_a_seen_one),
    ]:
        assert (response.status_code, seats) == (500, [1])
        assert "cursor_factory" in cause(response)


def test_other_locks_and_failed_statements_end_as_without_the_check(book):
    def after_a_query(db):
        db.cursor().execute("SELECT 1")
        lock_unseen(db)

    def fails(db):
        with pytest.raises(psycopg2.DataError):
            db.cursor(**OWN).execute("SELECT 1 / 0")

    assert book(after_a_query)[0].status_code == 200
    assert book(lambda db: db.cursor(**OWN).execute("TRUNCATE other"))[0].status_code == 200
    assert book(lambda _: None, first="LOCK TABLE other")[0].status_code == 200
    assert book(fails, refuses=True)[0].status_code == 409
