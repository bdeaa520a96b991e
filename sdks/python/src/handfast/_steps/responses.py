"""The responses to Handfast's calls. `Handfast-Answer` tells them from those of a page in front."""

from __future__ import annotations

import logging
from urllib.parse import quote

from .._call import Call
from .._http import Response, problem
from .._local.watch import Misuse
from .._serving.error_text import DescribeError, described
from ..barrier import BarrierError, Settled
from ..errors import RetryLater

_log = logging.getLogger("handfast")

_DESCRIPTION_LENGTH_MAX = 700
_ANSWERS = {200: "done", 202: "done", 409: "refused", 412: "failed"}
_PROBLEMS = {
    "late": ("late_call", "The call is too late.", "it came after its undo or cancel"),
    "missing": ("no_try", "There is nothing to confirm.", "no try of this branch was done"),
    "contradicted": (
        "contradicted",
        "The branch has ended the other way.",
        "confirm and cancel came for the same branch",
    ),
}


def _marked(response: Response, answer: str) -> Response:
    response.headers.append(("handfast-answer", answer))
    return response


def of_result(settled: Settled) -> Response:
    if settled.state in _PROBLEMS:
        response = problem(settled.status, *_PROBLEMS[settled.state], cure="")
    else:
        headers = [("content-type", "application/json")] if settled.body else []
        response = Response(settled.status, headers, settled.body)
    return _marked(response, _ANSWERS[response.status])


def rejected(status: int, code: str, title: str, detail: str, cure: str) -> Response:
    return _marked(problem(status, code, title, detail, cure), "rejected")


def failed(
    call: Call,
    path: str,
    error: Exception,
    describe: DescribeError | None,
    function: str | None = None,
) -> Response:
    """Logs the error. A web framework's response to it could pass for a refusal or a success."""
    text = "the %s of %s has failed (gid %s, branch %s, attempt %d)"
    _log.error(text, call.kind, path, call.gid, call.branch, call.attempt, exc_info=error)
    # The node stores this body, and the text of the application's error may hold secrets.
    detail = f"the {call.kind} has raised {type(error).__name__}"
    if describe is None and isinstance(error, Misuse | BarrierError):
        detail = str(error)
    elif describe and (description := described(describe, error)):
        detail += f": {description[:_DESCRIPTION_LENGTH_MAX]}"
    cure = "See the application's log. Handfast calls again."
    response = problem(
        500, "handler_failed", "The function has failed.", detail, cure, retryable=True
    )
    if function:
        response.headers.append(("handfast-function", quote(function, safe="")))
    return _marked(response, "failed")


def missing_handler(call: Call, path: str) -> Response:
    detail = f"this instance has no function for the {call.kind} of {path}"
    cure = "Wait for the deployment to end, or mount this version again."
    return _too_early("not-started", "missing_handler", "No such function.", detail, cure)


def in_progress() -> Response:
    detail, cure = "another attempt of this step is running", "Call again."
    return _too_early("in-progress", "in_progress", "The step is running.", detail, cure)


def retry_later(call: Call, path: str, later: RetryLater) -> Response:
    """With `not-started`, an abort would skip the undo of what the function has done so far."""
    text = "the %s of %s asks to be called later (gid %s, branch %s, attempt %d): %s"
    _log.info(text, call.kind, path, call.gid, call.branch, call.attempt, later)
    title, detail = "The function cannot run now.", f"the {call.kind} has raised RetryLater"
    cure = "Call again after the time in Retry-After."
    return _too_early("in-progress", "retry_later", title, detail, cure, later._after_ms)


def _too_early(
    answer: str, code: str, title: str, detail: str, cure: str, after_ms: int = 500
) -> Response:
    # 404 would make the branch stuck, 429 slow down all calls, and 503 use up an attempt.
    response = problem(425, code, title, detail, cure, retryable=True)
    response.headers.append(("retry-after", str(after_ms / 1000).removesuffix(".0")))
    return _marked(response, answer)
