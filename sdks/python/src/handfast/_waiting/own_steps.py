"""Warns when a view waits for steps that its own application serves.

It never ends the wait, because another thread or replica may serve the steps, however slowly.
"""

from __future__ import annotations

import logging
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from .. import json, wire

_log = logging.getLogger("handfast")


class Route(Protocol):
    """The steps that a WSGI application serves."""

    def _is_in_request(self) -> bool: ...

    def _has_saga(self, name: str) -> bool: ...

    def _has_handler(self, method: str, path: str) -> bool: ...


_unwarned_routes: dict[int, weakref.ref[Route]] = {}


def add_route(route: Route) -> None:
    _unwarned_routes[id(route)] = weakref.ref(route)


def _routes_of_request() -> list[Route]:
    routes = [weak() for weak in _unwarned_routes.copy().values()]
    return [route for route in routes if route and route._is_in_request()]


def warn_of_saga(name: str) -> None:
    for route in _routes_of_request():
        if route._has_saga(name):
            _warn(route, f"the saga `{name}`")


def warn_of_branches(branches: Iterable[Mapping[str, Any]]) -> None:
    for branch in branches if _routes_of_request() else ():
        call = branch.get("do") or branch.get("try")
        _warn_of_call(branch, call.get("call") if isinstance(call, Mapping) else call)


def warn_of_step(branch_json: bytes) -> None:
    if _routes_of_request():
        warn_of_branches([json.loads(branch_json)])


def warn_of_run(run: wire.Transaction) -> None:
    warn_of_saga(run.get("saga", "").partition("@")[0])
    for branch in run.get("branches", []):
        for call in branch.get("calls", []):
            _warn_of_call(branch, call["call"])


def _warn_of_call(branch: Mapping[str, Any], call: object) -> None:
    if not isinstance(call, str) or branch.get("kind") == "deliver":
        return
    method, _, target = call.partition(" ")
    for route in _routes_of_request():
        if route._has_handler(method, target.partition("?")[0]):
            _warn(route, f"the branch `{branch.get('name')}`")


def _warn(route: Route, awaited: str) -> None:
    if _unwarned_routes.pop(id(route), None):
        _log.warning(
            "a view waits for %s, which this application serves. If all threads of the web server "
            "wait, none is left for the steps: use `start` or `start_saga` without waiting, or run "
            "the steps in a worker",
            awaited,
        )
