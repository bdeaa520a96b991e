"""Learns of exceptions that Flask and Django turn into a 500 before the middleware sees them."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any


def watch_frameworks() -> None:
    """Both send a signal only for an exception that no handler of the application has taken."""
    if "flask" in sys.modules:
        import flask

        # Before version 2.3, Flask has signals only if blinker is installed.
        with suppress(RuntimeError):
            flask.got_request_exception.connect(_note_in_flask)
    if "django" in sys.modules:
        from django.core.signals import got_request_exception

        got_request_exception.connect(_note_in_django)


def _note_in_flask(_: object, exception: BaseException, **__: object) -> None:
    import flask

    _note(flask.request.environ, exception)


def _note_in_django(request: Any = None, **_: object) -> None:
    _note(getattr(request, "scope", None) or getattr(request, "META", {}), sys.exc_info()[1])


def _note(environ_or_scope: Mapping[str, Any], error: BaseException | None) -> None:
    if run := environ_or_scope.get("handfast.run"):
        run._unhandled_error = error
