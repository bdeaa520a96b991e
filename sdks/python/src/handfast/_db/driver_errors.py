"""What the errors of database drivers mean, without importing the drivers."""

from __future__ import annotations

from collections.abc import Iterator

# A serialization failure, a deadlock, and a lock that was not free in time.
_POSTGRES_CONFLICTS = ("40001", "40P01", "55P03")
_MYSQL_CONFLICTS = (1020, 1205, 1213, 1613, 1614)


def is_of_a_database(error: BaseException) -> bool:
    kinds = {kind.__name__ for kind in type(error).__mro__}
    return not kinds.isdisjoint({"DatabaseError", "InterfaceError", "DBAPIError"})


def is_conflict(error: BaseException) -> bool:
    """Whether the work met another transaction, so that it may succeed when it runs again."""
    return any(
        _sqlstate(cause) in _POSTGRES_CONFLICTS
        or (is_of_a_database(cause) and bool(cause.args) and cause.args[0] in _MYSQL_CONFLICTS)
        for cause in _causes(error)
    )


def is_refusal(error: BaseException) -> bool:
    """Whether the database said that it rolled back: for a constraint, or for a conflict."""
    states = map(_sqlstate, _causes(error))
    return any(state.startswith("23") or state in _POSTGRES_CONFLICTS for state in states)


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__


def _sqlstate(error: BaseException) -> str:
    return str(getattr(error, "sqlstate", None) or getattr(error, "pgcode", ""))
