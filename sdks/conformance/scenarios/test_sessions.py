import threading
import time
from dataclasses import replace

import pytest
from harness import PATIENCE, TOKEN

LONG_MS, SHORT_MS = 50_000, 4_000


@pytest.fixture
def transfer(name, ledger, shop, service):
    """The fields of a command that moves 10, and then sends a message."""
    joins = []
    for database, amount in [(ledger, -10), (shop, 10)]:
        database.account(name)
        sql = [f"UPDATE account SET balance = balance + {amount} WHERE name = '{name}'"]
        joins.append({"resource": database.resource, "database": database.url, "sql": sql})
    message = {"type": "Moved"}
    tell = {"name": "tell", "resource": "service", "kind": "deliver", "message": message}
    return {"gid": name, "deadline_ms": LONG_MS, "joins": joins, "branches": [tell]}


@pytest.fixture
def happened(name, node, ledger, shop, service):
    """Whether all of the transfer happened. Fails unless it is all or nothing."""

    def happened():
        state = node.ended(name)["state"]
        found = (state, ledger.balance(name), shop.balance(name), bool(service.of(name)))
        assert found in [("committed", 90, 110, True), ("aborted", 100, 100, False)]
        return state == "committed"

    return happened


def told(ended):
    return (ended.get("outcome", ended), ended.get("ran"))


def warmed(program, transfer):
    """Lets a new program load its code and connect, which may outlast a short deadline."""
    other = transfer | {"gid": f"{transfer['gid']}-warm"}
    assert told(program.run("session", **other, fail=True)) == ("aborted", True)
    return program


def test_a_second_run_is_told_how_the_first_ended(program, transfer, happened):
    assert told(program.run("session", **transfer)) == ("committed", True)
    assert told(program.run("session", **transfer)) == ("committed", False)
    assert happened()


def test_an_error_in_the_block_aborts_for_good(program, transfer, happened):
    assert told(program.run("session", **transfer, fail=True)) == ("aborted", True)
    assert told(program.run("session", **transfer)) == ("aborted", False)
    assert not happened()


def test_a_swallowed_error_is_no_yes(program, transfer, happened):
    transfer["joins"][0]["sql"].append("SELECT 1 / 0")
    assert told(program.run("session", **transfer, swallow=True)) == ("aborted", True)
    assert not happened()


def test_a_run_beside_the_first_does_no_work(program, start, transfer, happened):
    program.run_to("worked", "session", **transfer)
    assert told(start().run("session", **transfer, timeout_ms=1000)) == ("unknown", False)
    assert told(program.go()) == ("committed", True)
    assert happened()


def test_lost_answers_change_nothing(start, network, transfer, happened):
    network.lose_first_answers()
    assert told(start(network.url).run("session", **transfer)) == ("committed", True)
    assert happened()


@pytest.mark.part("token_file")
def test_a_token_that_is_replaced_in_its_file_is_sent(start, network, transfer, tmp_path):
    valid = {"authorization": f"Bearer {TOKEN}"}
    network.rule = lambda one: network.forward(replace(one, headers=one.headers | valid))
    file, program = tmp_path / "token", start(network.url)
    file.write_text("first\n")
    ended = program.run("session", **transfer, token_file=str(file), stops=["opened", "worked"])
    # The file is empty while it is being replaced.
    for text in ["new\n", ""]:
        file.write_text(text)
        # An SDK may keep a token for a second.
        time.sleep(1.1)
        ended = program.go()
    assert told(ended) == ("committed", True)
    sent = [one.headers["authorization"] for one in network.requests if one.method == "POST"]
    assert (sent[0], sent[-2:]) == ("Bearer first", ["Bearer new"] * 2)


def test_a_commit_without_an_answer_is_unknown(start, network, transfer, happened):
    program = warmed(start(network.url), transfer)
    program.run_to("worked", "session", **transfer, timeout_ms=2000)
    network.rule = lambda request: network.forward(request) and None
    assert told(program.go()) == ("unknown", True)
    assert happened()


def test_the_node_may_restart_during_the_block(program, node, transfer, happened):
    program.run_to("worked", "session", **transfer, timeout_ms=LONG_MS)
    node.kill()
    node.start()
    assert told(program.go()) == ("committed", True)
    assert happened()


def test_a_program_killed_after_its_prepares_leaves_nothing(start, network, transfer, happened):
    prepared = threading.Event()
    network.rule = lambda one: prepared.set() if ":commit" in one.path else network.forward(one)
    program = warmed(start(network.url), transfer)
    program.send("session", **transfer | {"deadline_ms": SHORT_MS})
    assert prepared.wait(PATIENCE)
    program.kill()
    assert not happened()


@pytest.mark.parametrize("stop", ["joined:shop", "worked"])
def test_a_program_that_wakes_after_the_deadline_cannot_commit(start, transfer, happened, stop):
    program = warmed(start(), transfer)
    program.run_to(stop, "session", **transfer | {"deadline_ms": SHORT_MS})
    program.pause()
    assert not happened()
    program.resume()
    assert told(program.go()) == ("aborted", True)
    assert not happened()
