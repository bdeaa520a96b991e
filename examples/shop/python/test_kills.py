"""Starts the shop as a user does, and kills each of its processes while customers order."""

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

    def order(self, number, card="alice", count=1):
        """Sends an order until its outcome is known."""
        order = {"id": f"o{number}", "item": "book", "count": count, "card": card}

        def is_known():
            try:
                status = self.http.post(f"{self.said['shop']}/orders", json=order).status_code
            except httpx.TransportError:
                return False
            if status in (201, 409):
                assert self.answers.setdefault(order["id"], status) == status
            return status in (201, 409)

        until(is_known)
        return self.answers[order["id"]]

    def placed(self):
        return sorted(name for name, status in list(self.answers.items()) if status == 201)

    def sell_more(self):
        before = len(self.placed())
        until(lambda: len(self.placed()) >= before + 4)

    def waits_for_lock(self, role):
        waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database()"
        return self.read(role, f"{waiting} AND wait_event = 'relation'")


@pytest.fixture
def shop():
    server = os.environ.get("HANDFAST_TEST_POSTGRES", "").partition(",")[0]
    server = os.environ.get("SHOP_POSTGRES", server)
    env = {**os.environ, "SHOP_POSTGRES": server, "SHOP_PORT": "0", "SHOP_JOB_SECONDS": "0.2"}
    start = Path(__file__).with_name("start")
    with subprocess.Popen([start], env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            shop = Shop(process, server)
            yield shop
            for reader in shop.readers.values():
                reader.close()
        finally:
            process.terminate()
            process.wait()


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
            # A locked table holds the work at a known point, so each kill interrupts some.
            for victim, role, table in [
                ("app", "payments", "card"),
                ("payments", "payments", "receipt"),
                ("job", "orders", "revenue"),
                ("node", "payments", "card"),
            ]:
                with shop.connect(role) as db:
                    db.execute(f"LOCK {table} IN EXCLUSIVE MODE")
                    until(lambda role=role: shop.waits_for_lock(role))
                    shop.kill(victim)
                shop.sell_more()
        finally:
            closing.set()
    for each in customers:
        each.result()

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
    # The order of the killed application was charged, so the books depend on the undo.
    assert shop.read("payments", "SELECT gid FROM handfast_barrier WHERE ended = 'undone'")
