"""Handlers for Handfast's calls in Django."""

from __future__ import annotations

import functools
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any, Literal

from django.conf import settings
from django.core.exceptions import RequestDataTooBig
from django.db import connections
from django.db.transaction import atomic, non_atomic_requests
from django.http import HttpRequest, HttpResponse
from django.urls import Resolver404, get_urlconf, path, resolve
from django.utils.deprecation import MiddlewareMixin
from django.views.decorators.csrf import csrf_exempt

from . import wire
from ._call import Call
from ._frameworks import retry_later
from ._frameworks.django_joins import RequestAtomic, mark_error_response, read_body
from ._frameworks.joined_request import respond
from ._http import Request, Response, declared_length, of_asgi, of_wsgi
from ._io import block
from ._serving.call_hook import CallHook
from ._serving.database import GuardedWork
from ._serving.error_text import DescribeError
from ._steps.handlers import BODY_BYTES_MAX, STEPS_ATTRIBUTE, BaseSteps, Work
from ._waiting import own_steps
from .barrier import Settled
from .client import Handfast
from .joining import require_kind
from .saga import Saga
from .signature import Secrets, Verifier

__all__ = ["ErrorMiddleware", "Steps", "joins"]

View = Callable[..., HttpResponse]


class Steps(BaseSteps):
    """Makes views with the signature check, a transaction and the barrier."""

    def __init__(
        self,
        database: str = "default",
        *,
        secret: Secrets | Verifier | Literal[False] | None,
        body_bytes_max: int = BODY_BYTES_MAX,
        around_call: CallHook | None = None,
        describe_error: DescribeError | None = None,
    ) -> None:
        """`database` is the alias of the database that the handlers change.

        `secret` is the resource's signing secret, or `False` if only Handfast can reach the
        service. `None`, as from an unset variable, also checks no signature, and warns.
        A body above `body_bytes_max` is not read, and gets 413.
        `around_call` makes a context manager from each call's `CallInfo`, as in a worker.
        `describe_error` gives the text that the node gets for an exception, besides its type.
        """
        super().__init__(
            database,
            secret=secret,
            body_bytes_max=body_bytes_max,
            around_call=around_call,
            describe_error=describe_error,
        )
        own_steps.add_route(self)

    def _is_in_request(self) -> bool:
        # The signal `request_started` would miss the first request, which imports the views.
        return get_urlconf() is not None

    def _has_handler(self, method: str, path: str) -> bool:
        try:
            return getattr(resolve(path).func, STEPS_ATTRIBUTE, None) is self
        except Resolver404:
            return False

    def handler(self, work: Callable[..., object]) -> View:
        """Makes a view of `work(call, db, **path_parameters)`; `db` is Django's connection.

        The work returns its response as a JSON value, or raises `Refused`.
        """

        @functools.wraps(work)
        def view(request: HttpRequest, *args: Any, **arguments: Any) -> HttpResponse:
            return self._view(request, lambda call, db: work(call, db, *args, **arguments))

        vars(view)[STEPS_ATTRIBUTE] = self
        return self._exempt(view)

    def mount(self, urlpatterns: list[Any], *sagas: Saga) -> None:
        """Serves the functions of these sagas, behind one pattern at their prefix."""

        def view(request: HttpRequest, prefix: str, rest: str) -> HttpResponse:
            respond = functools.partial(self._respond_saga_blocking, path=f"{prefix}/{rest}")
            return self._serve(request, respond)

        names = self._add_sagas(sagas, [getattr(one, "name", None) for one in urlpatterns])
        for prefix, name in names.items():
            route = f"{prefix[1:]}/<path:rest>"
            urlpatterns.append(path(route, self._exempt(view), {"prefix": prefix}, name))

    @property
    def ask(self) -> View:
        """The view that tells Handfast whether an outbox's transaction has committed."""
        return self._exempt(lambda request: self._view(request, None))

    def _exempt(self, view: View) -> View:
        # Handfast has neither a session nor a form, and the view commits by itself.
        for alias in {self._database, *(connections if settings.configured else [])}:
            view = non_atomic_requests(alias)(view)
        exempt: View = csrf_exempt(view)
        vars(exempt)["login_required"] = False
        return exempt

    async def _run_guarded(
        self, call: Call, source: Any, work: GuardedWork, isolation: wire.Isolation | None = None
    ) -> Settled:
        # `ATOMIC_REQUESTS` of other databases would see no error, and would hold external steps.
        with ExitStack() as stack:
            for alias, database in connections.settings.items():
                if database["ATOMIC_REQUESTS"] and alias != source:
                    stack.enter_context(atomic(alias))
            return await super()._run_guarded(call, source, work, isolation)

    def _view(self, request: HttpRequest, work: Work | None) -> HttpResponse:
        return self._serve(request, lambda read: self.respond(read, work))

    def _serve(self, request: HttpRequest, respond: Callable[[Request], Response]) -> HttpResponse:
        body = _body(request, self._body_bytes_max)
        if body is None:
            return _response(self._too_long())
        scope = getattr(request, "scope", None)
        read = of_asgi(scope, body) if scope else of_wsgi(request.META, body, request.path)
        return _response(respond(read))


def _body(request: HttpRequest, limit: int) -> bytes | None:
    """`None` if it is too long."""
    length = declared_length(request.headers)
    try:
        if length is None:
            # Middleware may still want `request.body`, which raises after `read` without this.
            vars(request)["_body"] = request.read(limit + 1)
            length = len(request.body)
        return request.body if length <= limit else None
    except RequestDataTooBig:
        return None


class ErrorMiddleware(MiddlewareMixin):
    """Responds to `LockHeld` with 409, and to `Busy` with 429, so that a retry can work.

    Under an idempotency key, it does so only if the key's rule lets the request run again.
    """

    def process_exception(self, request: HttpRequest, error: Exception) -> HttpResponse | None:
        if isinstance(error, retry_later.ERRORS):
            environ_or_scope = getattr(request, "scope", None) or request.META
            return _response(retry_later.response_in(environ_or_scope, error))
        return None


def joins(hf: Handfast, database: str = "default") -> Callable[[View], View]:
    """Runs a view in its caller's transaction, which it gets as the keyword `tx`.

    The view can join the alias `database` in spite of `ATOMIC_REQUESTS`, before its first write.
    """

    def decorate(view: View) -> View:
        require_kind(view, is_async=False)

        @functools.wraps(view)
        def joined(request: HttpRequest, *args: Any, **arguments: Any) -> HttpResponse:
            async def handle(tx: Any) -> HttpResponse:
                tx._run.before_join = request_atomic.give_way
                response = view(request, *args, tx=tx, **arguments)
                read_body(response)
                return response

            def refuse(response: Response) -> HttpResponse:
                request_atomic.roll_back_all(request)
                return _response(response)

            mark_later = functools.partial(mark_error_response, request)
            with RequestAtomic(view, database) as request_atomic:
                return block(respond(hf, request, handle, refuse, mark_later))

        # `wraps` has shared this set with the view, whose own exemptions must stay known.
        vars(joined)["_non_atomic_requests"] = set(getattr(view, "_non_atomic_requests", ()))
        return non_atomic_requests(database)(joined)

    return decorate


def _response(response: Response) -> HttpResponse:
    return HttpResponse(response.body, status=response.status, headers=dict(response.headers))
