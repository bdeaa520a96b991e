"""The responses to errors that pass by themselves. Idempotency keys store neither status."""

from __future__ import annotations

import logging

from .._http import Response, problem
from ..errors import Busy, LockHeld

ERRORS = (LockHeld, Busy)


def response_to(error: Exception) -> Response:
    # The node's text names locks and their owners, which are not for the application's users.
    logging.getLogger("handfast").warning("a request is told to retry: %s", error)
    if isinstance(error, LockHeld):
        cause = 409, "lock_held", "The resource is in use.", "another request holds its lock"
    else:
        cause = 429, "busy", "The service is busy.", "it cannot take this request now"
    response = problem(*cause, "Send it again after the time in Retry-After.", retryable=True)
    response.headers.append(("retry-after", "1"))
    return response
