"""The real node, which scenarios kill and start again."""

import secrets
from collections.abc import Collection
from pathlib import Path
from typing import Any

import httpx

from handfast import testing

from . import PATIENCE, SCOPED_TOKEN, SECRET, TOKEN, WRITE_TOKEN, eventually


class Node:
    def __init__(
        self,
        directory: Path,
        resources: dict[str, str],
        may_decide: Collection[str] = (),
        outboxes: Collection[str] = (),
    ) -> None:
        self.binary, self.directory = testing.binary(), directory
        files = {"token": TOKEN, "scoped": SCOPED_TOKEN, "write": WRITE_TOKEN, "secret": SECRET}
        for name, content in files.items():
            (directory / name).touch(0o600)
            (directory / name).write_text(content)
        self.cluster = f"c{secrets.token_hex(3)}"
        lines = [
            f'cluster = "{self.cluster}"',
            "recovery_interval_ms = 1000",
            '[auth.tokens.suite]\nrole = "operate"\ntoken_file = "token"',
            '[auth.tokens.writer]\nrole = "write"\ntoken_file = "write"',
            '[auth.tokens.scoped]\nrole = "write"\ntoken_file = "scoped"',
            'resources = ["shop"]\nprefixes = ["shop-"]',
        ]
        for name, url in resources.items():
            lines.append(f'[resources.{name}]\nurl = "{url}"')
            if url.startswith("service+"):
                lines.append('signing_secret_file = "secret"')
            if name in may_decide:
                lines.append("may_decide = true")
            if name in outboxes:
                lines.append("outbox = true")
        config = directory / "handfast.toml"
        config.write_text("\n".join(lines))
        node = testing.Node(config=config, directory=directory, env={}, timeout=PATIENCE)
        self.url, self.start, self.kill = node.url, node.start, node.kill
        self.pause, self.resume = node.pause, node.resume
        self.http = httpx.Client(
            base_url=self.url,
            headers={"Authorization": f"Bearer {TOKEN}"},
            timeout=PATIENCE,
            trust_env=False,
            verify=False,
        )

    def advance(self, by_ms: int) -> None:
        """Skips time, for every transaction of this node."""
        self.http.post("/v1/clock:advance", json={"by_ms": by_ms}).raise_for_status()

    def show(self, gid: str) -> Any:
        """The transaction, or the problem if there is none."""
        return self.http.get(f"/v1/transactions/{gid}").json()

    def ended(self, gid: str) -> Any:
        """The transaction, once every branch has applied its decision."""

        def look() -> Any:
            shown = self.show(gid)
            return shown.get("state") in ("committed", "aborted", "mixed") and shown

        return eventually(look)

    def waits_at(self, gid: str, branch: str) -> None:
        """Returns once the run waits there for a signal or a time."""

        def look() -> bool:
            shown = self.show(gid)
            return any(wait["branch"] == branch for wait in shown.get("waiting", []))

        eventually(look)
