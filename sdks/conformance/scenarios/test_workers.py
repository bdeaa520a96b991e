"""Workers. The languages share their nodes, and one fault meets runs at all stops at once."""

import itertools
import os
import time

import pytest
from harness import PATIENCE, eventually
from harness.application import HOUR_MS, ORDER, PAID, external, step
from harness.leases import Leases
from harness.program import Program
from harness.provider import CHARGE
from harness.topology import LEASE, TOPOLOGIES, Topology
from harness.workers import BRANCHES, INPUT, INPUTS, Crew, Scene, worker_saga

EVERY_CASE = "HANDFAST_TEST_CHOSEN_SET" not in os.environ
# Each function, with an ending that leads through it.
FUNCTIONS = [
    ("commit", CHARGE, "do"),
    ("commit", "book", "do"),
    ("commit", "thanks", "do"),
    ("abort", "book", "undo"),
    ("abort", CHARGE, "undo"),
    ("refuse", CHARGE, "do"),
]
CALL_POINTS = ["do.0", "do.1", "deliver.3", "undo.1", "undo.0"]
POINTS = [f"{side}_{it}" for it in [*CALL_POINTS, "sync:5"] for side in ("before", "after")]


@pytest.fixture(scope="module")
def leases():
    leases = Leases()
    yield leases
    leases.close()


@pytest.fixture(scope="module")
def any_crews(leases):
    crews = [Crew(leases.urls, 0), Crew(leases.urls, 1)]
    yield crews
    for crew in crews:
        crew.kill()


@pytest.fixture
def crews(any_crews):
    """They take turns as the first."""
    any_crews.reverse()
    yield any_crews
    for crew in any_crews:
        crew.kill_if_working()


def on_topologies(*chosen):
    """The chosen set runs a scenario only on these topologies."""
    return pytest.mark.parametrize("kind", TOPOLOGIES if EVERY_CASE else chosen)


@pytest.fixture
def topology(kind, tmp_path, ledger):
    topology = Topology(kind, tmp_path, ledger.new_store_url())
    yield topology
    topology.close()


@pytest.fixture
def scene(topology, leases, ledger, name):
    topology.form()
    scene = Scene(topology, leases, ledger, name)
    yield scene
    scene.provider.close()


def hold_runs_at_every_stop(scene, crew):
    scene.employ(crew, scene.sagas)
    # The languages take turns at the stops, and another begins on each topology.
    turns = itertools.count(TOPOLOGIES.index(scene.topology.kind))

    def next_sagas():
        return scene.sagas if EVERY_CASE else [scene.sagas[next(turns) % len(scene.sagas)]]

    for (ending, *call), place in itertools.product(FUNCTIONS, ["before", "in", "after"]):
        for saga in next_sagas():
            scene.plan(saga, ending, (*call, place))
    # Their undos must wait for a function that still runs.
    aborted = [scene.plan(saga, "abort", (CHARGE, "do", "in")) for saga in scene.sagas[:2]]
    scene.start(scene.runs)
    for run in aborted:
        scene.command(run, "abort", {})


def of_the_next_language(sagas):
    return sagas[1:] + sagas[:1]


@pytest.mark.part("workers")
def test_every_language_makes_the_definition_of_the_contract(language):
    branches = [
        external("card.charge"),
        external("ship", timeout="2h"),
        step("book", needs=["ship"]),
        {"name": "thanks", "function": "after_commit", "needs": ["book"]},
    ]
    # A definition needs no node.
    program = Program(language, "http://127.0.0.1:1")
    try:
        made = program.run("code_definition", sagas=[worker_saga("order", branches)])
    finally:
        program.kill()

    def call(name, **body):
        return {"call": f"RUN /order/1/{name}", "body": {"input": "{{input}}", **body}}

    def function(name, undo, **body):
        fields = {"name": name, "resource": "workers", "kind": "step"}
        return fields | {"do": call(name, **body), "undo": call(name, **body, **undo)}

    timeouts = {"retry": {"call_ms": 2 * HOUR_MS}, "undo_retry": {"call_ms": 2 * HOUR_MS}}
    thanks = {"name": "thanks", "resource": "workers", "kind": "deliver"}
    expected = [
        function("card.charge", {"output": '{{outputs["card.charge"]?}}'}),
        function("ship", {"output": "{{ship?}}"}) | timeouts,
        function("book", {}, outputs={"ship": "{{ship}}"}),
        thanks | {"do": call("thanks", outputs={"book": "{{book}}"})},
    ]
    fields = {"name": "order", "version": 1, "deadline_ms": 24 * HOUR_MS, "input": INPUT}
    fields["edition"] = 2027
    assert made == {"definition": fields | {"branches": expected}}


@pytest.mark.together("workers")
@on_topologies("directory")
def test_another_language_finishes_the_runs_of_a_killed_worker(scene, crews):
    first, second = crews
    hold_runs_at_every_stop(scene, first)
    first.kill()
    scene.employ(second, of_the_next_language(scene.sagas))
    scene.finish(second)


@pytest.mark.together("workers")
@on_topologies("cluster")
def test_a_paused_worker_only_reports_its_late_effects_when_it_wakes(scene, crews):
    first, second = crews
    hold_runs_at_every_stop(scene, first)
    unread = [
        pause_before_a_call(scene, *own) for own in zip(first.programs(), scene.sagas, strict=True)
    ]
    over_at = time.monotonic() + LEASE
    # A paused transaction keeps its row of the barrier, so its run waits for it.
    free = [run for run in scene.runs if not is_in_transaction(scene, run)]
    scene.employ(second, of_the_next_language(scene.sagas))
    scene.await_ends(free)
    eventually(lambda: time.monotonic() > over_at)
    for program in first.programs():
        program.resume()
    scene.finish(first, second)
    begun = [it for it in unread if it.result and it.result["outcome"] != "not_started"]
    assert not begun, "a function has begun after its undo"


