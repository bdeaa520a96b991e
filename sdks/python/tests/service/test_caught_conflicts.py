"""A conflict that a function catches says nothing about its work, so the attempt fails."""

import contextlib
import functools

import psycopg2
import pytest
from beds import install, source_of
from libraries import connect

from handfast import Call, Refused, RetryLater
from handfast._db.connection import adapt
from handfast._db.driver_errors import is_rollback
from handfast._serving.database import run_behind_barrier

pytestmark = pytest.mark.anyio

CONFLICTS = {
    "postgres": "DO $$ BEGIN RAISE serialization_failure; END $$",
    "mysql": "SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213",
}
DUPLICATE = "INSERT INTO card VALUES (7, 0)"
LIBRARIES = ["driver", "engine", "session", "async_session", "django"]
PAIRS = [(kind, library) for kind in CONFLICTS for library in LIBRARIES]
PAIRS += [("postgres", "async_driver"), ("postgres", "psycopg2")]


def catching(statement, *, refuses):
    async def work(db, _):
        await adapt(db).run(["SAVEPOINT own"])
        with contextlib.suppress(Exception):
            await adapt(db).run([statement])
        if refuses:
            raise Refused("no credit")
        await adapt(db).run(["ROLLBACK TO SAVEPOINT own"])

    return work


@pytest.mark.parametrize(("database", "library"), PAIRS, indirect=["database"])
async def test_only_a_caught_conflict_fails_the_attempt(database, library, monkeypatch):
    install(database)
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    call, conflict = Call("a", "book", "do"), CONFLICTS[database.kind]
    async with contextlib.AsyncExitStack() as stack:
        if library == "django":
            source = (await connect(stack, database, library)).alias
        elif library == "psycopg2":
            source = functools.partial(psycopg2.connect, database.url)
        else:
            source = source_of(database, library)
        for refuses in (True, False):
            with pytest.raises(check=is_rollback):
                await run_behind_barrier(call, source, catching(conflict, refuses=refuses))
        with pytest.raises(RetryLater):
            await run_behind_barrier(call, source, catching(conflict, refuses=True), "serializable")
        settled = await run_behind_barrier(call, source, catching(DUPLICATE, refuses=True))
    assert (settled.state, settled.repeated) == ("refused", False)
