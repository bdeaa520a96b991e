"""Puts other calls in the place of the listeners of a SQLAlchemy session."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from sqlalchemy.orm import Session


class _Replacement:
    """Is called in place of an event's listeners, which can still be added and removed."""

    def __init__(self, listeners: Any, call: Callable[..., None]) -> None:
        self._listeners, self._call = listeners, call

    def __call__(self, *arguments: object) -> None:
        self._call(*arguments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._listeners, name)


@contextlib.contextmanager
def replaced(dispatch: Any, **calls: Callable[..., None]) -> Iterator[None]:
    """In this block, the named events of one session or connection call these functions."""
    originals = {name: getattr(dispatch, name).for_modify(dispatch) for name in calls}
    for name, call in calls.items():
        setattr(dispatch, name, _Replacement(originals[name], call))
    try:
        yield
    finally:
        for name, listeners in originals.items():
            setattr(dispatch, name, listeners)


def only_for_work(session: Session) -> contextlib.AbstractContextManager[None]:
    """For a transaction of the barrier, whose outermost savepoint has the application's work.

    SQLAlchemy runs the commit hooks for that savepoint and again for the transaction, which also
    commits without work, as for a refusal or a duplicate. Here they run once, and only for work:
    `before_commit` before its last flush, and `after_commit` after the real commit.
    """
    dispatch, has_work = session.dispatch, False
    before, after = (
        listeners.for_modify(dispatch)
        for listeners in (dispatch.before_commit, dispatch.after_commit)
    )

    def before_commit(session: Session) -> None:
        savepoint = session.get_nested_transaction()
        if savepoint and savepoint.parent is session.get_transaction():
            # A listener may skip savepoints, and this is its only call for the real commit.
            session._nested_transaction = None
            try:
                before(session)
            finally:
                session._nested_transaction = savepoint
        elif savepoint:
            before(session)

    def after_commit(session: Session) -> None:
        nonlocal has_work
        savepoint = session.get_nested_transaction()
        if savepoint and savepoint.parent is session.get_transaction():
            has_work = True
        elif savepoint or has_work:
            after(session)

    return replaced(dispatch, before_commit=before_commit, after_commit=after_commit)
