"""What the scenarios run on. It uses an SDK only to start nodes, so that none judges itself."""

import time
from collections.abc import Callable

# The longest wait for anything, in seconds. It only turns a hang into a failure.
PATIENCE = 60
TOKEN = "conformance-token-0123456789"
SCOPED_TOKEN = "conformance-scoped-0123456789"
WRITE_TOKEN = "conformance-write-0123456789"
SECRET = "conformance-secret-0123456789"


def eventually[T](look: Callable[[], T]) -> T:
    """Returns the first true result. Databases and the node have no event to wait for."""
    end, pause = time.monotonic() + PATIENCE, 0.05
    while not (found := look()):
        assert time.monotonic() < end, "it never happened"
        time.sleep(pause)
        pause = min(pause * 2, 0.25)
    return found
