"""Root directories in which packages are installed. They exist only in this mount namespace."""

import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[3]


def run(*command: str | Path) -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what: str, holds: Callable[[], bool]) -> None:
    """Waits for something that must happen."""
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)


@dataclass
class Machine:
    """A root directory, and who works in it."""

    root: Path
    variables: dict[str, str]
    user: int = 0
    group: int = 0
    directory: str = "/tmp"

    def path(self, path: str) -> Path:
        """Where one of its files is, seen from outside."""
        return self.root / path.lstrip("/")

    def start(self, *command: str, output: int | None = None) -> subprocess.Popen[str]:
        """Starts a process in it."""

        def enter() -> None:
            os.chroot(self.root)
            os.setgroups([])
            os.setgid(self.group)
            os.setuid(self.user)
            os.chdir(self.directory)

        return subprocess.Popen(
            command,
            env=self.variables,
            preexec_fn=enter,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def attempt(self, script: str) -> tuple[int, str]:
        """The exit code of a script, and all that it has said."""
        process = self.start("/bin/sh", "-ec", script, output=subprocess.PIPE)
        said, _ = process.communicate(timeout=300)
        return process.returncode, said

    def sh(self, script: str) -> str:
        """The output of a script that must succeed."""
        code, said = self.attempt(script)
        assert code == 0, f"{script}: exit {code}\n{said}"
        return said


def mount_memory(directory: Path) -> None:
    """Puts an empty file system there."""
    directory.mkdir(parents=True, exist_ok=True)
    run("mount", "--types=tmpfs", "tmpfs", directory)


def mount_system(root: Path) -> None:
    """Gives a root directory what every container gets: `/proc` and a few devices."""
    (root / "proc").mkdir(exist_ok=True)
    run("mount", "--types=proc", "proc", root / "proc")
    mount_memory(root / "dev")
    for device in ("null", "urandom", "zero"):
        (root / "dev" / device).touch()
        run("mount", "--bind", f"/dev/{device}", root / "dev" / device)


def copy_of_this_machine(directory: Path, packages: Path) -> Machine:
    """This machine without the checkout, and with the packages in its working directory.

    What is written there goes into `directory`.
    """
    upper, work, root = (directory / name for name in ("upper", "work", "root"))
    for made in (upper, work, root):
        made.mkdir(parents=True)
    layers = f"--options=lowerdir=/,upperdir={upper},workdir={work}"
    run("mount", "--types=overlay", layers, "overlay", root)
    variables = {"PATH": f"/usr/local/bin:{os.environ['PATH']}:/usr/sbin", "HOME": "/tmp"}
    machine = Machine(root, variables, directory="/tmp/packages")
    mount_system(root)
    for hidden in (str(CHECKOUT), "/run", "/tmp", machine.directory):
        mount_memory(machine.path(hidden))
    for file in packages.iterdir():
        (machine.path(machine.directory) / file.name).touch()
        run("mount", "--bind", "--read-only", file, machine.path(machine.directory) / file.name)
    machine.sh("rm -f /usr/local/bin/handfast")
    return machine
