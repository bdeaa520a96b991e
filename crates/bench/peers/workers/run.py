#!/usr/bin/env python3
"""Measures sagas of two empty functions in workers, beside the same saga in YAML, Temporal, DBOS.

docs/internals/benchmarks.md has the method. A failed check ends it; a missed floor does not.

Each part's program is started twice, with the role `worker` and with `callers`. It reads lines of
"CALLERS SECONDS", runs a round for each, and prints a `Round` as one line of JSON.
"""

import argparse
import itertools
import json
import os
import re
import select
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
HOST = "127.0.0.1"
CALLERS = (1, 64)
# The longest wait for a server, and for a program beyond its seconds.
PATIENCE_SECONDS = 180
ROUNDS = 3
WORKERS = ("go", "rust", "python", "python-asyncio", "typescript", "java")
PEERS = (
    "dbos-python",
    "temporal-python",
    "temporal-python-local",
    "temporal-typescript",
    "temporal-typescript-local",
)
PARTS = ("yaml", *WORKERS, *PEERS)
# The compilers of the JVM and of Node.js need this long under load, on two cores.
WARM_UP_SECONDS = {"java": 60, "typescript": 10}
WARM_UP_SECONDS |= {part: 10 for part in PEERS if part.startswith("temporal-")}
OTHER_WARM_UP_SECONDS = 2
# A part, its baseline, and the floor of their ratio with the most callers, if it has one.
RATIOS = (
    ("go", "yaml", 0.4),
    # As fast, within the noise.
    ("rust", "go", 0.9),
    ("python", "go", 0.42),
    ("python-asyncio", "go", 0.42),
    ("typescript", "go", None),
    ("java", "go", 0.6),
    ("python", "dbos-python", None),
    ("python", "temporal-python", 10),
    ("python-asyncio", "temporal-python", 10),
    ("python", "temporal-python-local", None),
    ("typescript", "temporal-typescript", 10),
    ("typescript", "temporal-typescript-local", None),
)
# Settings of the user's own servers must not reach the measured ones.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("HANDFAST_", "TEMPORAL_", "DBOS_", "PG", "OTEL_"))
} | {
    "HANDFAST_LOG_LEVEL": "warn",
    "TEMPORAL_VERSION_CHECK_DISABLED": "1",
    "NODE_ENV": "production",
}

Command = list[str | Path]
# Sagas a second, by part and callers.
Rates = dict[tuple[str, int], float]


class Failure(Exception):
    """A measurement has no result."""


@dataclass
class Round:
    """Its seconds last until every caller's last saga has ended."""

    sagas: int
    seconds: float
    # Of the steps in the process, since its start.
    calls: int


@dataclass
class Server:
    address: str
    # Asks it how many of the measured sagas have committed.
    committed: Callable[[], int]


# Both run a round, and take its callers and seconds. `Rate` returns sagas a second.
RunRound = Callable[[int, float], Round]
Rate = Callable[[int, float], float]


def program(part: str, installed: Path, service: str) -> Command:
    """The part's program, without the server's address and the role."""
    python: Command = [ROOT / "sdks/python/.venv/bin/python", "-B", HERE / "saga.py"]
    peer_python: Command = [installed / "python/bin/python", "-B"]
    temporal_python: Command = [*peer_python, HERE / "temporal_saga.py"]
    temporal_typescript: Command = ["node", installed / "typescript/dist/temporal-saga.js"]
    programs: dict[str, Command] = {
        "yaml": [installed / "go_saga", service],
        "go": [installed / "go_saga"],
        "rust": [installed / "rust/release/handfast-bench-workers"],
        "python": [*python, "threads"],
        "python-asyncio": [*python, "tasks"],
        "typescript": ["node", installed / "typescript/dist/saga.js"],
        "java": ["java", "-cp", ROOT / "sdks/java/core/target/classes", HERE / "JavaSaga.java"],
        "dbos-python": [*peer_python, HERE / "dbos_saga.py"],
        "temporal-python": [*temporal_python, "regular"],
        "temporal-python-local": [*temporal_python, "local"],
        "temporal-typescript": [*temporal_typescript, "regular"],
        "temporal-typescript-local": [*temporal_typescript, "local"],
    }
    return programs[part]


def output(command: Command, seconds: float = 0) -> str:
    limit = seconds + PATIENCE_SECONDS
    try:
        ended = subprocess.run(
            command, env=ENVIRONMENT, capture_output=True, timeout=limit, check=True
        )
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        printed = (error.stdout or b"") + (error.stderr or b"")
        raise Failure(f"{error}\n{printed.decode(errors='replace')}") from None
    return ended.stdout.decode()


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


def get(url: str) -> str:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(url, timeout=PATIENCE_SECONDS) as response:
        return str(response.read().decode())


