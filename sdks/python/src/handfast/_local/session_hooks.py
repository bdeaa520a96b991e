"""Runs the hooks of a SQLAlchemy session when the outcome is known, and not before."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import Any

from sqlalchemy.orm import Session, SessionTransaction

from .interface import AskOutcome

_log = logging.getLogger("handfast")

_INFO_KEY = "handfast.postponed_hooks"
_ROLLBACK_HOOKS = ("after_rollback", "after_soft_rollback")
UNDECIDED = (
    "the outcome of this session's last block was not known, so its commit and rollback hooks "
    "have not run: use a new session, or join this one to a block once the outcome is known"
)


def ignore(*_: object) -> None:
    pass


def _refuse(*_: object) -> None:
    raise RuntimeError(UNDECIDED)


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


def run_logged(listeners: Any, *arguments: object) -> None:
    """The outcome stands, so an error stops neither the caller nor the other listeners."""
    for listener in list(listeners):
        try:
            listener(*arguments)
        except Exception:
            _log.exception("a listener of `%s` has failed", listeners.name)


class PostponedHooks:
    """Hooks keep their state in the session: filedepot, for one, the files to delete.

    The next rollback or commit would act on that state as if it were its own. So until the outcome
    is known, the session can only read.
    """

    def __init__(self, session: Session, ended: SessionTransaction, ask: AskOutcome) -> None:
        self.ask = ask
        self._ended = ended
        self._replacements = contextlib.ExitStack()
        calls = dict.fromkeys(_ROLLBACK_HOOKS, ignore)
        self._replacements.enter_context(
            replaced(session.dispatch, before_flush=_refuse, before_commit=_refuse, **calls)
        )

    def run(self, session: Session, is_committed: bool) -> None:
        self._replacements.close()
        del session.info[_INFO_KEY]
        if is_committed:
            run_logged(session.dispatch.after_commit, session)
        else:
            run_logged(session.dispatch.after_rollback, session)
            run_logged(session.dispatch.after_soft_rollback, session, self._ended)


def postpone(session: Session, ended: SessionTransaction, ask: AskOutcome) -> None:
    if any(getattr(session.dispatch, name) for name in ("after_commit", *_ROLLBACK_HOOKS)):
        session.info[_INFO_KEY] = PostponedHooks(session, ended, ask)


def postponed(session: Session) -> PostponedHooks | None:
    hooks: PostponedHooks | None = session.info.get(_INFO_KEY)
    return hooks
