"""What a view under `joins` needs of Django: its request's transaction, its body, its errors."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from asgiref.sync import async_to_sync
from django.core.handlers import exception
from django.db import connections, transaction
from django.http import HttpRequest

from .._local.writes import may_write
from . import lazy_values, streamed_body

_DECLINED = "_handfast_declined"


class RequestAtomic:
    """The `atomic` of ATOMIC_REQUESTS, from which the view is exempt so that it can join.

    It gives way to `tx.join` if it has only read. If the view never joins this database, it ends
    as Django's own would.
    """

    def __init__(self, view: Callable[..., Any], alias: str) -> None:
        self._view, self._alias = view, alias
        self._atomic: transaction.Atomic | None = None
        self._has_read = self._has_written = self._must_roll_back = False

    def __enter__(self) -> RequestAtomic:
        if self._alias in _atomic_aliases(self._view):
            self._db: Any = connections[self._alias]
            if not self._db.in_atomic_block:
                self._atomic = transaction.atomic(self._alias)
                self._atomic.__enter__()
                # First, because `execute_wrapper` removes the last one, whoever has added it.
                self._db.execute_wrappers.insert(0, self._execute)
        return self

    def __exit__(self, kind: Any, error: BaseException | None, traceback: Any) -> None:
        atomic, self._atomic = self._atomic, None
        if atomic:
            self._db.execute_wrappers.remove(self._execute)
            if self._must_roll_back:
                transaction.set_rollback(True, self._alias)
            atomic.__exit__(kind, error, traceback)

    def _execute(self, execute: Callable[..., Any], sql: Any, *arguments: Any) -> Any:
        self._has_read = True
        self._has_written |= may_write(str(sql), is_mysql=self._db.vendor == "mysql")
        return execute(sql, *arguments)

    def give_way(self, db: Any) -> None:
        """Runs before `db` joins."""
        if self._atomic is None or db is not self._db:
            return
        # The view may catch the error, and respond.
        self._must_roll_back = True
        if db.savepoint_ids:
            raise ValueError("the connection is in a transaction already: leave `atomic` first")
        if self._has_work():
            raise RuntimeError(
                f"the view has written to `{self._alias}`, or locked rows there, before `tx.join`, "
                "and that work cannot become part of the branch: call `tx.join` first"
            )
        self._must_roll_back = False
        self.__exit__(None, None, None)

    def _has_work(self) -> bool:
        if self._has_written or self._db.needs_rollback or self._db.run_on_commit:
            return True
        if not (self._has_read and self._db.vendor == "postgresql"):
            return False
        # A query may have called a function that writes.
        with self._db.cursor() as cursor:
            cursor.execute("SELECT txid_current_if_assigned()")
            return cursor.fetchone()[0] is not None

    def roll_back_all(self, request: HttpRequest) -> None:
        """For an exception that becomes a response here, so that no `atomic` sees it."""
        aliases = _atomic_aliases(getattr(request.resolver_match, "func", self._view))
        for alias in [*aliases, self._alias] if self._atomic else aliases:
            if connections[alias].in_atomic_block:
                transaction.set_rollback(True, alias)


def _atomic_aliases(view: object) -> list[str]:
    exempt = getattr(view, "_non_atomic_requests", ())
    entries = connections.settings.items()
    return [alias for alias, one in entries if one.get("ATOMIC_REQUESTS") and alias not in exempt]


def read_body(response: Any) -> None:
    """A file writes nothing, so it stays a stream."""
    # Django REST framework renders `data` after the view.
    is_unrendered = not getattr(response, "is_rendered", True)
    if is_unrendered and hasattr(response, "data") and response.status_code < 400:
        response.data = lazy_values.read_all(response.data)
    if getattr(response, "streaming", False) and not getattr(response, "file_to_stream", None):
        if getattr(response, "is_async", False):
            chunks = async_to_sync(streamed_body.read_async)(response.streaming_content)
            response.streaming_content = streamed_body.replay(chunks)
        else:
            response.streaming_content = streamed_body.read(response.streaming_content)


def mark_error_response(request: Any, mark: Callable[[Any], Any]) -> None:
    """The exception must pass the view's decorators and the middleware, which may handle it.

    Django has no signal for the response that it then makes, so its function is wrapped.
    """
    # Django REST framework wraps the request, and has a view object for each one.
    vars(getattr(request, "_request", request))[_DECLINED] = mark
    if rest_view := getattr(request, "parser_context", {}).get("view"):
        handle = rest_view.handle_exception
        rest_view.handle_exception = lambda error: mark(handle(error))
    convert = exception.response_for_exception
    if getattr(convert, "func", None) is not _marking:
        vars(exception)["response_for_exception"] = functools.partial(_marking, convert)


def _marking(convert: Callable[..., Any], request: HttpRequest, exc: Exception) -> Any:
    response, mark = convert(request, exc), vars(request).get(_DECLINED)
    return mark(response) if mark else response
