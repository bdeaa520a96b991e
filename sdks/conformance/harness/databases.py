"""Databases whose users have only the rights that the manual names."""

import secrets
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pymysql

from handfast import testing

from . import eventually

ENTRIES = "CREATE TABLE entry (name varchar(100) NOT NULL, amount bigint NOT NULL)"
ACCOUNTS = "CREATE TABLE account (name varchar(100) PRIMARY KEY, balance bigint NOT NULL)"


class Database:
    """A new database. `url` is the application's address, and `node_url` is Handfast's."""

    url: str
    node_url: str

    def __init__(self, resource: str, server: str) -> None:
        self.resource = resource
        self.server = urlsplit(server)
        self.name = f"conform_{secrets.token_hex(4)}"
        self.thread = threading.local()
        self.create()
        self.run(ENTRIES)
        self.run(ACCOUNTS)

    def create(self) -> None:
        raise NotImplementedError

    def run(self, sql: str) -> list[Any]:
        """Runs a statement as the administrator. A new connection would cost far more."""
        if not hasattr(self.thread, "connection"):
            self.thread.connection = self.connect(self.name)
        with self.thread.connection.cursor() as cursor:
            cursor.execute(sql)
            return list(cursor.fetchall()) if cursor.description else []

    def connect(self, database: str | None) -> Any:
        """A new connection of the administrator, on which each statement commits."""
        raise NotImplementedError

    def rival(self) -> AbstractContextManager[Callable[[str], object]]:
        """Runs statements in a transaction that wins every deadlock, and is then rolled back."""
        raise NotImplementedError

    @contextmanager
    def deadlock(self, first: str, gate: str, second: str) -> Iterator[None]:
        """The block starts a transaction with these updates, which loses a deadlock at the last."""
        # Other texts than its own: MariaDB still lists a statement for a moment after its response.
        rivals_first, rivals_gate = (f"{text} AND true" for text in (first, gate))
        with self.rival() as rival, ThreadPoolExecutor() as threads:
            rival(second)
            # The transaction closes the cycle only when its rival waits.
            with self.rival() as gatekeeper:
                gatekeeper(rivals_gate)
                yield
                eventually(lambda: self.is_waiting(gate))
                threads.submit(rival, rivals_first)
                eventually(lambda: self.is_waiting(rivals_first))

    def is_waiting(self, sql: str) -> bool:
        raise NotImplementedError

    def let_node_end_connections(self) -> None:
        raise NotImplementedError

    def prepared(self) -> list[str]:
        """The ids of the prepared transactions of the whole server."""
        raise NotImplementedError

    def address(self, user: str) -> str:
        host = f"{self.server.hostname}:{self.server.port}"
        return f"{self.server.scheme}://{self.name}_{user}:secret@{host}/{self.name}"

    def create_outbox_table(self) -> None:
        command = [testing.binary(), "outbox", "schema", "--for", self.server.scheme]
        schema = subprocess.run(command, capture_output=True, check=True, text=True).stdout
        for statement in filter(str.strip, schema.split(";\n")):
            self.run(statement)
        self.run(f"GRANT SELECT, DELETE ON handfast_outbox TO {self.name}_node")
        self.run(f"GRANT SELECT, INSERT ON handfast_outbox_owner TO {self.name}_node")
        rights = "SELECT, INSERT, UPDATE, DELETE"
        self.run(f"GRANT {rights} ON handfast_outbox_taken TO {self.name}_node")

    def account(self, name: str) -> None:
        self.run(f"INSERT INTO account VALUES ('{name}', 100)")

    def balance(self, name: str) -> int:
        """The balance, once no transaction holds the row."""

        def look() -> list[Any]:
            return self.run(
                f"SELECT balance FROM account WHERE name = '{name}' FOR UPDATE SKIP LOCKED"
            )

        return int(eventually(look)[0][0])

    def entries(self, name: str) -> list[int]:
        rows = self.run(f"SELECT amount FROM entry WHERE name = '{name}' ORDER BY amount")
        return [amount for (amount,) in rows]


