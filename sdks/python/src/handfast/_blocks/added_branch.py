"""A branch that the application has added to its block, and the savepoints around it."""

from __future__ import annotations

from dataclasses import dataclass, field

from .. import wire
from .._local.watch import Savepoint, caller


def can_be_held(branch: wire.Branch) -> bool:
    """A message for an abort cannot wait, because the node takes no branch after the abort."""
    return branch.get("kind") != "wait" and branch.get("when") != "aborted"


@dataclass(frozen=True)
class Addition:
    name: str
    kind: str | None
    body: bytes | None
    seconds: float
    """How long the node may need for it."""
    savepoints: list[Savepoint]
    adder: object = field(default_factory=caller)

    @property
    def is_in_savepoint(self) -> bool:
        return any(savepoint.is_open for savepoint in self.savepoints)

    def is_wanted(self) -> bool:
        """False if a savepoint has rolled it back. Raises if only an abort can do that safely."""
        rolled_back = [savepoint for savepoint in self.savepoints if savepoint.is_rolled_back]
        if not rolled_back:
            return True
        if self.kind in ("step", "call"):
            raise RuntimeError(
                f"the {self.kind} `{self.name}` ran inside a savepoint that was rolled back, "
                "and only an abort undoes it: run it before or after the savepoint"
            )
        # The other task may have had nothing to do with this savepoint.
        if all(savepoint.opener is not self.adder for savepoint in rolled_back):
            raise RuntimeError(
                f"`{self.name}` was added while another task or thread had a savepoint open, "
                "which was rolled back: add it in that task, or after the savepoint"
            )
        return False
