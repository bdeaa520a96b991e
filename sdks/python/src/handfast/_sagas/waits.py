"""A wait of a saga in code, and the function that undoes its unused signals."""

from __future__ import annotations

import functools
import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any, Protocol, overload

from .. import wire
from .._fields.keywords import check_undo_of_wait
from .functions import Source
from .options import Duration, check_choice, with_timeout


class _Saga(Protocol):
    """The parts of `Saga` that a wait uses. That module imports this one."""

    resource: str
    _in_workers: bool
    _branches: list[dict[str, Any]]

    def _check_not_sealed(self, declared: str) -> None: ...
    def _common_sources(self) -> dict[str, Source]: ...
    def _serve_undo_of_wait(
        self,
        branch: dict[str, Any],
        work: Callable[..., Any],
        sources: dict[str, Source],
        database: Any,
        isolation: wire.Isolation | None,
    ) -> dict[str, Any]: ...


class Wait:
    """The result of `Saga.wait`."""

    def __init__(self, saga: _Saga, branch: dict[str, Any]) -> None:
        self.name: str = branch["name"]
        self._saga, self._branch = saga, branch

    @overload
    def undo[F: Callable[..., Any]](self, work: F, /) -> F: ...
    @overload
    def undo[F: Callable[..., Any]](
        self,
        /,
        *,
        timeout: Duration | None = None,
        database: Any = None,
        isolation: wire.Isolation | None = None,
    ) -> Callable[[F], F]: ...
    def undo[F: Callable[..., Any]](self, work: F | None = None, /, **options: Any) -> Any:
        """Declares the function that gets each signal which the run will not use, once for each id.

        It takes the signal's data under the wait's name, and no other output. Like a function after
        the commit, it runs until it succeeds, has a `key` of its own, and may take `db`.
        """
        if work is None:
            return functools.partial(self._declare, **options)
        return self._declare(work, **options)

    def _declare[F: Callable[..., Any]](
        self,
        work: F,
        *,
        timeout: Duration | None = None,
        database: Any = None,
        isolation: wire.Isolation | None = None,
    ) -> F:
        saga, name, branch = self._saga, self.name, self._branch
        saga._check_not_sealed(f"the undo of `{name}`")
        if "undo" in branch:
            raise ValueError(f"`{name}` has an undo already")
        if "resource" in branch:
            raise ValueError(f"the undo of `{name}` is a function: remove the wait's `resource`")
        check_undo_of_wait(name, branch.get("id"), saga.resource)
        check_choice(isolation, wire.Isolation, f"`isolation` of `{name}`")
        self._refuse_other_outputs(work)
        fields: dict[str, Any] = {"resource": saga.resource}
        if timeout is not None:
            retry = branch.get("undo_retry", {})
            fields["undo_retry"] = with_timeout(retry, timeout, name, saga._in_workers)
        sources = saga._common_sources() | {name: Source()}
        fields["undo"] = saga._serve_undo_of_wait(branch, work, sources, database, isolation)
        branch.update(fields)
        return work

    def _refuse_other_outputs(self, work: Callable[..., Any]) -> None:
        others = {one["name"] for one in self._saga._branches} - {self.name} | {"output"}
        parameters = inspect.signature(work, annotation_format=Format.FORWARDREF).parameters
        if taken := others & parameters.keys():
            raise TypeError(
                f"the undo of `{self.name}` takes `{min(taken)}`, but it may run long after the "
                f"run has ended: it can take only `input` and the signal's data, as `{self.name}`"
            )
