"""The retry helper: one business key commits at most once."""

import hashlib
import json

import httpx
import pytest
from harness import PATIENCE
from harness.program import LANGUAGES, Program

OPENING = ("POST", "/v1/transactions")


@pytest.fixture
def block(name, ledger):
    """Makes the fields of a `session` that writes an entry, and whose first runs conflict."""

    def block(conflicts=0, *, at_prepare=True, attempts=5):
        sql = [f"INSERT INTO entry VALUES ('{name}', 1)"]
        sql.append(ledger.conflict(name, conflicts, at_prepare=at_prepare))
        join = {"resource": "ledger", "database": ledger.url, "sql": sql}
        return {"gid": name, "deadline_ms": 600_000, "joins": [join], "attempts": attempts}

    return block


@pytest.fixture
def tries(node, name):
    """The outcome of each try that the node knows."""

    def tries():
        gids = [name, *(f"{name}:try{n}" for n in range(2, 8))]
        shown = [node.http.get(f"/v1/transactions/{gid}") for gid in gids]
        return [one.json()["outcome"] for one in shown if one.is_success]

    return tries


@pytest.fixture
def every_language(node):
    programs = [Program(language, node.url) for language in [*LANGUAGES] * 2]
    yield programs
    for program in programs:
        program.kill()


@pytest.fixture
def end_try(node):
    """Makes a try that another caller has ended."""

    def end_try(gid, how="abort"):
        opening = {"gid": gid, "open": True, "owner": "another"}
        node.http.post("/v1/transactions", json=opening).raise_for_status()
        node.http.post(f"/v1/transactions/{gid}:{how}").raise_for_status()

    return end_try


@pytest.fixture
def charging(block, service, name):
    """Makes a block with a step, whose first try conflicts and whose first undo fails so."""

    def charging(failure):
        failures = [failure]

        def rule(call):
            return failures.pop() if call.method == "DELETE" and failures else service.forward(call)

        service.rule = rule
        step = {"name": "pay", "resource": "service", "kind": "step"}
        step |= {"do": f"PUT /charges/{name}", "undo": f"DELETE /charges/{name}"}
        return block(1) | {"branches": [step]}

    return charging


def shortened(key, digits=24):
    return f"{key[:33]}-{hashlib.sha256(key.encode()).hexdigest()[:digits]}"


def told(ended):
    return (ended.get("outcome", ended), ended.get("runs"))


@pytest.mark.parametrize("at_prepare", [False, True])
def test_a_conflict_runs_the_block_again(program, block, tries, ledger, name, at_prepare):
    fields = block(2, at_prepare=at_prepare)
    assert told(program.run("session", **fields)) == ("committed", 3)
    assert told(program.run("session", **fields)) == ("committed", 0)
    assert (tries(), ledger.entries(name)) == (["aborted", "aborted", "committed"], [1])


def test_waiting_for_a_key_follows_its_tries(program, block, ledger, name):
    assert told(program.run("session", **block(2))) == ("committed", 3)
    ended = program.run("wait", gid=name, wait_ms=PATIENCE * 1000)
    assert (ended.get("outcome"), ledger.entries(name)) == ("committed", [1]), ended


def test_a_later_caller_continues_after_the_last_attempt(program, block, tries, ledger, name):
    fields = block(2, attempts=2)
    ended = program.run("session", **fields)
    assert (*told(ended), ended.get("retryable")) == ("aborted", 2, True)
    assert told(program.run("session", **fields)) == ("committed", 1)
    assert (tries(), ledger.entries(name)) == (["aborted", "aborted", "committed"], [1])


def test_an_error_of_the_application_is_not_retried(program, block, tries):
    assert told(program.run("session", **block(), fail=True)) == ("aborted", 1)
    assert tries() == ["aborted"]


def test_an_unknown_outcome_opens_no_further_try(program, start, block, tries, ledger, name):
    fields = block()
    program.run_to("worked", "session", **fields)
    assert told(start().run("session", **fields, timeout_ms=300)) == ("unknown", 0)
    assert told(program.go()) == ("committed", 1)
    assert (tries(), ledger.entries(name)) == (["committed"], [1])


def test_a_long_key_is_shortened_alike_in_every_language(program, node, block, name):
    gid = name.ljust(64, "x")
    assert told(program.run("session", **block(1) | {"gid": gid})) == ("committed", 2)
    assert node.ended(f"{shortened(gid)}:try2")["outcome"] == "committed"


def test_a_try_begins_after_the_undos_of_the_one_before(program, service, charging, name):
    fields = charging(httpx.Response(503, headers={"Retry-After": "1"}))
    assert told(program.run("session", **fields, timeout_ms=50_000)) == ("committed", 2)
    methods = [call.method for call in service.requests if call.path == f"/charges/{name}"]
    assert methods == ["PUT", "DELETE", "DELETE", "PUT"]


def test_a_stuck_undo_is_an_error_until_it_is_repaired(program, node, service, charging, name):
    fields = charging(httpx.Response(400))
    assert program.run("session", **fields).get("error") == "undo_stuck"
    assert service.of(f"{name}:try2") == []
    node.http.post(f"/v1/transactions/{name}:retry", json={}).raise_for_status()
    node.ended(name)
    assert told(program.run("session", **fields)) == ("committed", 1)


def test_a_commit_counts_when_earlier_tries_are_forgotten(program, block, end_try, ledger, name):
    end_try(f"{name}:try3", "commit")
    assert told(program.run("session", **block(attempts=1))) == ("committed", 0)
    assert ledger.entries(name) == []


def test_a_key_outlasts_many_aborts_at_a_small_cost(start, network, block, end_try, name):
    for gid in [name, *(f"{name}:try{n}" for n in range(2, 41))]:
        end_try(gid)
    ended = start(network.url).run("session", **block())
    assert (*told(ended), ended["gid"]) == ("committed", 1, f"{name}:try41")
    opened = [one for one in network.requests if (one.method, one.path) == OPENING]
    assert len({json.loads(one.body)["gid"] for one in opened}) == 9


def test_a_long_key_makes_room_for_more_digits(program, block, end_try, name):
    key = name.ljust(64, "x")
    end_try(f"{shortened(key)}:try99")
    ended = program.run("session", **block() | {"gid": key})
    assert (*told(ended), ended["gid"]) == ("committed", 1, f"{shortened(key, 23)}:try100")


def test_the_end_of_the_tries_is_an_error_of_its_own(program, block, end_try, name):
    end_try(f"{name}:try9999")
    assert program.run("session", **block()).get("error") == "tries_used_up"


def test_callers_in_all_languages_commit_one_key_once(every_language, block, tries, ledger, name):
    fields = block(4) | {"timeout_ms": 50_000}
    for program in every_language:
        # Each has started once it answers.
        program.run("wait", gid=name, wait_ms=1)
    for program in every_language:
        program.send("session", **fields)
    ended = [told(program.read()) for program in every_language]
    assert [outcome for outcome, _ in ended] == ["committed"] * len(ended)
    assert sum(runs for _, runs in ended) == 5
    assert (tries(), ledger.entries(name)) == (["aborted"] * 4 + ["committed"], [1])