@contextmanager
def running(
    command: Command, data: Path, check_ready: Callable[[], object], stop: int = signal.SIGKILL
) -> Iterator[None]:
    """Runs a server, and waits until `check_ready` raises nothing."""
    log = data / "log"
    with log.open("w") as file:
        server = subprocess.Popen(command, env=ENVIRONMENT, cwd=data, stdout=file, stderr=file)
    try:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                check_ready()
                break
            except (OSError, Failure) as error:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise Failure(f"the server is not ready: {error}\n{log.read_text()}") from None
                time.sleep(0.2)
        yield
    finally:
        server.send_signal(stop)
        server.wait()


@contextmanager
def handfast(binary: Path, data: Path, service: str | None) -> Iterator[Server]:
    """A node with default settings. With a service, it has the saga in YAML."""
    address = f"{HOST}:{free_port()}"
    url = f"http://{address}"
    serve: Command = [binary, "serve", "--data-dir", data / "node", "--listen", address]
    if service:
        serve += ["--resource", f"noop=service+http://{service}"]

    def committed() -> int:
        series = r'^handfast_saga_runs_total\{.*outcome="committed".*\} (\d+)$'
        return sum(map(int, re.findall(series, get(f"{url}/metrics"), re.MULTILINE)))

    with running(serve, data, lambda: get(f"{url}/readyz")):
        if service:
            output([binary, "saga", "apply", "--server", url, HERE / "saga.yaml"])
        yield Server(url, committed)


@contextmanager
def temporal(installed: Path, data: Path) -> Iterator[Server]:
    """Temporal's development server, with a database file and no UI."""
    port = free_port()
    address = f"{HOST}:{port}"
    cli: Command = [installed / "temporal/bin/temporal", "--disable-config-file"]
    serve = [*cli, "server", "start-dev", "--headless", "--ip", HOST, "--port", str(port)]
    serve += ["--db-filename", data / "temporal.db", "--log-level", "error"]
    # Without a write-ahead log, each commit would take several syncs.
    serve += ["--sqlite-pragma", "journal_mode=WAL", "--sqlite-pragma", "synchronous=FULL"]
    serve += ["--dynamic-config-value", "system.enableActivityEagerExecution=true"]
    # By default, the server's one shard looks for new tasks only 20 times a second.
    serve += ["--dynamic-config-value", "history.transferProcessorMaxPollRPS=1000"]
    count = [*cli, "workflow", "count", "--address", address, "--output", "json"]
    count += ["--query", "ExecutionStatus = 'Completed'"]

    def committed() -> int:
        return int(json.loads(output(count)).get("count", 0))

    with running(serve, data, committed):
        yield Server(address, committed)


@contextmanager
def postgres(data: Path) -> Iterator[Server]:
    """PostgreSQL with default settings, for DBOS."""
    programs = Path(output(["pg_config", "--bindir"]).strip())
    as_owner: Command = []
    # PostgreSQL refuses to run as root.
    if os.geteuid() == 0:
        shutil.chown(data, "nobody")
        as_owner = ["setpriv", "--reuid=nobody"]
    output([*as_owner, programs / "initdb", "--no-sync", "-U", "postgres", data / "db"])
    port = free_port()
    url = f"postgresql://postgres@{HOST}:{port}/postgres"
    serve = [*as_owner, programs / "postgres", "-D", data / "db", "-h", HOST, "-p", str(port)]
    query: Command = [programs / "psql", "--no-psqlrc", "--tuples-only", url, "--command"]
    count = "SELECT count(*) FROM dbos.workflow_status WHERE status = 'SUCCESS'"
    # SIGQUIT also ends the server's other processes.
    with running([*serve, "-k", ""], data, lambda: output([*query, "SELECT"]), signal.SIGQUIT):
        yield Server(url, lambda: int(output([*query, count])))


@contextmanager
def started(command: Command) -> Iterator[RunRound]:
    """Starts a part's program, and waits until it responds."""
    pipe = subprocess.PIPE
    process = subprocess.Popen(command, env=ENVIRONMENT, stdin=pipe, stdout=pipe, bufsize=0)

    def run_round(callers: int, seconds: float) -> Round:
        assert process.stdin and process.stdout
        process.stdin.write(f"{callers} {seconds}\n".encode())
        is_readable = select.select([process.stdout], [], [], seconds + PATIENCE_SECONDS)[0]
        line = process.stdout.readline() if is_readable else b""
        if not line.startswith(b"{"):
            raise Failure(f"{command} has not reported its round, but printed {line!r}")
        return Round(**json.loads(line))

    with process:
        try:
            run_round(0, 0)
            yield run_round
        finally:
            process.kill()


@contextmanager
def processes(part: str, command: Command) -> Iterator[RunRound]:
    """Starts the part's worker and callers. A round's `calls` are all calls so far."""
    if part == "dbos-python":
        with started(command) as run_round:
            yield run_round
    elif part == "rust":
        # Its program is both worker and callers, for one round.
        calls = 0

        def run_once(callers: int, seconds: float) -> Round:
            nonlocal calls
            done = Round(**json.loads(output([*command, str(callers), str(seconds)], seconds)))
            calls += done.calls
            return replace(done, calls=calls)

        yield run_once
    else:
        with started([*command, "worker"]) as worker, started([*command, "callers"]) as call:
            yield lambda *load: replace(call(*load), calls=worker(0, 0).calls)


