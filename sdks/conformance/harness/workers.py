"""The workers of all languages at one topology, their runs, and the judge of these."""

import time
from dataclasses import dataclass, field
from typing import Any

from . import PATIENCE, eventually
from .application import HOUR_MS, ORDER, QUICK, external, step
from .databases import Database
from .functions import Json
from .leases import Call, Leases
from .program import LANGUAGES, Program
from .provider import CHARGE, THANKS, Provider, Stop
from .topology import LEASE, Topology

WITH_WORKERS = [language for language, it in LANGUAGES.items() if "workers" in it["covers"]]
# An SDK may have two programs, such as `python` and `python-asyncio`.
SDKS = list(dict.fromkeys(language.partition("-")[0] for language in WITH_WORKERS))
# Each language derives its own schema from `Order`. This is Python's, which takes no other.
INPUT: Json = {
    "type": "object",
    "properties": {
        "note": {"type": "string"},
        "count": {"type": "integer"},
        "price": {
            "type": ["string", "integer"],
            "pattern": r"^-?[0-9]+(\.[0-9]+)?$",
            "examples": ["9.90"],
        },
        "lines": {"type": "array", "items": {"type": "string"}},
    },
    "required": ["count", "lines", "note", "price"],
}
BRANCHES = [
    external(CHARGE, **QUICK),
    step("book", **QUICK),
    {"name": "check", "kind": "wait", "require": "input.count > 0"},
    {"name": "thanks", "function": "after_commit", "needs": ["book"], "retry": {"first_ms": 10}},
]
# The inputs by which a run commits, aborts after both steps, or is refused at the first.
INPUTS = {"commit": {}, "abort": {"count": 0}, "refuse": {"note": "refuse"}}


def worker_saga(name: str, branches: list[Json], version: int = 1) -> Json:
    fields = {"name": name, "version": version, "deadline_ms": 24 * HOUR_MS, "input": INPUT}
    return fields | {"in_workers": True, "branches": branches}


@dataclass
class Run:
    gid: str
    saga: Json = field(repr=False)
    ending: str
    call: Call | None = None
    """The call that is held."""
    stop: Stop | None = None
    has_started: bool = False


class Crew:
    """One program for each SDK. They are kept, because starting one takes longest of all."""

    def __init__(self, urls: str, number: int) -> None:
        self._urls = urls
        choices = [[it for it in WITH_WORKERS if it.startswith(sdk)] for sdk in SDKS]
        self._languages = [some[number % len(some)] for some in choices]
        self._programs: dict[str, Program] = {}
        self._working: list[Program] = []

    def programs(self) -> list[Program]:
        for language in self._languages:
            if language not in self._programs:
                self._programs[language] = Program(language, self._urls)
        return list(self._programs.values())

    def work(self, sagas: list[list[Json]], **fields: object) -> None:
        """Starts a worker in each program, with its list of sagas."""
        self._working = self.programs()
        for program, own in zip(self._working, sagas, strict=True):
            program.send("code_work", sagas=own, timeout_ms=PATIENCE * 1000, **fields)
        self._expect({"working": True})

    def begin_stop(self) -> None:
        for program in self._working:
            program.send("code_stop")

    def await_stop(self) -> None:
        self._expect({"working": False})
        self._working = []

    def stop(self) -> None:
        self.begin_stop()
        self.await_stop()

    def kill(self) -> None:
        for program in self._programs.values():
            program.kill()
        self._programs, self._working = {}, []

    def kill_if_working(self) -> None:
        if self._working:
            self.kill()

    def _expect(self, response: Json) -> None:
        said = dict(zip(self._languages, (one.read() for one in self._working), strict=False))
        assert all(one == response for one in said.values()), said


