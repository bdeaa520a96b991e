"""Runs the processes of containers here, with their paths in a directory and on loopback."""

import os
import pwd
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from files import Container, dockerfile, run
from handfast.testing import Process

#: Not 127.0.0.1, where any outgoing connection could take a port before its server does.
HOST = "127.0.0.2"
#: The directories that containers have, and this machine must not be asked for.
PATHS = re.compile(r"/(etc/handfast|run/secrets|var/lib/handfast)\b")
#: A host and a port, in an address or as the value of a setting.
ADDRESSES = re.compile(r"(?<![\w.-])([\w.-]+):(7400|5432)\b")


def until(what: str, holds: Callable[[], bool]) -> None:
    """Waits for something that must happen."""
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.2)


class Stage:
    """Some containers that can reach each other. All of them end with `close`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ports: dict[str, int] = {}
        self.processes: dict[str, Process] = {}
        # No setting or proxy of the caller gets in.
        self.variables = {"PATH": f"{directory}/bin:{os.environ['PATH']}"}
        (directory / "bin").mkdir()
        (directory / "bin/handfast").symlink_to(os.environ["HANDFAST_BINARY"])

    def address(self, container: Container) -> str:
        """Where the container listens."""
        while container.host not in self.ports:
            with socket.create_server((HOST, 0)) as listener:
                if (port := listener.getsockname()[1]) not in self.ports.values():
                    self.ports[container.host] = port
        return f"{HOST}:{self.ports[container.host]}"

    def mapped(self, container: Container, text: str) -> str:
        """A text of the container, with this machine's paths and addresses."""

        def address(found: re.Match[str]) -> str:
            if found[1] in ("0.0.0.0", "127.0.0.1"):
                return self.address(container)
            assert found[1] in self.ports, f"{container.name}: no container is {found[1]}"
            return f"{HOST}:{self.ports[found[1]]}"

        text = PATHS.sub(lambda found: f"{self.root(container)}{found[0]}", text)
        return ADDRESSES.sub(address, text)

    def root(self, container: Container) -> Path:
        """The directory that stands for the container's `/`."""
        return self.directory / container.name

    def mount(self, container: Container) -> None:
        """Makes the container's files. Its volumes keep what they have."""
        self.address(container)
        for volume in container.volumes:
            (self.root(container) / volume[1:]).mkdir(parents=True, exist_ok=True)
        for path, text in container.files.items():
            file = self.root(container) / path[1:]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(self.mapped(container, text))

    def spawn(self, container: Container, command: list[str], directory: Path) -> None:
        """Starts a process, which the kernel kills if this one dies."""
        variables = {key: self.mapped(container, it) for key, it in container.variables.items()}
        self.processes[container.name] = Process(
            ["setpriv", "--pdeathsig=KILL", *command],
            self.directory / f"{container.name}.log",
            env=self.variables | variables,
            cwd=directory,
        )

    def start(self, node: Container) -> None:
        """Starts a node, and waits until it is well."""
        self.mount(node)
        command = [self.mapped(node, word) for word in node.command]
        self.spawn(node, command, self.root(node) / dockerfile()["WORKDIR"][-1][1:])
        self.wait(node)

    def start_postgres(self, server: Container) -> None:
        """Does what PostgreSQL's image does: passwords over TCP, and the scripts of a new one."""
        self.mount(server)
        root, user = self.root(server), []
        if os.geteuid() == 0:
            # PostgreSQL refuses to run as root.
            nobody = pwd.getpwnam("nobody")
            os.chown(root, nobody.pw_uid, nobody.pw_gid)
            user = [f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups"]
        password = Path(self.mapped(server, server.variables["POSTGRES_PASSWORD_FILE"]))
        initdb = ["initdb", "-U", "postgres", "-A", "scram-sha-256", f"--pwfile={password}"]
        initdb += ["-E", "UTF8", "--no-sync", "data"]
        run("setpriv", *user, *initdb, cwd=root, env=self.variables)
        here = ["-D", "data", "-h", HOST, "-p", str(self.ports[server.host]), "-k", ""]
        self.spawn(server, [*user, *server.command, *here], root)
        self.wait(server)
        for script in sorted(root.glob("docker-entrypoint-initdb.d/*.sql")):
            self.sql(server, "postgres", script.read_text())

    def sql(self, server: Container, database: str, text: str) -> str:
        """Runs a script as the superuser, and returns its rows."""
        password = server.files[server.variables["POSTGRES_PASSWORD_FILE"]].strip()
        url = f"postgres://postgres@{self.address(server)}/{database}"
        variables = self.variables | {"PGPASSWORD": password}
        return run("psql", "-XqAt", "-v", "ON_ERROR_STOP=1", url, stdin=text, env=variables)

    def passes(self, container: Container, probe: list[str]) -> bool:
        """Whether one of the container's probes succeeds."""
        command = [self.mapped(container, word) for word in probe]
        return subprocess.run(command, env=self.variables, capture_output=True).returncode == 0

    def wait(self, container: Container) -> None:
        """Waits until all probes succeed."""
        self.processes[container.name].wait_until(
            lambda: all(self.passes(container, probe) for probe in container.probes), interval=0.2
        )

    def stop(self, node: Container) -> None:
        """Stops a node as a runtime does. It must end by itself, and then fail every probe."""
        process = self.processes.pop(node.name)
        process.send_signal(signal.Signals[dockerfile()["STOPSIGNAL"][-1]])
        assert process.wait(node.grace) == 0, f"{node.name}: exit {process.returncode}"
        assert not any(self.passes(node, probe) for probe in node.probes)

    def kill(self, node: Container) -> None:
        """Ends a node without warning."""
        self.processes.pop(node.name).kill()

    def close(self) -> None:
        """Ends what still runs."""
        for name, process in reversed(self.processes.items()):
            # On SIGQUIT, PostgreSQL takes its children and its shared memory along.
            process.send_signal(signal.SIGQUIT if name == "postgres" else signal.SIGKILL)
            process.wait()
