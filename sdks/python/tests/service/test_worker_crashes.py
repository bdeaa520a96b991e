"""Workers as processes, beside nodes that are killed or skip time."""

import contextlib
import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import flask
import pytest
from beds import Sqlite, install
from recorder import eventually, start_run
from test_sagas import examples

from handfast import Forbidden, Handfast, Refused, Saga
from handfast.flask import Steps
from handfast.testing import Node, Process

PATIENCE = 60
PROVIDER = """
def charge(card, amount, idempotency_key):
    return f"{card} {amount!r}"
"""
SLOW_WORKER = """
from handfast import Handfast, Saga, current_cancellation

saga = Saga("slow", version=1)

@saga.external
def slow():
    print("began", flush=True)
    current_cancellation().sleep(600)

Handfast().worker(saga).run()
"""
FORKING_WORKER = """
import multiprocessing, time
from handfast import Handfast, Saga

saga, forking = Saga("fork", version=1), multiprocessing.get_context("fork")

# It makes no system call that a signal could interrupt.
def compute(began):
    began.set()
    end = time.monotonic() + 30
    while time.monotonic() < end:
        pass

@saga.external
def convert(input):
    began = forking.Event()
    child = forking.Process(target=compute, args=[began])
    child.start()
    if input["when"] == "once it runs":
        began.wait()
    child.terminate()
    child.join()
    return child.exitcode

Handfast().worker(saga).run()
"""


@contextlib.contextmanager
def running(node, directory, source):
    (directory / "program.py").write_text(source)
    env = {**os.environ, "HANDFAST_SERVER": node.url}
    process = Process([sys.executable, directory / "program.py"], directory / "log", env=env)
    try:
        yield process
    finally:
        process.kill()


def test_the_manual_s_programs(handfast_node, tmp_path):
    (tmp_path / "provider.py").write_text(PROVIDER)
    with running(handfast_node, tmp_path, "".join(examples("python.md", "Workers"))) as process:
        assert (process.wait(120), process.output()) == (0, "visa Decimal('19.90')\n3\n")


@pytest.mark.parametrize("when", ["at once", "once it runs"])
def test_a_function_can_terminate_a_process_that_it_has_forked(hf, handfast_node, tmp_path, when):
    saga = Saga("fork", version=1)
    convert = saga.external(lambda input: None, name="convert")
    hf.apply_saga(saga.definition(), literal_strings=False)
    with running(handfast_node, tmp_path, FORKING_WORKER):
        assert hf.run_saga(saga, {"when": when}).output(convert) == -signal.SIGTERM


def test_a_step_and_its_caller_outlive_the_node(hf, handfast_node, caplog):
    saga, attempts, may_end = Saga("order", version=1), [], threading.Event()
    slow = saga.external(lambda: attempts.append(1) or may_end.wait(PATIENCE), name="slow")
    with ThreadPoolExecutor() as threads, hf.worker(saga):
        # This caller's request fails at once, and is not repeated.
        caller = threads.submit(Handfast(handfast_node.url, timeout=0).run_saga, saga)
        eventually(lambda: attempts)
        handfast_node.kill()
        eventually(lambda: "waits for the node" in caplog.text)
        handfast_node.start()
        may_end.set()
        assert (caller.result(PATIENCE).output(slow), attempts) == (True, [1])


def test_a_killed_worker_loses_nothing_and_a_second_signal_cancels(tmp_path):
    settings = {"resources.workers.lease_ms": 2000}
    with Node({"workers": "worker:"}, settings) as node, Handfast(node.url) as hf:
        saga = Saga("slow", version=1)
        slow = saga.external(lambda call: call.attempt, name="slow")
        hf.apply_saga(saga.definition(), literal_strings=False)
        run = hf.start_saga(saga)
        with running(node, tmp_path, SLOW_WORKER) as process:
            process.wait_until(lambda: "began" in process.output())
        with running(node, tmp_path, SLOW_WORKER) as process:
            process.wait_until(lambda: "began" in process.output())
            process.send_signal(signal.SIGTERM)
            process.send_signal(signal.SIGINT)
            assert process.wait(PATIENCE) == 0
        with hf.worker(saga):
            assert run.output(slow) >= 3


def test_the_role_write_works_and_cancels_but_read_does_not(tmp_path):
    settings, saga = {}, Saga("order", version=1)
    saga.external(lambda: None, name="first", compensation="easy")
    saga.wait("paid", signal="paid")
    for role in ("operate", "write", "read"):
        (tmp_path / role).touch(0o600)
        (tmp_path / role).write_text(role * 4)
        settings |= {f"auth.tokens.{role}.role": role}
        settings |= {f"auth.tokens.{role}.token_file": tmp_path / role}
    with Node({}, settings) as node, Handfast(node.url, token="write" * 4) as hf:
        with Handfast(node.url, token="operate" * 4) as operator:
            operator.apply_saga(saga.definition(), literal_strings=False)
        with Handfast(node.url, token="read" * 4) as reader, pytest.raises(Forbidden):
            reader.worker(saga).run()
        with hf.worker(saga):
            run = hf.start_saga(saga)
            eventually(lambda: hf.get(run.gid).get("waiting"))
            run.cancel()
        assert hf.get(run.gid)["outcome"] == "aborted"


def test_the_fixture_serves_a_route_and_its_successor_and_skips_time(handfast_sagas, tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    old, new = Saga("order", version=1, resource="shop"), Saga("order", version=2)

    @old.external
    def charge(): ...

    @charge.undo
    def refund(): ...

    new.external(charge, retry={"first": "1m", "cap": "1m"})
    for saga in (old, new):
        saga.wait("paid", signal="paid", within="3d")
    steps = Steps(database.connect, secret=False)
    with pytest.raises(ValueError, match=r"pass it to `hf\.worker`"):
        steps.mount(flask.Flask(__name__), new)
    steps.mount(flask.Flask(__name__), old)
    test = handfast_sagas(steps, new)
    test.settle(test.hf.start_saga(old, gid="old").gid)
    test.fail(charge, OSError(), times=3)
    test.settle(test.hf.start_saga(new, gid="new").gid)
    # Each has open runs, which the other's start-up must not miss.
    assert steps.register(test.hf) == []
    with test.hf.worker(new):
        pass
    assert test.calls == ["charge"] * 5
    test.advance("3d")
    assert [test.settle(gid)["reason"]["code"] for gid in ("old", "new")] == ["wait_timeout"] * 2
    test.fail(charge, Refused("declined"))
    assert test.settle(start_run(test.hf, new))["reason"]["body"] == "declined"
    assert test.calls[5:] == ["refund", "refund", "charge", "refund"]
