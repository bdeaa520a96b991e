"""Starts the shop as a user does, and kills each of its processes while customers order.

`SHOP_START` names the script of another shop with the same routes and tables.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import psycopg
import pytest


def until(condition):
    end, pause = time.monotonic() + 90, 0.02
    while not condition():
        assert time.monotonic() < end, "the shop makes no progress"
        time.sleep(pause)
        pause = min(pause * 1.5, 0.25)


class Shop:
    def __init__(self, process, server):
        self.server, self.said, self.answers = server, {}, {}
        self.readers = {}
        self.http = httpx.Client(trust_env=False, timeout=60)
        threading.Thread(target=self.listen, args=[process.stdout], daemon=True).start()
        until(lambda: "shop" in self.said or process.poll() is not None)

    def listen(self, lines):
        for line in lines:
            name, _, value = line.strip().partition(": ")
            self.said[name] = value

    def connect(self, role, **options):
        name, _, address = self.said[f"database {role}"].partition(" at ")
        server = self.server or f"postgres://postgres@{address}"
        return psycopg.connect(server, dbname=name, **options)

    def read(self, role, sql):
        if role not in self.readers:
            self.readers[role] = self.connect(role, autocommit=True)
        return [row[0] for row in self.readers[role].execute(sql)]

    def kill(self, name):
        pid = self.said[f"process {name}"]
        os.kill(int(pid), signal.SIGKILL)
        until(lambda: self.said[f"process {name}"] != pid)

    def deploy(self, versions):
        Path(self.said["versions"]).write_text(versions)
        self.kill("app")

    def post(self, path, number, ends, card="alice", count=1):
        """Sends a request until it gets one of these statuses."""
        order = {"id": f"o{number}", "item": "book", "count": count, "card": card}
        statuses = []

        def has_ended():
            with contextlib.suppress(httpx.TransportError):
                statuses.append(self.http.post(self.said["shop"] + path, json=order).status_code)
            return statuses and statuses[-1] in ends

        until(has_ended)
        if statuses[-1] != 202:
            assert self.answers.setdefault(order["id"], statuses[-1]) == statuses[-1]
        return statuses[-1]

    def order(self, number, card="alice", count=1):
        return self.post("/orders", number, (201, 409), card, count)

    def reserve(self, number, card="alice", count=1):
        """Returns once the node has the run."""
        while self.post("/reservations", number, (202, 409), card, count) == 202:
            if self.run(number).get("saga"):
                break

    def confirm(self, number):
        return self.post(f"/reservations/o{number}/confirm", number, (201, 409))

    def run(self, number):
        return self.http.get(f"{self.said['node']}/v1/transactions/order-o{number}").json()

    def placed(self):
        return sorted(name for name, status in list(self.answers.items()) if status == 201)

    def sell_more(self):
        before = len(self.placed())
        until(lambda: len(self.placed()) >= before + 4)

    def waits_for_lock(self, role):
        waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database()"
        return self.read(role, f"{waiting} AND wait_event = 'relation'")

    def kill_at(self, victim, role, table, begin=lambda: None):
        """A locked table holds the work at a known point, so that the kill interrupts some."""
        with self.connect(role) as db:
            db.execute(f"LOCK {table} IN EXCLUSIVE MODE")
            begin()
            until(lambda: self.waits_for_lock(role))
            self.kill(victim)


@pytest.fixture(scope="module")
def log_file(tmp_path_factory):
    return tmp_path_factory.mktemp("shop") / "log"


@pytest.fixture(scope="module")
def shop(log_file):
    server = os.environ.get("HANDFAST_TEST_POSTGRES", "").partition(",")[0]
    server = os.environ.get("SHOP_POSTGRES", server)
    env = {**os.environ, "SHOP_POSTGRES": server, "SHOP_PORT": "0", "SHOP_JOB_SECONDS": "1"}
    start = os.environ.get("SHOP_START") or Path(__file__).with_name("start")
    with (
        log_file.open("w") as log,
        subprocess.Popen(
            [start], env=env, stdout=subprocess.PIPE, stderr=log, text=True
        ) as process,
    ):
        try:
            shop = Shop(process, server)
            yield shop
            for reader in shop.readers.values():
                reader.close()
        finally:
            process.terminate()
            process.wait()
            print(log_file.read_text())


def test_the_books_balance_through_kills(shop):
    assert [shop.order("a"), shop.order("a")] == [201, 201]
    assert [shop.order("b", "bob", 2), shop.order("c", count=1001)] == [409, 409]
    numbers, closing = itertools.count(), threading.Event()

    def customer():
        while not closing.is_set():
            shop.order(next(numbers))

    with ThreadPoolExecutor(2) as threads:
        customers = [threads.submit(customer) for _ in range(2)]
        try:
            for victim, role, table in [
                ("app", "payments", "card"),
                ("payments", "payments", "receipt"),
                ("job", "orders", "revenue"),
                ("node", "payments", "card"),
            ]:
                shop.kill_at(victim, role, table)
                shop.sell_more()
        finally:
            closing.set()
    for each in customers:
        each.result()
    check_books(shop)
    # The order of the killed application was charged, so the books depend on the undo.
    assert shop.read("payments", "SELECT gid FROM handfast_barrier WHERE ended = 'undone'")


def test_the_books_balance_through_a_deployment_with_open_reservations(shop, log_file):
    shop.kill_at("app", "stock", "item", lambda: shop.reserve("r1"))
    shop.reserve("r2", "bob", 2)
    until(lambda: shop.run("r1").get("waiting") and shop.run("r2").get("waiting"))

    shop.deploy("2")
    until(lambda: "lacks `reservation@1` (hold, record)" in log_file.read_text())

    Path(shop.said["versions"]).write_text("2,1")
    shop.kill_at("node", "payments", "card", lambda: shop.reserve("r3"))
    shop.reserve("r1")
    shop.kill_at("app", "orders", "orders", lambda: shop.confirm("r1"))
    assert [shop.confirm(number) for number in ("r1", "r2", "r3")] == [201, 409, 201]
    assert [shop.run(number)["saga"][-1] for number in ("r1", "r2", "r3")] == ["1", "1", "2"]
    check_books(shop)

    until(
        lambda: [shop.run(number)["state"] for number in ("r1", "r2")] == ["committed", "aborted"]
    )
    shop.deploy("2")
    shop.reserve("r4")
    assert shop.confirm("r4") == 201
    other = {"id": "or4", "item": "book", "count": 2, "card": "alice"}
    assert shop.http.post(shop.said["shop"] + "/orders", json=other).status_code == 422
    check_books(shop)


def check_books(shop):
    placed = shop.placed()
    paid = 12 * len(placed)
    prepared = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"
    expected = [placed, placed, [1000 - len(placed)], [10_020 - paid], [paid], [], []]

    def books():
        return [
            sorted(shop.read("orders", "SELECT id FROM orders")),
            sorted(shop.read("payments", "SELECT order_id FROM receipt")),
            shop.read("stock", "SELECT count FROM item"),
            shop.read("payments", "SELECT sum(credit) FROM card"),
            shop.read("orders", "SELECT total FROM revenue"),
            shop.read("orders", prepared),
            shop.read("stock", prepared),
        ]

    try:
        until(lambda: books() == expected)
    finally:
        assert books() == expected
