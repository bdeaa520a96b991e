"""The two places at which a saga's functions run, so that one scenario serves for both."""

import re
from dataclasses import dataclass
from typing import Any

import httpx

from . import PATIENCE, eventually
from .application import ORDER, Application, with_body
from .functions import Json
from .relay import Relay, Request
from .workers import worker_saga


def misfit(body: bytes) -> bytes:
    """Gives the input another type, as a deployment with a wrong validator would see it."""
    # In a worker's call, the arguments are a JSON text, whose quotes are escaped.
    return re.sub(rb'(\\?")count\1:\s*2', rb"\1count\1:\1two\1", body)


@dataclass
class Route(Application):
    network: Relay
    """Stands between the program and the node."""

    def launch(self, saga: Json) -> None:
        """Deploys the saga, and starts a run whose gid is its name."""
        self.deploy(saga)
        self.node.begin(self.name, self.name, input=ORDER)

    def definition(self, saga: Json) -> Any:
        return self.run("code_definition", saga)["definition"]

    def spoil_inputs(self) -> None:
        self.service.rule = lambda call: self.service.forward(with_body(call, misfit(call.body)))

    def mend_inputs(self) -> None:
        self.service.rule, self.network.rule = self.service.forward, self.network.forward

    def stop(self) -> None:
        """A route needs no end."""


@dataclass
class Worker(Route):
    is_working: bool = False

    def saga(self, *branches: Json, version: int = 1) -> Json:
        saga = worker_saga(self.name, list(branches), version)
        # With a schema in place of its type, TypeScript has nothing that checks a value.
        if "derived_schemas" in self.program.covers:
            del saga["input"]
        return saga

    def register(self, *sagas: Json, **fields: Any) -> Any:
        fields |= {"database": self.database.url, "hook": self.functions.relay.url}
        said = self.run("code_work", *sagas, timeout_ms=PATIENCE * 1000, **fields)
        self.is_working = said == {"working": True}
        return said

    def deploy(self, *sagas: Json, program: object = None) -> str:
        assert (said := self.register(*sagas)) == {"working": True}, said
        # A worker may store its sagas in the background.
        eventually(lambda: self.node.http.get(f"/v1/sagas/{self.name}").is_success)
        return ""

    def spoil_inputs(self) -> None:
        def spoil(request: Request) -> httpx.Response:
            response = self.network.forward(request)
            is_spoilt = self.network.rule is spoil and request.path.endswith(":poll")
            content = misfit(response.content) if is_spoilt else response.content
            return httpx.Response(response.status_code, headers=response.headers, content=content)

        self.network.rule = spoil

    def stop(self) -> None:
        if self.is_working:
            self.is_working = False
            assert (said := self.run("code_stop")) == {"working": False}, said
