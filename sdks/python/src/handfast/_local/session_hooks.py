"""Runs the hooks of a SQLAlchemy session when the outcome is known, and not before."""

from __future__ import annotations

import contextlib
import logging
from typing import Any

from sqlalchemy.orm import Session, SessionTransaction

from .._db.session_events import replaced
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
