"""The clock for leases, which run out in real time even if a test has frozen `time`."""

import sys
import time
from functools import partial

# It also runs while the machine is suspended. freezegun and time-machine leave these clocks alone.
if sys.platform == "linux":
    now = partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "darwin":
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    # freezegun replaces a module's references to this function, but not one inside an object.
    now = partial(time.monotonic)
