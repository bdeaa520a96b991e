"""Calls of an application's start-up, which `start_without_node` lets finish in the background."""

from __future__ import annotations

import copy
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress

from .._io import Backoff, Flow, block
from ..errors import HandfastError, MissingHandlers, Unknown
from .lease_renewal import may_pass
from .node_calls import Deferred, Link

_log = logging.getLogger("handfast")
_PAUSE_SECONDS_MAX = 1.0
# A closed client is noticed between two attempts.
_ATTEMPT_SECONDS = 3.0


async def now_or_later[T](link: Link, task: str, work: Callable[[Link], Flow[T]]) -> T | None:
    """Returns `None` if the work is left to a thread. `link.deferred[task]` then has it.

    `task` names the work in the log. The work must be safe to repeat.
    """
    if not link.start_without_node:
        return await work(link)
    if earlier := link.deferred.pop(task, None):
        earlier.ended.cancel()
    # A node that is up refuses a wrong definition at the start, as without the option.
    impatient = copy.copy(link)
    impatient.timeout = 0
    try:
        return await work(impatient)
    except (HandfastError, Unknown) as error:
        if not _may_pass(error):
            raise
        _log.warning("%s waits for the node: %s", task, error)
    deferred = link.deferred[task] = Deferred(work, Future())
    arguments = (link.blocking_copy(), task, deferred)
    threading.Thread(target=_finish, args=arguments, name="handfast", daemon=True).start()
    return None


def cancel_deferred(link: Link) -> None:
    for task, deferred in list(link.deferred.items()):
        if not deferred.ended.done() and deferred.ended.cancel():
            _log.warning("%s is given up, because its client is closed", task)


def _may_pass(error: HandfastError | Unknown) -> bool:
    return may_pass(error) and not isinstance(error, MissingHandlers)


def _finish(link: Link, task: str, deferred: Deferred) -> None:
    link.timeout = _ATTEMPT_SECONDS
    # The client may be closed at any time, which cancels the future.
    with suppress(InvalidStateError):
        try:
            _repeat(link, deferred)
        except Exception as error:
            _log.error("%s has failed, and is not tried again: %s", task, error)
            deferred.ended.set_exception(error)
        else:
            deferred.ended.set_result(None)
            _log.info("%s is done", task)
        finally:
            block(link.io.close())


def _repeat(link: Link, deferred: Deferred) -> None:
    backoff = Backoff(0.05, _PAUSE_SECONDS_MAX)
    while not deferred.ended.cancelled():
        try:
            block(deferred.work(link))
            return
        except (HandfastError, Unknown) as error:
            if not _may_pass(error):
                raise
        time.sleep(backoff.pause())
