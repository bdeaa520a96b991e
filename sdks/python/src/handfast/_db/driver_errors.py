"""What the errors of database drivers mean, without importing the drivers."""

from __future__ import annotations

from collections.abc import Iterator

# A serialization failure or a deadlock.
_ROLLBACKS = ("40001", "40P01", 1020, 1213, 1613, 1614)
# A lock that was not free in time.
_LOCK_TIMEOUTS = ("55P03", 1205)
# PostgreSQL's classes for bad data, a constraint, and an error that a trigger has raised.
_REFUSAL_CLASSES = ("22", "23", "P0")
# PostgreSQL's transaction is read-only, has failed earlier, or was idle for too long.
_REFUSALS = ("25006", "25P02", "25P03")
# MariaDB or MySQL has ended the connection, or the driver has lost it.
_DISCONNECTS = (1053, 1927, 2006, 2013, 2055, 4031)
# A statement was interrupted, or `XA START` met another transaction.
_INTERRUPTS_AND_XA_ERRORS = (1317, 1399, 1400, 1440, 1969)
# PostgreSQL lacks a procedure, which the node creates only in the database that it uses.
_UNDEFINED_FUNCTION = "42883"
_UNDEFINED_TABLE = ("42P01", 1146)
_MISSING_RIGHT = ("42501", 1044, 1142)
_MYSQL_NULL_REFUSED = 1048
_MYSQL_MISSING_SAVEPOINT = 1305


def is_of_a_database(error: BaseException) -> bool:
    kinds = {kind.__name__ for kind in type(error).__mro__}
    return not kinds.isdisjoint({"DatabaseError", "InterfaceError", "DBAPIError"})


def is_conflict(error: BaseException) -> bool:
    """Whether the work met another transaction, so that it may succeed when it runs again."""
    # A later error can hide a deadlock, as when MySQL has dropped the savepoint to roll back to.
    # But the application may have its own answer to a lock timeout, such as "the seat is taken".
    return any(_has_code(one, _LOCK_TIMEOUTS) for one in _causes(error)) or is_rollback(error)


def is_rollback(error: BaseException) -> bool:
    """Whether it is, or was raised in the handling of, a serialization failure or a deadlock."""
    return rollback_in(error) is not None


def rollback_in(error: BaseException) -> BaseException | None:
    """The serialization failure or deadlock among the error, its causes and its contexts."""
    return next((one for one in _causes_and_contexts(error) if _has_code(one, _ROLLBACKS)), None)


def is_refusal(error: BaseException) -> bool:
    """Whether the database said that it rolled back: for the data, a conflict or its state."""
    states = map(_sqlstate, _causes(error))
    codes = _REFUSALS + _ROLLBACKS + _LOCK_TIMEOUTS
    return any(state.startswith(_REFUSAL_CLASSES) or state in codes for state in states)


def is_mysql_disconnect(error: BaseException) -> bool:
    """Whether the connection is gone. The drivers raise `InterfaceError` once they know that."""
    return any(
        _has_code(one, _DISCONNECTS) or type(one).__name__ == "InterfaceError"
        for one in _causes(error)
    )


def may_leave_mysql_timeouts(error: BaseException) -> bool:
    """Whether a `begin` may have stopped between shortening the timeouts and `XA START`."""
    return any(_has_code(one, _INTERRUPTS_AND_XA_ERRORS) for one in _causes(error))


def needs_full_begin(error: BaseException) -> bool:
    """Whether MariaDB has refused a lease's `quick_begin`, without any effect."""
    return any(_has_code(one, (1231, 1243)) for one in _causes(error))


def is_null_refused(error: BaseException) -> bool:
    """Whether MariaDB or MySQL has refused NULL for a column."""
    return any(_has_code(one, (_MYSQL_NULL_REFUSED,)) for one in _causes(error))


def is_missing_savepoint(error: BaseException) -> bool:
    """Whether MariaDB or MySQL does not know the savepoint that a statement names."""
    return any(_has_code(one, (_MYSQL_MISSING_SAVEPOINT,)) for one in _causes(error))


def explain_failed_begin(error: BaseException, resource: str) -> None:
    """Puts the cause before PostgreSQL's "does not exist". Programs rely on the error's type."""
    is_missing = any(_sqlstate(one) == _UNDEFINED_FUNCTION for one in _causes(error))
    if is_missing and error.args:
        cause = (
            "Handfast: this connection probably leads to another server or database than "
            f"`{resource}`, such as the old primary after a switch-over. Connect to the database "
            "that the node uses."
        )
        error.args = (f"{cause}\n{error.args[0]}", *error.args[1:])


def explain_missing_outbox(error: BaseException) -> None:
    cure = (
        "create the table `handfast_outbox` in this database, with the SQL that "
        "`handfast outbox schema` prints, or with `handfast.outbox_table.install`."
    )
    _add_cure(error, _UNDEFINED_TABLE, cure)


def explain_missing_right(error: BaseException, dialect: str) -> None:
    cure = (
        "this user may not create Handfast's tables. Create them in a migration, with the SQL that "
        f"`handfast tables --for {dialect}` prints, and let the user read and write them."
    )
    _add_cure(error, _MISSING_RIGHT, cure)


def _add_cure(error: BaseException, codes: tuple[str | int, ...], cure: str) -> None:
    """The error keeps its type, and MySQL's number stays first."""
    has_code = any(_has_code(one, codes) for one in _causes(error))
    if has_code and error.args and isinstance(message := error.args[-1], str):
        error.args = (*error.args[:-1], f"{message}\nHandfast: {cure}")


def _has_code(error: BaseException, codes: tuple[str | int, ...]) -> bool:
    number = error.args[0] if is_of_a_database(error) and error.args else None
    return _sqlstate(error) in codes or (isinstance(number, int) and number in codes)


def _causes_and_contexts(error: BaseException) -> list[BaseException]:
    found = [error]
    for one in found:
        for earlier in (one.__cause__, one.__context__):
            if earlier is not None and not any(earlier is known for known in found):
                found.append(earlier)
    return found


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__


def _sqlstate(error: BaseException) -> str:
    return str(getattr(error, "sqlstate", None) or getattr(error, "pgcode", ""))