class Postgres(Database):
    def create(self) -> None:
        app, node, finisher = (f"{self.name}_{role}" for role in ("app", "node", "finisher"))
        with self.connect(None) as db:
            db.execute(f"CREATE DATABASE {self.name}".encode())
        self.run(f"""
            CREATE ROLE {finisher};
            CREATE USER {app} PASSWORD 'secret' IN ROLE {finisher};
            CREATE USER {node} PASSWORD 'secret' IN ROLE {finisher};
            CREATE USER {self.name}_serial PASSWORD 'secret' IN ROLE {app};
            ALTER USER {self.name}_serial SET default_transaction_isolation = serializable;
            ALTER USER {self.name}_serial SET role = {app};
            CREATE TABLE handfast_marker (
                branch text PRIMARY KEY, gid text NOT NULL, at timestamptz NOT NULL DEFAULT now());
            GRANT SELECT, INSERT, DELETE ON handfast_marker TO {node};
            GRANT INSERT ON handfast_marker TO {app};
            CREATE TABLE handfast_marker_steps (
                branch text, op text, gid text NOT NULL, value bytea,
                at timestamptz NOT NULL DEFAULT now(), ended_s bigint NOT NULL DEFAULT 0,
                PRIMARY KEY (branch, op));
            GRANT SELECT, INSERT, UPDATE, DELETE ON handfast_marker_steps TO {node};
            GRANT CREATE ON SCHEMA public TO {app}, {node};
            ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {app}""")
        self.url = self.address("app")
        self.serializable_url = self.address("serial")
        self.node_url = f"{self.address('node')}?session_role={finisher}"

    def connect(self, database: str | None) -> Any:
        return psycopg.connect(self.server.geturl(), dbname=database, autocommit=True)

    @contextmanager
    def rival(self) -> Iterator[Callable[[str], object]]:
        with psycopg.connect(self.server.geturl(), dbname=self.name) as db:
            # The victim is the transaction that looks for the deadlock.
            db.execute("SET deadlock_timeout = '1h'")
            yield lambda sql: db.execute(sql.encode())
            db.rollback()

    def is_waiting(self, sql: str) -> bool:
        waiting = "SELECT query FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
        return (sql,) in self.run(waiting)

    def new_store_url(self) -> str:
        """The address of a role that may only create a cluster's schema here."""
        user = f"store{secrets.token_hex(4)}"
        self.run(f"""
            CREATE USER {self.name}_{user} PASSWORD 'secret';
            GRANT CREATE ON DATABASE {self.name} TO {self.name}_{user}""")
        return self.address(user)

    def let_node_add_entries(self) -> None:
        self.run(f"GRANT SELECT, INSERT ON entry TO {self.name}_node")

    def let_node_end_connections(self) -> None:
        self.run(f"GRANT pg_signal_backend TO {self.name}_node")

    def let_node_lease(self) -> None:
        """A resource with a `session_role` gets no lease."""
        self.run(f"GRANT {self.name}_app TO {self.name}_node")
        self.node_url = self.address("node")

    def prepared(self) -> list[str]:
        return [gid for (gid,) in self.run("SELECT gid FROM pg_prepared_xacts")]

    def conflict(self, table: str, times: int, *, at_prepare: bool) -> str:
        """A statement whose first runs get a serialization failure."""
        self.run(f"""
            CREATE TABLE {table} (n int);
            CREATE SEQUENCE {table}_runs;
            CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$BEGIN
                IF nextval('{table}_runs') <= {times} THEN RAISE SQLSTATE '40001'; END IF;
                RETURN NULL;
            END$$;
            CREATE CONSTRAINT TRIGGER conflict AFTER INSERT ON {table}
                INITIALLY {"DEFERRED" if at_prepare else "IMMEDIATE"}
                FOR EACH ROW EXECUTE FUNCTION {table}()""")
        return f"INSERT INTO {table} VALUES (1)"


class MySql(Database):
    def create(self) -> None:
        app, node = (f"'{self.name}_{role}'@'%'" for role in ("app", "node"))
        with self.connect(None) as db, db.cursor() as cursor:
            cursor.execute(f"CREATE DATABASE {self.name}")
        for sql in [
            f"CREATE USER {app} IDENTIFIED BY 'secret'",
            f"CREATE USER {node} IDENTIFIED BY 'secret'",
            f"GRANT CREATE, INDEX, SELECT, INSERT, UPDATE, DELETE ON {self.name}.* TO {app}",
            f"GRANT CREATE VIEW, DROP ON {self.name}.* TO {app}",
            f"GRANT CREATE, ALTER, SELECT, INSERT, DELETE ON {self.name}.handfast_marker TO {node}",
            f"GRANT PROCESS ON *.* TO {node}",
        ]:
            self.run(sql)
        self.is_mariadb = "MariaDB" in self.run("SELECT version()")[0][0]
        if not self.is_mariadb:
            self.run(f"GRANT XA_RECOVER_ADMIN ON *.* TO {node}")
        self.url = self.address("app")
        self.node_url = self.address("node")

    @contextmanager
    def rival(self) -> Iterator[Callable[[str], object]]:
        with self.connect(self.name) as db, db.cursor() as cursor:
            db.begin()
            # The victim is the transaction that has written less.
            cursor.execute("INSERT INTO entry VALUES " + ", ".join(["('rival', 0)"] * 100))
            yield cursor.execute
            db.rollback()

    def is_waiting(self, sql: str) -> bool:
        return (sql,) in self.run("SELECT info FROM information_schema.processlist")

    def let_node_end_connections(self) -> None:
        right = "CONNECTION ADMIN" if self.is_mariadb else "CONNECTION_ADMIN"
        self.run(f"GRANT {right} ON *.* TO '{self.name}_node'@'%'")

    def prepared(self) -> list[str]:
        ids = [row[-1] for row in self.run("XA RECOVER")]
        return [id.decode(errors="replace") if isinstance(id, bytes) else id for id in ids]

    def connect(self, database: str | None) -> Any:
        server = self.server
        return pymysql.connect(
            host=server.hostname,
            port=server.port or 3306,
            user=server.username,
            password=server.password or "",
            database=database,
            autocommit=True,
            # TLS is costly to set up, and MySQL needs it only for a password.
            ssl_disabled=not server.password,
        )
