"""The application's hook around each call of a function. It observes, and changes no result."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from .._call import Call, Kind
from .._local.watch import Misuse
from .._parent import as_parent
from ..saga import Step


@dataclass(frozen=True)
class CallInfo:
    """The argument of `around_call`. A plain handler has no `saga`, and its branch as `step`."""

    gid: str
    saga: str | None
    step: str
    verb: Kind
    attempt: int
    traceparent: str | None
    tracestate: str | None


CallHook = Callable[[CallInfo], AbstractContextManager[Any]]


@contextmanager
def around(hook: CallHook | None, call: Call, step: Step[..., Any] | None = None) -> Iterator[None]:
    """Also makes a step's run the parent of the sagas that it starts."""
    is_step = call.kind in ("do", "try") and (step is None or step._branch["kind"] == "step")
    with as_parent(call.gid if is_step else None), _hooked(hook, call, step):
        yield


def _hooked(
    hook: CallHook | None, call: Call, step: Step[..., Any] | None
) -> AbstractContextManager[None]:
    if hook is None:
        return nullcontext()
    saga = step._saga.name if step and step._saga else None
    name = step.name if step else call.branch
    trace = call.traceparent, call.tracestate
    return _observed(hook, CallInfo(call.gid, saga, name, call.kind, call.attempt, *trace))


@contextmanager
def _observed(hook: CallHook, info: CallInfo) -> Iterator[None]:
    stack = ExitStack()
    try:
        stack.enter_context(hook(info))
    except Exception as error:
        # Even a `Refused` only fails the attempt, because it is not the function's.
        why = f"`around_call` has raised {type(error).__name__}, so the function has not run"
        raise Misuse(f"{why}: it must return a context manager for `with`") from error
    try:
        yield
    except BaseException as error:
        _leave(stack, error)
        raise
    _leave(stack, None)


def _leave(stack: ExitStack, error: BaseException | None) -> None:
    try:
        if error is None:
            stack.close()
        else:
            stack.__exit__(type(error), error, error.__traceback__)
    except Exception as failure:
        if failure is not error:
            logging.getLogger("handfast").exception("`around_call` has failed after the function")
