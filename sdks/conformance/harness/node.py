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
                lines.append('outbox = true\noutbox_token = "writer"')
        config = directory / "handfast.toml"
        self._settings = "\n".join(lines)
        config.write_text(self._settings)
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

    def restart_with(self, settings: str) -> None:
        """These take the place of the settings of an earlier call."""
        self.kill()
        (self.directory / "handfast.toml").write_text(f"{self._settings}\n{settings}")
        self.start()

    def advance(self, by_ms: int) -> int:
        """Skips time, for every transaction of this node. Returns the node's time."""
        response = self.http.post("/v1/clock:advance", json={"by_ms": by_ms})
        return response.raise_for_status().json()["now_ms"]

    def hours_to_next_attempt(self, gid: str) -> int:
        """Returns once a branch waits for its next attempt."""

        def look() -> list[int]:
            shown = self.show(gid)
            assert shown["outcome"] == "unknown" and not shown.get("stuck"), shown
            return [at for one in shown["branches"] if (at := one.get("next_attempt_at_ms"))]

        [at_ms] = eventually(look)
        return round((at_ms - self.advance(1)) / 3_600_000)

    def show(self, gid: str) -> Any:
        """The transaction, or the problem if there is none."""
        return self.http.get(f"/v1/transactions/{gid}").json()

    def ended(self, gid: str) -> Any:
        """The transaction, once every branch has applied its decision."""

        def look() -> Any:
            shown = self.show(gid)
            return shown.get("state") in ("committed", "aborted", "mixed") and shown

        return eventually(look)

    def halted(self, gid: str) -> Any:
        """The transaction, once it has ended or needs an operator."""

        def look() -> Any:
            shown = self.show(gid)
            is_over = shown.get("state") in ("committed", "aborted", "mixed")
            return (is_over or shown.get("stuck")) and shown

        return eventually(look)

    def pauses_at(self, gid: str, branch: str) -> None:
        """Returns once the run is paused there. It must not have begun to abort."""
        shown = self.halted(gid)
        stuck = [one["name"] for one in shown["branches"] if one["state"] == "stuck"]
        assert (shown["outcome"], stuck) == ("unknown", [branch]), shown

    def command(self, gid: str, verb: str, **body: object) -> None:
        response = self.http.post(f"/v1/transactions/{gid}:{verb}", json=body)
        assert response.is_success, response.text

    def store(self, definition: dict[str, Any]) -> None:
        response = self.http.put(f"/v1/sagas/{definition['name']}", json=definition)
        assert response.is_success, response.text

    def begin(self, saga: str, gid: str, **fields: object) -> None:
        """Starts a run of a stored saga, which may abort at once."""
        body = {"gid": gid, "wait": "none", **fields}
        response = self.http.post(f"/v1/sagas/{saga}:run", json=body)
        assert response.json().get("gid") == gid, response.text

    def waits_at(self, gid: str, branch: str) -> None:
        """Returns once the run waits there for a signal or a time."""

        def look() -> bool:
            shown = self.show(gid)
            return any(wait["branch"] == branch for wait in shown.get("waiting", []))

        eventually(look)
