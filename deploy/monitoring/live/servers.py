"""The servers of the check, on loopback ports: PostgreSQL, a service, nodes and Prometheus."""

import json
import os
import pwd
import re
import secrets
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from handfast.testing import Process

Command = list[str | Path]

MONITORING = Path(__file__).resolve().parent.parent
PATIENCE_SECONDS = 120
# Not 127.0.0.1, where any outgoing connection or other test could take a port that is not in use.
HOST = "127.0.0.3"
TOKENS = {"monitor": "metrics", "operator": "operate", "team": "operate"}
# A node takes its settings from variables too.
ENV = {key: value for key, value in os.environ.items() if not key.startswith("HANDFAST_")}
NODE = """
[store]
url = "{postgres}/store"
durability = "single"
# A busy machine must cause no take-over.
takeover_after_ms = 30000

[resources.bank]
url = "{postgres}/postgres"
outbox = true
outbox_token = "operator"

[resources.shop]
url = "service+http://{service}"

[resources.till]
url = "service+http://{till}"

[subscriptions.copies]
resource = "events"
from = "order-"
append = "copies"
"""


def call(method: str, url: str, body: Any = None, token: str = "") -> tuple[int, str]:
    """The status and body of a response; 0 if there is none."""
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, headers, method=method)
    try:
        with build_opener(ProxyHandler({})).open(request, timeout=PATIENCE_SECONDS) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def until_none(find_problems: Callable[[], list[str]], pause: float = 0.25) -> None:
    """Waits until there are no problems, or exits with those that stay."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while problems := find_problems():
        if time.monotonic() > deadline:
            raise SystemExit("\n".join(problems))
        time.sleep(pause)


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [f"{HOST}:{one.getsockname()[1]}" for one in sockets]


def postgres_programs() -> Path:
    # Debian keeps them off the PATH.
    found = shutil.which("initdb") or max(
        Path("/usr/lib/postgresql").glob("*/*/initdb"), default=""
    )
    if not found:
        raise SystemExit("install PostgreSQL, and put initdb on the PATH")
    return Path(found).resolve().parent


class Service(BaseHTTPRequestHandler):
    """Responds to `PUT /STATUS` with that status, and does every other step."""

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(int(self.path[1:]) if self.path[1:].isdigit() else 204)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


class ServiceServer(ThreadingTCPServer):
    """Not an `HTTPServer`, which would look up the name of its address."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__((HOST, 0), Service)
        self.address = f"{HOST}:{self.server_address[1]}"


class Servers:
    """Starts all servers in `directory`. Closing `stack` stops them."""

    def __init__(self, binary: str, directory: Path, stack: ExitStack) -> None:
        self.binary, self.directory, self.stack = binary, directory, stack
        self.processes: dict[str, Process] = {}
        service, self.till = ServiceServer(), ServiceServer()
        for one in (service, self.till):
            threading.Thread(target=one.serve_forever, daemon=True).start()
        postgres, self.prometheus, self.owner, self.standby, self.single = free_addresses(5)
        self.tokens = {name: secrets.token_hex(32) for name in TOKENS}
        settings = NODE.format(
            postgres=f"postgres://postgres@{postgres}",
            service=service.address,
            till=self.till.address,
        )
        tokens = ""
        for name, role in TOKENS.items():
            (directory / f"{name}.token").write_text(self.tokens[name])
            tokens += f'[auth.tokens.{name}]\nrole = "{role}"\ntoken_file = "{name}.token"\n'
            tokens += 'sagas = ["pay"]\nprefixes = ["pay-"]\n' if name == "team" else ""
        (directory / "cluster.toml").write_text(settings + tokens)
        # Only a node on a data directory has the metrics of its disk.
        (directory / "single.toml").write_text(tokens)
        # First, because it takes 5 s to notice its targets.
        self.start_prometheus()
        self.start_postgres(postgres.split(":")[1])
        for name, file, address in (
            ("owner", "cluster.toml", self.owner),
            ("standby", "cluster.toml", self.standby),
            ("single", "single.toml", self.single),
        ):
            self.start_node(name, file, address)
        self.await_url("prometheus", f"http://{self.prometheus}/-/ready")

    def start_node(self, name: str, file: str, address: str, *flags: str) -> None:
        self.start(name, [self.binary, "serve", "--config", file, "--listen", address, *flags])
        self.await_url(name, f"http://{address}/readyz")

    def command(self, address: str, token: str, *words: str) -> tuple[int, str]:
        """Runs `handfast`, and returns its exit code and output."""
        env = ENV | {"HANDFAST_SERVER": f"http://{address}", "HANDFAST_TOKEN": self.tokens[token]}
        done = subprocess.run(
            [self.binary, *words], cwd=self.directory, env=env, capture_output=True, text=True
        )
        return done.returncode, done.stdout + done.stderr

    def start(self, name: str, command: Command, **options: Any) -> None:
        log = self.directory / f"{name}.log"
        self.processes[name] = process = Process(command, log, cwd=self.directory, **options)
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)

    def await_url(self, name: str, url: str) -> None:
        self.processes[name].wait_until(lambda: call("GET", url)[0] == 200)

    def start_postgres(self, port: str) -> None:
        programs, data = postgres_programs(), self.directory / "postgres"
        data.mkdir()
        user: dict[str, Any] = {}
        # PostgreSQL refuses to run as root.
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            user = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            self.directory.chmod(0o711)
            os.chown(data, nobody.pw_uid, nobody.pw_gid)
        options = ["--no-sync", "--no-locale", "-E", "UTF8", "-A", "trust", "-U", "postgres"]
        initdb: Command = [programs / "initdb", *options, data]
        subprocess.run(initdb, check=True, cwd=data, stdout=subprocess.DEVNULL, **user)
        settings = ["--max_prepared_transactions=64", "--unix_socket_directories="]
        address = ["-h", HOST, "-p", port]
        self.start("postgres", [programs / "postgres", "-D", data, *address, *settings], **user)
        ready: Command = [programs / "pg_isready", "--quiet", *address]
        self.processes["postgres"].wait_until(lambda: not subprocess.call(ready), interval=0.25)
        table = "CREATE TABLE account AS SELECT 1 AS id, 0 AS balance"
        psql: Command = [programs / "psql", "-Xq", "-U", "postgres", *address]
        subprocess.run([*psql, "-c", "CREATE DATABASE store", "-c", table], check=True)
        outbox = subprocess.check_output([self.binary, "outbox", "schema", "--for", "postgres"])
        subprocess.run([*psql, "-v", "ON_ERROR_STOP=1"], input=outbox, check=True)

    def start_prometheus(self) -> None:
        """With the configuration that users get, but for its targets and intervals."""
        settings = (MONITORING / "prometheus.yml").read_text()
        targets = [self.owner, self.standby, self.single]
        settings = re.sub("targets: .*", f"targets: {targets}", settings)
        settings = re.sub("_interval: .*", "_interval: 1s", settings)
        (self.directory / "prometheus.yml").write_text(settings)
        shutil.copy(MONITORING / "alerts.yml", self.directory)
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]
        self.start(
            "prometheus", ["prometheus", *options, f"--web.listen-address={self.prometheus}"]
        )
