"""Whether a driver would commit the next statement by itself, without asking the database."""

from __future__ import annotations

from typing import Any

IN_TRANSACTION = 1  # A flag of MySQL's protocol.


def is_certain(driver: Any) -> bool:
    """False also if the driver cannot tell, as mysqlclient, which does not notice a `BEGIN`."""
    if hasattr(driver, "server_status"):
        return bool(driver.get_autocommit()) and not driver.server_status & IN_TRANSACTION
    if not hasattr(getattr(driver, "info", None), "transaction_status"):
        return False
    is_idle = driver.autocommit and not driver.info.transaction_status
    is_psycopg2 = hasattr(driver, "set_session")
    return bool(is_idle) and not (is_psycopg2 and _is_entered(driver))


def _is_entered(idle_psycopg2: Any) -> bool:
    """In `with connection`, the next statement begins a transaction despite autocommit.

    psycopg2 shows that only by refusing a second `with`, which otherwise sends nothing.
    """
    try:
        with idle_psycopg2:
            return False
    except idle_psycopg2.ProgrammingError:
        return True
