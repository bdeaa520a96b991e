"""The output of a function that has returned nothing. It depends on the saga's conditions."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

MARK = {"handfast.nothing": True}
"""Is not null for a condition, and is `None` for a function."""

_ABOUT_STEP = re.compile(r"\b(?:ran|refused|refusal|response)\([^)]*\)")
_IN_OUTPUTS = re.compile(r"""\boutputs(?:\.(\w+)|\[\s*["']([^"']+)["']\s*\])""")


def unmarked(output: Any) -> Any:
    if isinstance(output, list):
        return [None if item == MARK else item for item in output]
    return None if output == MARK else output


def output_for(name: str, branches: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """Null, unless a condition would then take the step for one that has not run."""
    step = next(one for one in branches if one["name"] == name)
    if "for_each" in step or step["kind"] != "step":
        return None
    whole = _name_pattern(name)
    empty_test = re.compile(
        rf"{whole}(?:\s*[!=]=\s*\{{\s*\}}|\.size\()"
        rf"|(?:\{{\s*\}}\s*[!=]=|size\()\s*{whole}(?![\w.\[])"
    )
    if any(empty_test.search(_about_outputs(text)) for text in _texts([*branches])):
        return {}
    askers = [branch for branch in branches if null_tests(name, branch)]
    is_optional = "if" in step or step.get("on_refusal") == "continue"
    # Any other step has run, unless the run has aborted, so the question is about its value.
    may_be_left_out = is_optional or all(one.get("when") == "aborted" for one in askers)
    return MARK if askers and may_be_left_out else None


def null_tests(name: str, branch: Mapping[str, Any]) -> list[str]:
    """The branch's texts that have both null and the whole output of the step `name`."""
    patterns = r"\bnull\b", rf"{_name_pattern(name)}(?![\w.\[])"
    return [
        text
        for text in _texts(branch)
        if all(re.search(pattern, _about_outputs(text)) for pattern in patterns)
    ]


def _name_pattern(name: str) -> str:
    return rf"""(?<![\w.'"]){re.escape(name)}"""


def _about_outputs(text: str) -> str:
    return _IN_OUTPUTS.sub(r"\1\2", _ABOUT_STEP.sub("", text))


def returns_values(work: Callable[..., Any]) -> bool:
    """Whether its source shows that the function has results, so that None is a missing one."""
    try:
        function = ast.parse(textwrap.dedent(inspect.getsource(work))).body[0]
    except OSError, TypeError, SyntaxError:
        return False
    # The source of a lambda is that of the statement around it.
    is_own = getattr(function, "name", None) == inspect.unwrap(work).__name__
    return is_own and any(map(_is_value, _returned(function)))


def _returned(node: ast.AST) -> Iterator[ast.expr]:
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Return) and child.value:
            yield child.value
        elif not isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield from _returned(child)


def _is_value(node: ast.expr) -> bool:
    """A call or a variable does not count, because it may pass on a function's lack of a result."""
    if isinstance(node, ast.IfExp):
        return _is_value(node.body) or _is_value(node.orelse)
    if isinstance(node, ast.Constant):
        return node.value is not None
    return isinstance(node, (ast.Subscript, ast.Attribute, ast.Dict, ast.List, ast.Tuple))


def _texts(tree: Any) -> Iterator[str]:
    if isinstance(tree, str):
        yield tree
    elif isinstance(tree, (Mapping, list)):
        for part in tree.values() if isinstance(tree, Mapping) else tree:
            yield from _texts(part)
