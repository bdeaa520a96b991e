"""The responses to errors that pass by themselves. Idempotency keys store neither status."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from .._http import Response, problem
from ..errors import Busy, LockHeld

ERRORS = (LockHeld, Busy)


def status_of(error: Exception) -> int:
    return 409 if isinstance(error, LockHeld) else 429


def response_in(environ_or_scope: Mapping[str, Any], error: Exception) -> Response:
    """Under an idempotency key, its rule decides whether the request may run again."""
    run = environ_or_scope.get("handfast.run")
    response: Response = run._response_to(error) if run else response_to(error)
    return response


def response_to(error: Exception) -> Response:
    # The node's text names locks and their owners, which are not for the application's users.
    logging.getLogger("handfast").warning("a request is told to retry: %s", error)
    if isinstance(error, LockHeld):
        cause = "lock_held", "The resource is in use.", "another request holds its lock"
    else:
        cause = "busy", "The service is busy.", "it cannot take this request now"
    cure = "Send it again after the time in Retry-After."
    response = problem(status_of(error), *cause, cure, retryable=True)
    response.headers.append(("retry-after", "1"))
    return response
