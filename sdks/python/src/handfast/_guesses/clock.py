"""Tells a start which defaults to fix for the whole run, although two readings agree."""

from __future__ import annotations

import re
import time
from decimal import Decimal
from typing import Any

_YEAR_S = 366 * 86_400
_DATE = re.compile(r"(\d{4})-\d\d-\d\d")


def is_near_now(value: Any) -> bool:
    """Two readings of a clock can be equal, so such a default is known only by its value."""
    if isinstance(value, str) and (found := _DATE.match(value)):
        return abs(int(found[1]) - time.gmtime().tm_year) <= 1
    if type(value) not in (int, Decimal):
        return False
    now = int(time.time())
    return any(abs(value - now * 1000**power) < _YEAR_S * 1000**power for power in range(4))
