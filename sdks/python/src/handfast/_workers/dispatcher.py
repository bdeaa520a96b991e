"""Takes calls, reports their results, and stops, each in a thread of its own.

The threads never run the application's code, so a function that blocks a thread or the event loop,
or waits at a breakpoint, stops no renewal. While one holds the GIL, a second process renews.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import logging
import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence

from .. import wire
from .._io import Backoff, block
from .._link.lease_renewal import may_pass
from .._link.node_calls import Link
from .._sagas.options import CONCURRENCY_MAX
from .._serving import deployment
from ..errors import HandfastError, Unknown
from . import health, results
from .attempt import Attempt
from .executor import Executor, start_thread
from .functions import Functions
from .old_rows import OldRows
from .polls import PAUSE_MAX, Polls, ReportRefused
from .renewer import Renewed, Renewer
from .results import Result

_log = logging.getLogger("handfast")

# JSON's escapes can double the length of a body, and a report may have 512 KiB.
_REPORT_BODY_BYTES_MAX = 240 << 10
_RESULT_OVERHEAD_BYTES = 256
_SEND_AGAIN_SECONDS = 0.1
# How long a worker that stops waits for cancelled functions, and otherwise for the node.
_CANCELLED_SECONDS = 5.0
_UNREPORTED_SECONDS = 60.0
# A signal is noticed between two attempts to start.
_START_ATTEMPT_SECONDS = 3.0


class Dispatcher:
    """A worker's life. `ended` gets its end, or the error that has ended it."""

    def __init__(
        self,
        link: Link,
        functions: Functions,
        concurrency: int,
        grace: float,
        health_address: health.Address | None,
        old_rows: OldRows | None = None,
    ) -> None:
        self._link, self._functions = link, functions
        self._concurrency, self._grace = concurrency, grace
        self._health_address, self._old_rows = health_address, old_rows
        self._health_server = contextlib.ExitStack()
        self._renewer = Renewer()
        self.ended: concurrent.futures.Future[None] = concurrent.futures.Future()
        self.ended.set_running_or_notify_cancel()
        # Reentrant, because a signal's handler takes it.
        self._lock = threading.RLock()
        self._has_reports = threading.Condition(self._lock)
        self._has_alarm = threading.Condition(self._lock)
        self._running: dict[str, Attempt] = {}
        self._running_by_step: Counter[str | None] = Counter()
        self._unreported: dict[str, Attempt] = {}
        self._alarm_at = self._cancel_at = self._give_up_at = math.inf
        self.was_started = self._is_registered = self._is_stopping = self._is_over = False
        self._may_get_calls = False
        """Whether a request is under way that does not tell the node of a stop."""
        self._error: BaseException | None = None

    def start(self, loop: asyncio.AbstractEventLoop | None, *, waits_for_node: bool) -> None:
        with self._lock:
            if self.was_started:
                raise RuntimeError("a worker starts only once: make another with `hf.worker`")
            self.was_started = True
        self._polls = Polls(self._link, self._functions.sagas, self._concurrency)
        self._executor = Executor(self._functions, loop, self._end_attempt)
        try:
            if self._health_address:
                checks = {"/livez": self.is_healthy, "/readyz": self._is_ready}
                self._health_server.enter_context(health.serving(self._health_address, checks))
            self._renewer.start(self._polls.urls, self._link.ca_file)
            self._executor.install_barriers()
            may_defer = self._link.start_without_node and not waits_for_node
            if may_defer:
                self._register_if_node_is_up()
            else:
                self._register(waits_for_node)
        except BaseException:
            self._close()
            self.ended.set_result(None)
            raise
        if may_defer and not self._is_registered:
            start_thread(self._register_and_work, ignores_breakpoints=True)
        else:
            self._start_threads()

    def _register_if_node_is_up(self) -> None:
        """A node that is up refuses a wrong definition at the start, as without the option."""
        self._link.timeout = 0
        try:
            self._register(waits_for_node=False)
        except (HandfastError, Unknown) as error:
            if not may_pass(error):
                raise
            self._polls.note_failure(error)

    def _register_and_work(self) -> None:
        self._end_on_error(functools.partial(self._register, waits_for_node=True))
        # After a refusal or a stop, they only end the worker.
        self._start_threads()

    def _start_threads(self) -> None:
        for work in (self._take_calls, self._report_results):
            start_thread(functools.partial(self._end_on_error, work), ignores_breakpoints=True)
        start_thread(self._keep_time, ignores_breakpoints=True)
        if self._old_rows:
            start_thread(functools.partial(self._old_rows.keep_removing, self._executor))

    def stop(self, *, cancels: bool = False) -> None:
        """Returns at once. With `cancels`, the grace is over."""
        with self._lock:
            self._is_stopping = True
            if self._old_rows:
                self._old_rows.is_stopped.set()
            grace = 0 if cancels else self._grace
            self._cancel_at = min(self._cancel_at, time.monotonic() + grace)
            self._has_reports.notify()
            self._has_alarm.notify()

    def is_healthy(self) -> bool:
        with self._lock:
            now = time.monotonic()
            overdue = sum(now >= one.timeout_at for one in self._running.values())
        return self.was_started and not self.ended.done() and overdue < self._concurrency

    def _is_ready(self) -> bool:
        is_taking = self._is_registered and not self._is_stopping
        return is_taking and self._polls.has_recent_response() and self.is_healthy()

    def _register(self, waits_for_node: bool) -> None:
        if waits_for_node:
            self._link.timeout = _START_ATTEMPT_SECONDS
        while not self._is_stopping:
            try:
                self._polls.check(self._functions.step_limits)
                block(deployment.register(self._link, self._functions.sagas, ()))
                self._is_registered = True
                return
            except (HandfastError, Unknown) as error:
                if not (waits_for_node and may_pass(error)):
                    raise
                self._polls.note_failure(error)
            time.sleep(PAUSE_MAX)

    def _end_on_error(self, work: Callable[[], None]) -> None:
        try:
            work()
        except BaseException as error:
            with self._lock:
                if self._error is None and not self._is_over:
                    _log.error("the worker ends: %s", error)
                    self._error = error
                self.stop(cancels=True)

    def _take_calls(self) -> None:
        backoff = Backoff(0.02, PAUSE_MAX)
        while True:
            with self._lock:
                if is_stopping := self._is_stopping:
                    self._has_alarm.notify()
                self._may_get_calls = not is_stopping
                if self._is_over or self._is_drained():
                    return
                count = 0 if is_stopping else self._free_places()
                limits = self._functions.step_limits.items()
                by_step = {step: limit - self._running_by_step[step] for step, limit in limits}
                self._read_renewer()
                leases = self._leases()
                # A result whose lease has ended frees its place with no news to end the poll.
                is_brief = count <= 0 and any(one.is_lost for one in self._unreported.values())
            polled_at = time.monotonic()
            if response := self._polls.take(
                leases, count, by_step, is_stopping=is_stopping, is_brief=is_brief
            ):
                backoff.reset()
                self._accept(response, polled_at)
            else:
                time.sleep(backoff.pause())

    def _leases(self) -> list[str]:
        """A lease is renewed until its result is settled."""
        held = [*self._running.values(), *self._unreported.values()]
        return [one.lease for one in held if not one.is_lost]

    def _accept(self, response: wire.WorkerOrders, polled_at: float) -> None:
        attempts = [Attempt(call, polled_at) for call in response.get("calls", ())]
        with self._lock:
            leases = self._leases() + [one.lease for one in attempts]
        # This comes first, because a function that has started may keep this thread from running.
        self._renewer.update(self._polls.renewal(leases, polled_at, is_stopping=self._is_stopping))
        with self._lock:
            self._running.update({one.lease: one for one in attempts})
            self._note_renewal(Renewed(polled_at, polled_at, response.get("stop", [])))
        for attempt in attempts:
            self._start_attempt(attempt)
        self._executor.start_tasks()

    def _read_renewer(self) -> None:
        for renewed in self._renewer.take_renewals():
            self._note_renewal(renewed)

    def _note_renewal(self, renewed: Renewed) -> None:
        self._cancel_attempts(renewed.stops)
        for attempt in self._running.values():
            if attempt.polled_at <= renewed.polled_at:
                attempt.renewed_at = max(attempt.renewed_at, renewed.sent_at)
        self._polls.note_renewal(renewed.sent_at)

    def _may_be_lost(self, attempt: Attempt, now: float) -> bool:
        lease = self._polls.lease_seconds
        # The other process renews no sooner, so short functions save the system call.
        if now - attempt.renewed_at >= lease / 3:
            self._read_renewer()
        return attempt.is_lost or now - attempt.renewed_at >= lease

    def _is_drained(self) -> bool:
        return self._is_stopping and not (self._may_get_calls or self._running or self._unreported)

    def _free_places(self) -> int:
        """Results that the node does not take must not pile up without limit."""
        held_max = min(2 * self._concurrency, CONCURRENCY_MAX)
        return min(self._concurrency, held_max - len(self._unreported)) - len(self._running)

    def _start_attempt(self, attempt: Attempt) -> None:
        with self._lock:
            self._running_by_step[attempt.limit_key] += 1
            limit = self._functions.step_limits.get(attempt.limit_key or "", math.inf)
            is_surplus = self._running_by_step[attempt.limit_key] > limit
            # Without its lease, the step may be undone by now.
            if self._is_stopping or is_surplus or self._may_be_lost(attempt, time.monotonic()):
                self._end_attempt(attempt, results.NOT_STARTED)
                return
            if attempt.timeout_at < self._alarm_at:
                self._has_alarm.notify()
        self._executor.start(attempt)

    def _cancel_attempts(self, stops: Sequence[wire.WorkerStop]) -> None:
        with self._lock:
            for stop in stops:
                is_lost = stop["reason"] == "lost"
                if attempt := self._running.get(stop["lease"]):
                    if is_lost and not attempt.is_lost:
                        self._log_loss(attempt, "has lost its lease")
                    attempt.cancel(stop["reason"])
                if attempt := attempt or self._unreported.get(stop["lease"]):
                    attempt.is_lost |= is_lost

    def _log_loss(self, attempt: Attempt, event: str) -> None:
        cause = f"which needs a renewal at the node within `lease_ms`, {self._polls.lease_ms} ms"
        attempt.log(logging.WARNING, f"{event}, {cause}")

    def _end_attempt(self, attempt: Attempt, result: Result) -> None:
        ended_at = time.monotonic()
        with self._lock:
            attempt.has_ended_late = self._may_be_lost(attempt, ended_at)
            if attempt.has_ended_late and not attempt.is_lost:
                self._log_loss(attempt, "may have lost its lease")
            attempt.result = result
            self._running_by_step[attempt.limit_key] -= 1
            self._unreported[attempt.lease] = self._running.pop(attempt.lease)
            self._has_reports.notify()
            if self._is_stopping:
                self._has_alarm.notify()

    def _report_results(self) -> None:
        backoff = Backoff(0.02, PAUSE_MAX)
        while (batch := self._next_report()) is not None:
            if not self._report(batch):
                time.sleep(backoff.pause())
                continue
            backoff.reset()
            with self._lock:
                if self._is_stopping:
                    self._has_alarm.notify()

    def _next_report(self) -> list[Attempt] | None:
        """Waits for results. An empty report only ends the waiting request of a stopping worker."""
        with self._lock:
            has_waited = False
            while not self._is_over:
                now, size, batch = time.monotonic(), 0, list[Attempt]()
                for attempt in (one for one in self._unreported.values() if one.report_at <= now):
                    size += _size(attempt)
                    if batch and size > _REPORT_BODY_BYTES_MAX:
                        break
                    batch.append(attempt)
                # It is repeated, because it may overtake the request that it should end.
                must_announce = self._is_stopping and self._may_get_calls
                if batch or (must_announce and has_waited):
                    return batch
                is_due_soon = must_announce or self._unreported
                self._has_reports.wait(_SEND_AGAIN_SECONDS if is_due_soon else None)
                has_waited = True
        return None

    def _report(self, batch: list[Attempt]) -> bool:
        """Whether the node has responded."""
        sent = [one.report() for one in batch]
        try:
            response = self._polls.report(sent, is_stopping=self._is_stopping)
        except ReportRefused as refusal:
            if len(batch) > 1:
                return all(self._report([one]) for one in batch)
            self._replace_result(batch[0], str(refusal))
            return True
        if response is None:
            return False
        again = {*response.get("send_again", ())}
        with self._lock:
            for attempt in batch:
                attempt.report_at = time.monotonic() + _SEND_AGAIN_SECONDS
                if attempt.lease not in again:
                    del self._unreported[attempt.lease]
        self._cancel_attempts(response.get("stop", ()))
        return True

    def _replace_result(self, attempt: Attempt, why: str) -> None:
        attempt.log(logging.ERROR, f"has a result that is refused: {why}")
        assert attempt.result
        with self._lock:
            attempt.result = results.substitute(attempt.result, why)
            if attempt.result is None:
                del self._unreported[attempt.lease]

    def _keep_time(self) -> None:
        with self._lock:
            while not (self._is_drained() or (self._error and not self._running)):
                now = time.monotonic()
                if now >= self._give_up_at:
                    break
                self._alarm_at = self._cancel_due(now)
                self._has_alarm.wait(min(self._alarm_at - now, threading.TIMEOUT_MAX))
            self._is_over = True
            self._has_reports.notify()
            for attempt in [*self._running.values(), *self._unreported.values()]:
                attempt.log(logging.WARNING, "has no reported result, and its worker ends")
        self._close()
        if self._error:
            self.ended.set_exception(self._error)
        else:
            self.ended.set_result(None)

    def _cancel_due(self, now: float) -> float:
        """Cancels the functions whose time is over, and returns when to look again."""
        lease = self._polls.lease_seconds
        for attempt in self._running.values():
            if now >= min(attempt.timeout_at, self._cancel_at):
                attempt.cancel("timeout" if now >= attempt.timeout_at else "stopping")
            if now >= attempt.timeout_at + lease and not attempt.is_logged_as_overdue:
                attempt.is_logged_as_overdue = True
                event = f"is overdue, {self._polls.lease_ms} ms (`lease_ms`) past its timeout"
                attempt.log(logging.WARNING, f"{event}, and keeps its place until it returns")
        if now >= self._cancel_at:
            self._give_up_at = min(self._give_up_at, now + _CANCELLED_SECONDS)
        elif self._is_stopping and not self._running:
            self._give_up_at = min(self._give_up_at, now + _UNREPORTED_SECONDS)
        times = [self._cancel_at, *(one.timeout_at for one in self._running.values())]
        times += [one.timeout_at + lease for one in self._running.values()]
        return min([self._give_up_at, *(at for at in times if at > now)])

    def _close(self) -> None:
        self._polls.has_ended = True
        with self._lock:
            self._renewer.close()
        self._health_server.close()
        self._executor.close()
        block(self._link.io.close())


def _size(attempt: Attempt) -> int:
    result = attempt.result or {}
    texts = [result.get("body", ""), *result.get("exception", {}).values()]
    return _RESULT_OVERHEAD_BYTES + sum(len(text.encode()) for text in texts)
