"""Handlers for Handfast's calls in Django."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from django.db.transaction import non_atomic_requests
from django.http import HttpRequest, HttpResponse
from django.views.decorators.csrf import csrf_exempt

from ._http import of_asgi, of_wsgi
from ._steps import BaseSteps, Work
from .signature import Secrets, Verifier

__all__ = ["Steps"]

View = Callable[..., HttpResponse]


class Steps(BaseSteps):
    """Makes views with the signature check, a transaction and the barrier."""

    def __init__(self, database: str = "default", *, secret: Secrets | Verifier | None) -> None:
        """`database` is the alias of the database that the handlers change.

        `secret` is the resource's signing secret. With `None`, anybody can call the handlers.
        """
        super().__init__(database, secret=secret)

    def handler(self, work: Callable[..., object]) -> View:
        """Makes a view of `work(call, db, **path_parameters)`; `db` is Django's connection.

        The work returns its response as a JSON value, or raises `Refused`.
        """

        @functools.wraps(work)
        def view(request: HttpRequest, *args: Any, **arguments: Any) -> HttpResponse:
            return self._view(request, lambda call, db: work(call, db, *args, **arguments))

        return self._exempt(view)

    @property
    def ask(self) -> View:
        """The view that tells Handfast whether an outbox's transaction has committed."""
        return self._exempt(lambda request: self._view(request, None))

    def _exempt(self, view: View) -> View:
        # Handfast has neither a session nor a form, and the view commits by itself.
        exempt: View = csrf_exempt(non_atomic_requests(self._database)(view))
        vars(exempt)["login_required"] = False
        return exempt

    def _view(self, request: HttpRequest, work: Work | None) -> HttpResponse:
        scope, body = getattr(request, "scope", None), request.body
        read = of_asgi(scope, body) if scope else of_wsgi(request.META, body, request.path)
        response = self.respond(read, work)
        return HttpResponse(response.body, status=response.status, headers=dict(response.headers))
