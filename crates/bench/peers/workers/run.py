#!/usr/bin/env python3
"""Measures sagas of two empty functions in workers, beside the same saga in YAML and on Temporal.

docs/internals/benchmarks.md has the method. A failed check ends it; a missed floor does not.
"""

import argparse
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
HOST = "127.0.0.1"
CALLERS = (1, 64)
# The longest wait for a server, and for a program beyond its seconds.
PATIENCE_SECONDS = 180
WORKERS = ("go", "rust", "python", "python-asyncio", "typescript", "java")
PARTS = ("yaml", *WORKERS, "temporal-python", "temporal-typescript")
# A part, its baseline, and the floor of their ratio with the most callers.
FLOORS = (
    ("go", "yaml", 0.4),
    # As fast, within the noise.
    ("rust", "go", 0.9),
    ("python", "temporal-python", 10),
    ("python-asyncio", "temporal-python", 10),
    ("typescript", "temporal-typescript", 10),
)
# Settings of the user's own servers must not reach the measured ones.
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("HANDFAST_", "TEMPORAL_", "OTEL_"))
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
class Result:
    """What a program prints. Its seconds last until every caller's last saga has ended."""

    sagas: int
    seconds: float
    calls: int


@dataclass
class Server:
    address: str
    # Asks it how many of the measured sagas have committed.
    committed: Callable[[], int]


def program(part: str, installed: Path, service: str) -> Command:
    """The part's program. It takes address, callers and seconds, and prints one line of JSON."""
    sdks = ROOT / "sdks"
    python: Command = [sdks / "python/.venv/bin/python", sdks / "python/bench_workers.py"]
    programs: dict[str, Command] = {
        "yaml": [installed / "yaml_saga", service],
        "go": [installed / "go_workers"],
        "rust": [installed / "rust/release/handfast-bench-workers"],
        "python": python,
        "python-asyncio": [*python, "--asyncio"],
        "typescript": ["node", sdks / "typescript/scripts/bench-workers.js"],
        "java": [sdks / "java/benchmark/workers"],
        "temporal-python": [installed / "python/bin/python", "-B", HERE / "temporal_saga.py"],
        "temporal-typescript": ["node", installed / "typescript/dist/temporal-saga.js"],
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
def running(command: Command, data: Path, check_ready: Callable[[], object]) -> Iterator[None]:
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
        server.kill()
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
    count = [*cli, "workflow", "count", "--address", address, "--output", "json"]
    count += ["--query", "ExecutionStatus = 'Completed'"]

    def committed() -> int:
        # The programs run one workflow before their clock starts.
        return int(json.loads(output(count)).get("count", 0)) - 1

    with running(serve, data, committed):
        yield Server(address, committed)


def check_work(server: Server, sagas: int, calls: int) -> None:
    if sagas == 0 or calls < 2 * sagas:
        raise Failure(f"{sagas} sagas of two steps made {calls} calls")
    # A server may count a saga after its caller has got the answer.
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (committed := server.committed()) < sagas and time.monotonic() < deadline:
        time.sleep(0.5)
    if committed != sagas:
        raise Failure(f"the callers counted {sagas} sagas, and the server {committed}")


def measure(part: str, callers: int, options: argparse.Namespace) -> Result:
    """Runs the part's program at a new server with an empty store."""
    service = f"{HOST}:{free_port()}"
    # Not in the system's temporary directory, which may be in memory, where a sync is free.
    with tempfile.TemporaryDirectory(prefix="data-", dir=options.directory) as data:
        if part.startswith("temporal-"):
            start = temporal(options.directory, Path(data))
        else:
            start = handfast(options.binary, Path(data), service if part == "yaml" else None)
        with start as server:
            command = program(part, options.directory, service)
            command += [server.address, str(callers), str(options.seconds)]
            result = Result(**json.loads(output(command, options.seconds).splitlines()[-1]))
            check_work(server, result.sagas, result.calls)
    return result


def report(parts: list[str], rates: Rates) -> None:
    one, many = CALLERS
    print(f"| sagas a second | {one} caller | {many} callers |\n|---|---:|---:|")
    for part in parts:
        print(f"| {part} | {rates[part, one]:.1f} | {rates[part, many]:.1f} |")
    ratios = [(part, (other, many), other, floor) for part, other, floor in FLOORS]
    ratios += [(part, (part, one), f"{one} caller", 1) for part in WORKERS]
    print(f"\n| {many} callers | against | ratio | floor | |\n|---|---|---:|---:|---|")
    for part, baseline, against, floor in ratios:
        if (part, many) in rates and baseline in rates:
            ratio = rates[part, many] / rates[baseline]
            verdict = "reached" if ratio >= floor else "MISSED"
            print(f"| {part} | {against} | {ratio:.2f} | {floor} | {verdict} |")


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"by default all: {', '.join(PARTS)}")
    parser.add_argument("--binary", type=Path, required=True, help="the node's program")
    parser.add_argument("--seconds", type=float, default=8, help="of each measurement (8)")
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
    rates: Rates = {}
    for part in parts:
        for callers in CALLERS:
            print(f"{part}, callers: {callers} … ", end="", file=sys.stderr, flush=True)
            try:
                result = measure(part, callers, options)
            except (Failure, OSError) as error:
                sys.exit(f"failed: {error}")
            work = f"{result.sagas} sagas and {result.calls} calls in {result.seconds:.1f} s"
            print(work, file=sys.stderr)
            if result.seconds > 2 * options.seconds:
                print("  its last sagas were slow, so the rate may be too low", file=sys.stderr)
            rates[part, callers] = result.sagas / result.seconds
    report(parts, rates)


if __name__ == "__main__":
    main()
