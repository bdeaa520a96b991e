"""Measures transfers in blocks with sessions, against the same library without Handfast.

Two databases are compared with two-phase commit by hand: prepare both, sync a decision, commit
both. One database is compared with a local transaction. PostgreSQL is used through psycopg, and
MariaDB or MySQL through a connection of SQLAlchemy with PyMySQL.
It starts nodes (`HANDFAST_BINARY`), and makes and drops databases on the servers.
"""

import argparse
import contextlib
import functools
import multiprocessing
import os
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psycopg
import sqlalchemy as sa

from handfast import Handfast
from handfast.testing import Node

RESOURCES = ("source", "target")
AMOUNTS = (-1, 1)
UPDATE = "UPDATE account SET balance = balance + %s WHERE id = %s"
WARM_UP_SECONDS = 1.0
# The node records what databases have decided a little later, which must not slow the other way.
REST_SECONDS = 0.3
# The number of databases, and `may_decide`.
CASES = {"the node decides": (2, False), "may_decide": (2, True), "one database": (1, True)}


def is_postgres(url: str) -> bool:
    return url.startswith("postgres")


def connect(url: str) -> Any:
    if is_postgres(url):
        return psycopg.connect(url)
    url = urlsplit(url)._replace(scheme="mysql+pymysql").geturl()
    options = {} if urlsplit(url).password else {"ssl_disabled": True}
    return sa.create_engine(url, poolclass=sa.NullPool, connect_args=options).connect()


def update(db: Any, amount: int, account: int) -> None:
    execute = db.exec_driver_sql if isinstance(db, sa.Connection) else db.execute
    execute(UPDATE, (amount, account))


def through_sdk(hf: Handfast, connections: list[Any], account: int) -> None:
    with hf.transaction(sessions=RESOURCES[: len(connections)]) as tx:
        for resource, db, amount in zip(RESOURCES, connections, AMOUNTS, strict=False):
            update(tx.join(resource, db), amount, account)


def locally(db: Any, account: int) -> None:
    update(db, AMOUNTS[0], account)
    db.commit()


def by_hand(decisions: int, connections: list[Any], account: int) -> None:
    gid, ends = uuid.uuid4().hex, []
    for db, amount in zip(connections, AMOUNTS, strict=True):
        if isinstance(db, sa.Connection):
            branch = db.begin_twophase(f"{gid}{amount}")
            ends.append((branch.prepare, branch.commit))
        else:
            db.tpc_begin(f"{gid}{amount}")
            ends.append((db.tpc_prepare, db.tpc_commit))
        update(db, amount, account)
    for prepare, _ in ends:
        prepare()
    os.write(decisions, f"{gid}\n".encode())
    os.fsync(decisions)
    for _, commit in ends:
        commit()


def call(
    urls: list[str], node_url: str, log: Path, account: int, start: Any, lengths: list[float]
) -> list[tuple[int, float]]:
    """One caller, on its own account. Returns the transfers of each turn, and their rate.

    The ways take turns, so that a change of the machine's speed meets both.
    """
    with contextlib.ExitStack() as stack:
        # Each way has its own connections, so that the SDK cannot slow the other.
        plain, joined = ([stack.enter_context(connect(url)) for url in urls] for _ in range(2))
        hf = stack.enter_context(Handfast(node_url))
        decisions = stack.enter_context(log.open("ab")).fileno()
        ways: list[Callable[[], None]] = [
            functools.partial(locally, plain[0], account)
            if len(urls) == 1
            else functools.partial(by_hand, decisions, plain, account),
            functools.partial(through_sdk, hf, joined, account),
        ]
        turns = []
        for seconds in lengths:
            for transfer in ways:
                start.wait(120)
                turns.append(repeat(transfer, seconds))
            time.sleep(REST_SECONDS)
        return turns


def repeat(transfer: Callable[[], None], seconds: float) -> tuple[int, float]:
    count, began = 0, time.monotonic()
    while time.monotonic() < began + seconds:
        transfer()
        count += 1
    return count, count / (time.monotonic() - began)


