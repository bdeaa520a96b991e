"""One running program of a language, as README.md describes it."""

import functools
import json
import os
import queue
import re
import signal
import subprocess
import threading
from decimal import Decimal
from pathlib import Path
from typing import Any

from . import PATIENCE, TOKEN
from .forks import Copy, Original

ROOT = Path(__file__).parents[3]
INHERITED = ["PATH", "PYTHONPYCACHEPREFIX", "NODE_COMPILE_CACHE"]
LANGUAGES: dict[str, Any] = json.loads((ROOT / "sdks/conformance/languages.json").read_text())
if chosen := os.environ.get("HANDFAST_TEST_LANGUAGES"):
    LANGUAGES = {language: LANGUAGES[language] for language in chosen.split(",")}


def exact_json(value: object) -> str:
    """Writes a `Decimal` as a number with all its digits."""
    text = json.dumps(value, default=lambda number: f"<digits {number}>")
    return re.sub(r'"<digits ([-.\d]+)>"', r"\1", text)


def launch_settings(language: str) -> tuple[list[str], dict[str, str]]:
    """The command of a language's program, and the variables that all its processes share."""
    binaries = Path(os.environ["HANDFAST_BINARY"]).parent
    command = [word.format(binaries=binaries) for word in LANGUAGES[language]["command"]]
    return command, {name: os.environ[name] for name in INHERITED if name in os.environ}


@functools.cache
def original(language: str) -> Original:
    command, variables = launch_settings(language)
    return Original(command, ROOT, variables)


def launch(language: str, urls: str, token: str) -> subprocess.Popen[bytes] | Copy:
    own = {"HANDFAST_URL": urls, "HANDFAST_TOKEN": token}
    if LANGUAGES[language].get("forks"):
        return original(language).fork(*own.values())
    command, variables = launch_settings(language)
    return subprocess.Popen(
        command, cwd=ROOT, env=variables | own, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )


class Program:
    def __init__(self, language: str, urls: str, token: str = TOKEN) -> None:
        self.covers: list[str] = LANGUAGES[language]["covers"]
        self.process = launch(language, urls, token)
        self.lines: queue.Queue[bytes | None] = queue.Queue()
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def is_running(self) -> bool:
        """Its output ends only when it does."""
        return self.listener.is_alive()

    def listen(self) -> None:
        assert self.process.stdout
        with self.process.stdout as lines:
            for line in lines:
                self.lines.put(line)
        self.lines.put(None)

    def write(self, line: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(line.encode() + b"\n")
        self.process.stdin.flush()

    def read(self) -> Any:
        line = self.lines.get(timeout=PATIENCE)
        assert line is not None, "the program has ended"
        return json.loads(line, parse_float=Decimal)

    def send(self, op: str, **fields: Any) -> None:
        self.write(exact_json({"op": op, **fields}))

    def run(self, op: str, **fields: object) -> Any:
        self.send(op, **fields)
        return self.read()

    def run_to(self, stop: str, op: str, **fields: object) -> None:
        said = self.run(op, stops=[stop], **fields)
        assert said == {"at": stop}, said

    def go(self) -> Any:
        self.write("{}")
        return self.read()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        # Its other threads run on until the thread that gets the signal has a processor.
        self.await_halt()

    def await_halt(self) -> None:
        if isinstance(self.process, Copy):
            self.process.original.await_halt(self.process.pid)
        else:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.listener.join(PATIENCE)
        if isinstance(self.process, subprocess.Popen):
            self.process.wait()
