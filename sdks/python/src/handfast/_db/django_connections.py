"""Django keeps a connection for each thread, also a broken one, until a request ends."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import AsyncIterator, Iterator


def uses_django() -> bool:
    conf = sys.modules.get("django.conf")
    return bool("django.db" in sys.modules and conf and conf.settings.configured)


@contextlib.contextmanager
def closing_broken() -> Iterator[None]:
    """If the block raises, closes this thread's broken connections, so that Django reconnects."""
    try:
        yield
    except Exception:
        if uses_django():
            with contextlib.suppress(Exception):
                _close_broken()
        raise


@contextlib.asynccontextmanager
async def closing_broken_async() -> AsyncIterator[None]:
    """Django's async queries share one thread, whose sound connections others may be using."""
    try:
        yield
    except Exception:
        if uses_django():
            from asgiref.sync import sync_to_async

            with contextlib.suppress(Exception):
                await sync_to_async(_close_broken)()
        raise


def _close_broken() -> None:
    from django.db import connections

    for one in connections.all():
        if one.connection is not None and one.errors_occurred and not one.is_usable():
            one.close()