def measure(
    urls: list[str], node_url: str, log: Path, callers: int, lengths: list[float]
) -> tuple[float, float]:
    """The median transfers per second, without the SDK and with it.

    Each caller is a process, so that no interpreter lock limits them.
    """
    rows = ", ".join(f"({account}, 0)" for account in range(callers))
    for url in urls:
        run(url, "TRUNCATE account")
        run(url, f"INSERT INTO account VALUES {rows}")
    with multiprocessing.Manager() as manager, ProcessPoolExecutor(callers) as pool:
        start, lengths = manager.Barrier(callers), [WARM_UP_SECONDS, *lengths]
        jobs = [pool.submit(call, urls, node_url, log, n, start, lengths) for n in range(callers)]
        results = [job.result() for job in jobs]
    for url, amount in zip(urls, AMOUNTS, strict=False):
        # This fails at a row that a prepared branch still holds.
        balances = run(url, "SELECT balance FROM account ORDER BY id FOR UPDATE NOWAIT")
        if balances != [(amount * sum(count for count, _ in turns),) for turns in results]:
            raise SystemExit("the databases do not show exactly the transfers that were counted")
    _, _, *rates = (sum(rate for _, rate in turn) for turn in zip(*results, strict=True))
    return statistics.median(rates[::2]), statistics.median(rates[1::2])


def run(url: str, sql: str) -> list[Any]:
    with connect(url) as db:
        if isinstance(db, sa.Connection):
            result = db.execution_options(isolation_level="AUTOCOMMIT").exec_driver_sql(sql)
            return [tuple(row) for row in result] if result.returns_rows else []
        db.autocommit = True
        cursor = db.execute(sql)
        return cursor.fetchall() if cursor.description is not None else []


@contextlib.contextmanager
def new_database(server: str) -> Iterator[str]:
    name = f"bench_{uuid.uuid4().hex[:12]}"
    run(server, f"CREATE DATABASE {name}")
    try:
        url = urlsplit(server)._replace(path=f"/{name}").geturl()
        run(url, "CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL)")
        yield url
    finally:
        run(server, f"DROP DATABASE {name}" + " WITH (FORCE)" * is_postgres(server))


@contextlib.contextmanager
def new_node(urls: list[str], may_decide: bool) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "handfast.toml")
        setting = "may_decide = true\n" if may_decide else "session_leases = true\n"
        resources = zip(RESOURCES, urls, strict=False)
        config.write_text("".join(f'[resources.{r}]\nurl = "{u}"\n{setting}' for r, u in resources))
        with Node(config=config) as node:
            yield node


def compare(servers: list[str], case: str, all_callers: list[int], lengths: list[float]) -> None:
    count, may_decide = CASES[case]
    with contextlib.ExitStack() as stack:
        urls = [stack.enter_context(new_database(one)) for one in (servers * 2)[:count]]
        node = stack.enter_context(new_node(urls, may_decide))
        # On the same disk as the node's log.
        log, kind = node.directory / "decisions", urlsplit(urls[0]).scheme
        for callers in all_callers:
            plain, sdk = measure(urls, node.url, log, callers, lengths)
            rates = f"{plain:9.0f}  {sdk:5.0f}  {sdk / plain:5.2f}"
            print(f"{kind:10}  {case:16}  {callers:7}  {rates}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    about = "a superuser's postgres:// or mysql:// address, or two of one kind with a comma"
    parser.add_argument("servers", nargs="+", metavar="URLS", help=about)
    parser.add_argument("--seconds", type=float, default=2, help="for each measurement")
    parser.add_argument("--rounds", type=int, default=5, help="how often the ways take turns")
    parser.add_argument("--callers", type=int, nargs="+", default=[1, 32])
    options = parser.parse_args()
    print("database    case              callers  without/s  SDK/s  ratio")
    for servers in options.servers:
        for case in CASES:
            compare(servers.split(","), case, options.callers, [options.seconds] * options.rounds)


if __name__ == "__main__":
    main()
