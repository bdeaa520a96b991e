"""An application whose tables come from a migration needs no right to create any."""

import contextlib
import functools

import psycopg
import pytest
from databases import Database

from handfast import NewEvent, ReadModel, barrier, fence, outbox_table


@pytest.fixture
def limited(database):
    """The same database, for a user who may only read and write its tables."""
    user, rights = database.name, "SELECT, INSERT, UPDATE, DELETE"
    if database.kind == "postgres":
        database.run(f"CREATE ROLE {user} LOGIN PASSWORD 'secret'")
        database.run("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        database.run(f"ALTER DEFAULT PRIVILEGES GRANT {rights} ON TABLES TO {user}")
        drops = [f"DROP OWNED BY {user}", f"DROP ROLE {user}"]
    else:
        # A server's anonymous user at localhost would take precedence over the host `%`.
        users = f"{user}@localhost, {user}@'%'"
        database.run(f"CREATE USER {users}")
        database.run(f"GRANT {rights} ON {database.name}.* TO {users}")
        drops = [f"DROP USER {users}"]
    login = user + ":secret" * (database.kind == "postgres")
    address = f"{login}@{database.parts.netloc.rpartition('@')[2]}"
    yield Database(database.kind, database.parts._replace(netloc=address).geturl())
    for statement in drops:
        database.run(statement)


def install(module, database):
    with contextlib.closing(database.connect()) as connection:
        module.install(connection)
        connection.commit()


def test_existing_tables_are_not_created_again(hf, database, limited):
    def catch_up(database):
        return ReadModel(hf, "sums", database.connect, lambda event, db: None).catch_up()

    creators = [functools.partial(install, module) for module in (barrier, fence, outbox_table)]
    for create in [*creators, catch_up]:
        with pytest.raises(Exception, match=f"`handfast tables --for {database.kind}`"):
            create(limited)
        create(database)
        create(limited)
    hf.events.append(NewEvent("a", "Added"))
    assert catch_up(limited) == 1


def test_a_schema_does_not_take_the_table_of_a_later_one(postgres):
    install(barrier, postgres)
    postgres.run("CREATE SCHEMA tenant")
    with psycopg.connect(postgres.url, options="-c search_path=tenant,public") as connection:
        barrier.install(connection)
    assert postgres.run("SELECT count(*) FROM tenant.handfast_barrier") == [(0,)]
