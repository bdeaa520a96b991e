"""Brokers that one test starts for itself, and may end."""

import re
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

from node import HANDFAST, until


class Servers:
    def __init__(self, said):
        self.urls = re.search(r"'(\w+://.*)'", said)[1].split(",")
        self.directories = [Path(it) for it in re.findall(r"^# .* in (.*)", said, re.MULTILINE)]
        hosts = [re.split("@|//", url)[-1] for url in self.urls[1:]]
        self.url = ",".join([self.urls[0], *hosts])

    def do(self, action, number=0):
        """`kill`, `stop` or `start`, or `crash`, which kills and starts."""
        wish = self.directories[number] / action
        wish.touch()
        until(lambda: not wish.exists())

    def write_rabbitmq_queues(self, number=0):
        """RabbitMQ writes its list of queues late, and a kill before that loses them."""
        sync = ["sh", "ctl", "eval", "[dets:sync(Table) || Table <- dets:all()]."]
        subprocess.run(sync, cwd=self.directories[number], check=True)

    @contextmanager
    def killed(self, *numbers):
        for number in numbers:
            self.do("kill", number)
        try:
            yield
        finally:
            for number in reversed(numbers):
                self.do("start", number)


@contextmanager
def private(*options):
    command = [Path(HANDFAST).with_name("xtask"), "servers", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as servers:
        try:
            said = ""
            for line in servers.stdout:
                said += line
                if line.startswith("export"):
                    break
            yield Servers(said)
        finally:
            servers.send_signal(signal.SIGINT)