class Scene:
    """Each language has a saga of its own, so that a run is with a known worker."""

    def __init__(self, topology: Topology, leases: Leases, database: Database, name: str) -> None:
        self.topology, self.leases, self.database = topology, leases, database
        self.provider = Provider()
        self.sagas = [worker_saga(f"{name}-{it}", BRANCHES) for it in SDKS]
        self.runs: list[Run] = []
        self._ends: dict[str, Any] = {}
        self._ended_at: dict[str, float] = {}
        leases.reset(topology)

    def employ(self, crew: Crew, *sagas: list[Json]) -> None:
        """Each list has one saga for each language."""
        own = [list(some) for some in zip(*sagas, strict=True)]
        crew.work(own, database=self.database.url, hook=self.provider.relay.url)

    def plan(self, saga: Json, ending: str, at: tuple[str, str, str] | None = None) -> Run:
        """A run that will be held `at` a step, a verb and a place."""
        run = Run(f"{saga['name']}-{len(self.runs)}", saga, ending)
        if at:
            run.call, run.stop = (run.gid, at[0], at[1]), Stop(at[2])
            if run.stop.place == "after":
                self.leases.hold_result(run.call, run.stop.reached)
            else:
                self.provider.stops[run.call] = run.stop
        self.runs.append(run)
        return run

    def try_starting(self, run: Run, seconds: float = 10) -> bool:
        body = {"gid": run.gid, "version": run.saga["version"], "wait": "none"}
        body["input"] = ORDER | INPUTS[run.ending]
        path = f"/v1/sagas/{run.saga['name']}:run"
        # The repeated start of a run that has aborted is no success.
        run.has_started = run.has_started or bool(
            self.topology.try_asking("POST", path, body, seconds)
            or self.topology.try_asking("GET", f"/v1/transactions/{run.gid}", None, seconds)
        )
        return run.has_started

    def start(self, runs: list[Run]) -> None:
        for run in runs:
            eventually(lambda run=run: self.try_starting(run))
        self.await_stops(runs)

    def await_stops(self, runs: list[Run]) -> None:
        for run in runs:
            assert not run.stop or run.stop.reached.wait(PATIENCE), self.describe(run)

    def show(self, run: Run) -> Any:
        return self.topology.ask("GET", f"/v1/transactions/{run.gid}")

    def command(self, run: Run, verb: str, body: Json) -> None:
        """A run that is decided meanwhile needs none, and may refuse it."""

        def look() -> bool:
            taken = self.topology.try_asking("POST", f"/v1/transactions/{run.gid}:{verb}", body)
            return taken is not None or self.show(run)["outcome"] != "unknown"

        eventually(look)

    def release(self) -> None:
        self.provider.release()
        self.leases.release()

    def outlast_a_lease(self) -> None:
        """Returns when each held function's lease has ended, or is renewed after a lease's time."""
        over_at = time.monotonic() + LEASE * 1.2

        def look(call: Call) -> bool:
            return any(it.has_ended() or it.named_at > over_at for it in self.leases.of(call))

        eventually(lambda: all(look(run.call) for run in self.runs if run.call))

    def await_ends(self, runs: list[Run]) -> None:
        """Notes the end that each run has first shown."""

        def look(run: Run) -> Any:
            shown = self.show(run)
            return shown["state"] in ("committed", "aborted", "mixed") and shown

        for run in runs:
            try:
                ended = eventually(lambda run=run: look(run))
            except AssertionError:
                raise AssertionError(f"it never ended: {self.describe(run)}") from None
            # A late result can mark an aborted run at any time.
            if ended["state"] == "mixed":
                assert any(it.is_late for it in self.leases.by_gid[run.gid]), self.describe(run)
                ended["state"] = "aborted"
            self._ended_at.setdefault(run.gid, time.monotonic())
            first = self._ends.setdefault(run.gid, ended)
            assert (first["state"], outputs_of(first)) == (ended["state"], outputs_of(ended))

    def finish(self, *crews: Crew) -> None:
        """Judges all runs, once their workers have stopped, and so can do nothing more."""
        self.release()
        self.await_ends(self.runs)
        for crew in crews:
            crew.stop()
        self.await_ends([run for run in self.runs if run.ending != "commit"])
        for run in self.runs:
            try:
                self._judge(run, self._ends[run.gid])
            except AssertionError as error:
                raise AssertionError(self.describe(run)) from error

    def describe(self, run: Run) -> str:
        parts = [run, self.show(run), self.provider.accounts[run.gid], *self.leases.by_gid[run.gid]]
        return "\n".join(map(str, parts))

    def _judge(self, run: Run, ended: Any) -> None:
        account, outputs = self.provider.accounts[run.gid], outputs_of(ended)
        entries, leases = self.database.entries(run.gid), self.leases.by_gid[run.gid]
        assert not (faults := self.leases.faults(run.gid)), faults
        assert {call["version"] for call in account.calls} == {run.saga["version"]}
        assert len(account.charged) == 1, "the attempts have different keys"
        if account.has_late_charge:
            assert not all(self.leases.was_kept(it, it.reported_at) for it in leases), "late charge"
        for name, output in outputs.items():
            assert output in self.leases.outputs((run.gid, name, "do")), f"{name} has no evidence"
        late = [lease for lease in leases if lease.is_late]
        assert all(it.call[1:] == (CHARGE, "do") for it in late), "only an external do can be late"
        for call in account.calls:
            # The undo that a late result repeats may lack the output.
            may_be_repeated = late and call["step"] == CHARGE and call.get("output") is None
            if call["call"] == "undo" and call["step"] in outputs and not may_be_repeated:
                assert call["output"] == outputs[call["step"]], "an undo has another output"
        if run.ending == "commit":
            assert (ended["state"], account.refunded) == ("committed", set())
            assert outputs[CHARGE] in account.receipts
            assert entries == [outputs["book"], THANKS + outputs["book"]], entries
        else:
            assert (ended["state"], account.refunded) == ("aborted", account.charged)
            assert len(entries) in (0, 2) and sum(entries) == 0, entries
            assert entries or "book" not in outputs, "`book` has no entry"
            if any(lease.reported_at > self._ended_at[run.gid] for lease in late):
                eventually(lambda: self.show(run)["state"] == "mixed")


def outputs_of(shown: Any) -> Json:
    steps = [branch for branch in shown["branches"] if branch["name"] in (CHARGE, "book")]
    return {one["name"]: one["output"] for one in steps if one.get("output") is not None}
