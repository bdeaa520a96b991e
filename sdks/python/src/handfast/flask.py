"""Handlers for Handfast's calls in Flask."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

import flask

from ._http import of_wsgi
from ._steps import BaseSteps, Work

__all__ = ["Steps"]


class Steps(BaseSteps):
    """Makes views with the signature check, a transaction and the barrier."""

    def handler(self, work: Callable[..., object]) -> Callable[..., flask.Response]:
        """Makes a view of `work(call, db, **path_parameters)`.

        The work returns its response as a JSON value, or raises `Refused`.
        """

        @functools.wraps(work)
        def view(**arguments: Any) -> flask.Response:
            return self._view(functools.partial(work, **arguments))

        return view

    def ask(self) -> flask.Response:
        """The view that tells Handfast whether an outbox's transaction has committed."""
        return self._view(None)

    def _view(self, work: Work | None) -> flask.Response:
        response = self.respond(of_wsgi(flask.request.environ, flask.request.get_data()), work)
        return flask.Response(response.body, response.status, response.headers)
