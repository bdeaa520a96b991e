"""Whether the node is known to be down, for the client's option `fail_fast`."""

from __future__ import annotations

import time

from .._io import Fault, ReceivedResponse

_TRIAL_EVERY_SECONDS = 1.0


class Outage:
    """Threads share it without a lock, which a fork could copy while it is held.

    At worst, two of them make a trial at the same moment.
    """

    def __init__(self, address_count: int) -> None:
        self._address_count = address_count
        self._unconnectable: set[int] = set()
        self._next_trial_at = 0.0

    @property
    def is_known(self) -> bool:
        """Whether the last attempt at every address has failed to connect."""
        return len(self._unconnectable) == self._address_count

    def note(self, address: int, result: ReceivedResponse | Fault) -> None:
        if isinstance(result, ReceivedResponse):
            # By the time that this address fails, a standby may have taken over at another.
            self._unconnectable.clear()
        elif result.sent:
            self._unconnectable.discard(address)
        elif not self.is_known:
            self._next_trial_at = time.monotonic() + _TRIAL_EVERY_SECONDS
            self._unconnectable.add(address)

    def admit_call(self) -> bool:
        """During an outage, one call a second finds out whether the node is back."""
        if not self.is_known:
            return True
        now = time.monotonic()
        if now < self._next_trial_at:
            return False
        self._next_trial_at = now + _TRIAL_EVERY_SECONDS
        return True
