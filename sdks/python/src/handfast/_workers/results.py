"""The results that a worker reports, as fields of the protocol."""

from __future__ import annotations

import contextlib
import os
import sysconfig
import traceback
from types import TracebackType
from typing import Any

from .. import json
from .._sagas.values import OMITTED
from .._serving.error_text import DescribeError, described
from ..barrier import BarrierError, Settled
from ..errors import RetryLater

Result = dict[str, Any]

NOT_STARTED: Result = {"outcome": "not_started"}

OMITTED_OUTPUT = json.dumps({OMITTED: True})
_OUTPUT_BYTES_MAX = 256 << 10
_EXCEPTION_BYTES_MAX = 3000
_TYPE_BYTES_MAX = 100
_MESSAGE_BYTES_MAX = 700
_CAUSE_BYTES_MAX = 300
_CAUSES_MAX = 4
_SDK = os.path.dirname(os.path.dirname(__file__)) + os.sep
_LIBRARIES = tuple(sysconfig.get_path(name) + os.sep for name in ("stdlib", "purelib", "platlib"))


def done(output: bytes) -> Result:
    body = OMITTED_OUTPUT if len(output) > _OUTPUT_BYTES_MAX else output.decode()
    return {"outcome": "done", "body": body or "null"}


def refused(body: bytes, *, needs_undo: bool = False) -> Result:
    return {"outcome": "refused", "body": body.decode() or "null", "needs_undo": needs_undo}


def of_barrier(settled: Settled) -> Result:
    if settled.status == 200:
        return done(settled.body)
    if settled.state == "refused":
        return refused(settled.body)
    if settled.state == "late":
        return refused(b'{"code":"late_call","detail":"the call came after its undo"}')
    raise BarrierError(f"the barrier's row does not fit the call: {settled.state}")


def failed(
    error: BaseException, cancelled_for: str | None = None, describe: DescribeError | None = None
) -> Result:
    kind = _cut(type(error).__name__, _TYPE_BYTES_MAX)
    message = described(describe, error) if describe else _message(error)
    if message is None:
        return {"outcome": "failed", "exception": {"type": kind, "message": ""}}
    if cancelled_for and message != cancelled_for:
        message = f"cancelled ({cancelled_for}): {message}".removesuffix(": ")
    message = _cut(message, _MESSAGE_BYTES_MAX)
    limit = _EXCEPTION_BYTES_MAX - len((kind + message).encode())
    stack = _stack(error, limit, quotes_causes=describe is None)
    return {"outcome": "failed", "exception": {"type": kind, "message": message, "stack": stack}}


def retry_later(later: RetryLater, describe: DescribeError | None = None) -> Result:
    text = described(describe, later) if describe else _message(later)
    message = _cut(text or "", _MESSAGE_BYTES_MAX)
    exception = {"type": _cut(type(later).__name__, _TYPE_BYTES_MAX), "message": message}
    return {"outcome": "failed", "exception": exception, "retry_after_ms": later._after_ms}


def substitute(result: Result, why: str) -> Result | None:
    """What is still true, and shorter, if the node or a proxy has refused to read `result`."""
    if result["outcome"] == "done" and result["body"] != OMITTED_OUTPUT:
        return {"outcome": "done", "body": OMITTED_OUTPUT}
    if result["outcome"] == "refused":
        return failed(RuntimeError(f"the function's refusal could not be reported: {why}"))
    return None


def _cut(text: str, limit: int) -> str:
    """Also replaces lone surrogates, which are no valid Unicode."""
    data = text.encode(errors="backslashreplace")
    return data.decode() if len(data) <= limit else data[: limit - 3].decode(errors="ignore") + "…"


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "its message cannot be read"


def _stack(error: BaseException, limit: int, *, quotes_causes: bool) -> str:
    """The frames of the error, and then its causes with theirs. Long stacks lose their middle."""
    parts = []
    for one in _with_causes(error):
        quote = f": {_cut(_message(one), _CAUSE_BYTES_MAX)}" if quotes_causes else ""
        parts.append((f"Caused by {type(one).__name__}{quote}", _frames(one)))
    if len(parts) == 1 and not parts[0][1]:
        return ""
    parts[0] = "Traceback (most recent call last):", parts[0][1]
    for count in (16, 6, 3, 2, 1):
        text = "".join(f"{title}\n{_shortened(frames, count)}" for title, frames in parts).rstrip()
        if len(text.encode(errors="backslashreplace")) <= limit:
            break
    return _cut(text, limit)


def _with_causes(error: BaseException) -> list[BaseException]:
    chain = [error]
    while (cause := _cause(chain[-1])) is not None and all(cause is not one for one in chain):
        chain.append(cause)
    return chain if len(chain) <= _CAUSES_MAX else [*chain[: _CAUSES_MAX - 1], chain[-1]]


def _cause(error: BaseException) -> BaseException | None:
    if isinstance(error, BaseExceptionGroup):
        first: BaseException = error.exceptions[0]
        return first
    if error.__cause__ is not None or error.__suppress_context__:
        return error.__cause__
    return error.__context__


def from_application(error: BaseException) -> TracebackType | None:
    """The error's traceback from the application's first frame, if it has one."""
    first = error.__traceback__
    while first and _is_of_sdk(first.tb_frame.f_code.co_filename):
        first = first.tb_next
    return first or error.__traceback__


def _is_of_sdk(filename: str) -> bool:
    return filename.startswith(_SDK) or filename == contextlib.__file__


def _frames(error: BaseException) -> list[traceback.FrameSummary]:
    frames = traceback.extract_tb(error.__traceback__)
    return [one for one in frames if not _is_of_sdk(one.filename)]


def _shortened(frames: list[traceback.FrameSummary], count: int) -> str:
    """Keeps the first frame, the last `count`, and the last `count` of the application's own."""
    own = [at for at, one in enumerate(frames) if not one.filename.startswith(_LIBRARIES)]
    kept = {0, *own[-count:], *range(len(frames))[-count:]}
    lines = []
    for at, one in enumerate(frames):
        if at in kept:
            lines.append(f'  File "{one.filename}", line {one.lineno}, in {one.name}\n')
            lines += [f"    {one.line[:120]}\n"] if one.line else []
        elif at - 1 in kept:
            lines.append("  …\n")
    return "".join(lines)