def check_work(server: Server, rounds: list[Round]) -> None:
    sagas, calls = sum(one.sagas for one in rounds), rounds[-1].calls
    if sagas == 0 or calls < 2 * sagas:
        raise Failure(f"{sagas} sagas of two steps made {calls} calls")
    # A server may count a saga after its caller has got the answer.
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (committed := server.committed()) < sagas and time.monotonic() < deadline:
        time.sleep(0.5)
    if committed != sagas:
        raise Failure(f"the callers counted {sagas} sagas, and the server {committed}")


@contextmanager
def measured(part: str, options: argparse.Namespace) -> Iterator[Rate]:
    """Starts the part at a new server with an empty store, and checks its work at the end."""
    service = f"{HOST}:{free_port()}"
    rounds: list[Round] = []
    # Not in the system's temporary directory, which may be in memory, where a sync is free.
    with tempfile.TemporaryDirectory(prefix="data-", dir=options.directory) as data:
        if part.startswith("temporal-"):
            start = temporal(options.directory, Path(data))
        elif part.startswith("dbos-"):
            start = postgres(Path(data))
        else:
            start = handfast(options.binary, Path(data), service if part == "yaml" else None)
        command = program(part, options.directory, service)
        with start as server, processes(part, [*command, server.address]) as run_round:

            def rate(callers: int, seconds: float) -> float:
                rounds.append(last := run_round(callers, seconds))
                work = f"{last.sagas} sagas in {last.seconds:.1f} s"
                print(f"{part}, callers: {callers}: {work}", file=sys.stderr)
                if last.seconds > 2 * seconds:
                    print("  its last sagas were slow, so the rate may be too low", file=sys.stderr)
                return last.sagas / last.seconds

            yield rate
            check_work(server, rounds)


def measure(parts: list[str], options: argparse.Namespace) -> Rates:
    """The parts take turns, so that a change in the machine's speed affects them all."""
    found: dict[tuple[str, int], list[float]] = {}
    with ExitStack() as stack:
        rate_of = {part: stack.enter_context(measured(part, options)) for part in parts}
        for part in parts:
            rate_of[part](max(CALLERS), WARM_UP_SECONDS.get(part, OTHER_WARM_UP_SECONDS))
        for callers, _, part in itertools.product(reversed(CALLERS), range(ROUNDS), parts):
            found.setdefault((part, callers), []).append(rate_of[part](callers, options.seconds))
    return {key: statistics.median(rates) for key, rates in found.items()}


def report(parts: list[str], rates: Rates) -> None:
    one, many = CALLERS
    print(f"| sagas a second | {one} caller | {many} callers |\n|---|---:|---:|")
    for part in parts:
        print(f"| {part} | {rates[part, one]:.1f} | {rates[part, many]:.1f} |")
    ratios = [(part, (other, many), other, floor) for part, other, floor in RATIOS]
    ratios += [(part, (part, one), f"{one} caller", 1) for part in WORKERS]
    print(f"\n| {many} callers | against | ratio | floor | |\n|---|---|---:|---:|---|")
    for part, baseline, against, floor in ratios:
        if (part, many) in rates and baseline in rates:
            ratio = rates[part, many] / rates[baseline]
            verdict = "" if floor is None else "reached" if ratio >= floor else "MISSED"
            print(f"| {part} | {against} | {ratio:.2f} | {floor or ''} | {verdict} |")


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"by default all: {', '.join(PARTS)}")
    parser.add_argument("--binary", type=Path, required=True, help="the node's program")
    parser.add_argument("--seconds", type=float, default=3, help="of each round (3)")
    parser.add_argument(
        "--directory",
        type=Path,
        default=ROOT / "target/yardsticks/workers",
        help="for what is installed, and for the servers' data (target/yardsticks/workers)",
    )
    options = parser.parse_args()
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"there is no part {unknown[0]}; choose from {', '.join(PARTS)}")
    if not 0 < options.seconds <= 3600:
        parser.error("--seconds must be above 0, and at most 3600")
    if not options.binary.is_file():
        parser.error(f"--binary: {options.binary} is no file")
    options.binary, options.directory = options.binary.resolve(), options.directory.resolve()
    return options


def main() -> None:
    options = read_options()
    parts = [part for part in PARTS if part in (options.parts or PARTS)]
    if subprocess.run([HERE / "install", options.directory, *parts], stdout=sys.stderr).returncode:
        sys.exit("the installation has failed")
    try:
        report(parts, measure(parts, options))
    except (Failure, OSError) as error:
        sys.exit(f"failed: {error}")


if __name__ == "__main__":
    main()