def pause_before_a_call(scene, program, saga):
    """Returns the lease of a call that reaches the worker's socket while it is paused."""
    run = scene.plan(saga, "abort")
    gate = scene.leases.hold_call(run.gid)
    scene.start([run])
    assert gate.reached.wait(PATIENCE)
    program.pause()
    gate.opened.set()
    return scene.leases.by_gid[run.gid][0]


def is_in_transaction(scene, run):
    running = [it for it in scene.leases.by_gid[run.gid] if not (it.result or it.is_held)]
    return any(lease.call[1] != CHARGE for lease in running)


@pytest.mark.together("workers")
@on_topologies("directory", "cluster")
@pytest.mark.parametrize("fault", ["killed", "paused"])
def test_functions_outlive_their_node_without_a_second_attempt(scene, topology, crews, fault):
    hold_runs_at_every_stop(scene, crews[0])
    node = topology.owner()
    if fault == "killed":
        node.kill()
        topology.await_take_over(node)
        node.start()
    else:
        node.pause()
        if topology.kind == "directory":
            # The node must not count this time against the leases.
            since = time.monotonic()
            time.sleep(LEASE * 1.2)
            scene.leases.pauses.append((since, time.monotonic()))
        topology.await_take_over(node)
        node.resume()
    topology.await_all_nodes()
    scene.outlast_a_lease()
    scene.finish(crews[0])


@pytest.mark.together("workers")
@on_topologies(*TOPOLOGIES)
def test_runs_end_although_the_node_halts_at_each_of_its_points(scene, topology, crews):
    """New runs lead a node to its point, while the earlier ones are still open."""
    scene.employ(crews[0], scene.sagas)
    faults = iter(faults_at_points(topology.kind))
    work = itertools.cycle(itertools.product(scene.sagas, INPUTS))
    for node in topology.nodes:
        node.kill()
        node.start(*next(faults))
    while armed := [node for node in topology.nodes if node.point]:
        node = eventually(lambda armed=armed: lead_to_a_point(scene, armed, work))
        if node.pauses:
            topology.await_take_over(node)
            node.resume()
            eventually(lambda node=node: topology.has_rejoined(node))
        assert node.process.poll() == (None if node.pauses else -9), node.process.output()
        node.kill()
        node.start(*next(faults, ()))
    scene.start(scene.runs)
    scene.finish(crews[0])


def faults_at_points(kind):
    """Each point, and whether the node is paused there, not killed. The clusters share the work."""
    if EVERY_CASE:
        return itertools.product(POINTS, [False, True])
    pauses = {"directory": [False], "cluster": [False, True], "spread": [True, False]}
    return zip(POINTS, itertools.cycle(pauses[kind]))


def lead_to_a_point(scene, armed, work):
    """Starts one more run, unless one of these nodes has halted."""
    topology = scene.topology
    if halted := next((node for node in armed if node.has_halted()), None):
        return halted
    if owner := next(filter(topology.is_owner, topology.nodes), None):
        if topology.kind == "cluster" and owner not in armed:
            topology.try_asking("POST", "/v1/cluster:handover", {})
        else:
            scene.try_starting(scene.plan(*next(work)), seconds=1)
    return None


@pytest.mark.together("workers")
@on_topologies("spread")
def test_each_run_keeps_its_version_through_a_deployment_and_a_rollback(scene, topology, crews):
    first, second = crews
    names = [saga["name"] for saga in scene.sagas]
    old = [worker_saga(name, [BRANCHES[0], PAID, *BRANCHES[1:]]) for name in names]
    new = [worker_saga(name, [BRANCHES[1], BRANCHES[0], PAID, *BRANCHES[2:]], 2) for name in names]

    def start(crew, sagas, ending, at=None):
        runs = [scene.plan(saga, ending, at) for saga in sagas]
        for program, run in zip(crew.programs(), runs, strict=True):
            fields = {"gid": run.gid, "input": ORDER | INPUTS[ending]}
            said = program.run("code_start", sagas=[run.saga], timeout_ms=PATIENCE * 1000, **fields)
            assert said == {"started": run.gid}
        scene.await_stops(runs)
        return runs

    def pay(runs):
        for run in runs:
            scene.command(run, "signal", {"name": "payment"})

    def lack_workers(version):
        queues = topology.ask("GET", "/v1/workers")["queues"]
        lacking = {one["saga"] for one in queues if one["waiting"] and not one["workers"]}
        return lacking == {f"{name}@{version}" for name in names}

    scene.employ(first, old)
    old_runs = start(first, old, "abort", (CHARGE, "do", "in"))
    scene.employ(second, new)
    new_runs = start(second, new, "commit")

    # The old workers stop too early, but finish their running functions.
    first.begin_stop()
    eventually(lambda: not takers(topology, version=1))
    scene.release()
    first.await_stop()
    pay(old_runs)
    eventually(lambda: lack_workers(version=1))

    # The rollback starts runs of the old version, although a newer one is stored.
    scene.employ(first, old)
    old_runs += (later := start(first, old, "commit"))
    second.stop()
    pay(later + new_runs)
    scene.await_ends(old_runs)
    eventually(lambda: lack_workers(version=2))
    scene.employ(second, old, new)
    scene.finish(first, second)


def takers(topology, version):
    workers = topology.ask("GET", "/v1/workers")["workers"]
    having = [one for one in workers if one["sagas"][0].endswith(f"@{version}")]
    return [one for one in having if not one["stopping"]]
