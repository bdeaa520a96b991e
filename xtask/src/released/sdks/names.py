"""Prints the public names of the installed SDK, in the form that ../listing.rs describes."""

import ast
import dis
import enum
import importlib
import inspect
import pkgutil
import re
import typing
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import handfast

Parameter = inspect.Parameter
SPECIAL_METHODS = re.compile(r"__(init|call|len|getitem|contains|await|a?(enter|exit|iter|next))__")


def emit(name: str, member: str, *facts: str) -> None:
    print(name, member, *facts, sep="\t")


def alternatives(annotation: Any) -> list[str]:
    """The parts of a union, without their modules, so that a type may move."""

    def split(node: ast.expr) -> list[str]:
        is_union = isinstance(node, ast.BinOp)
        return split(node.left) + split(node.right) if is_union else [ast.unparse(node)]

    if annotation is Parameter.empty:
        return []
    if typing.get_origin(annotation) is typing.Union:
        return [text for part in typing.get_args(annotation) for text in alternatives(part)]
    text = getattr(annotation, "__forward_arg__", annotation)
    if not isinstance(text, str):
        text = inspect.formatannotation(text)
    text = re.sub(r"\b[a-z_]\w*\.(?=\w)|~", "", text).replace("NoneType", "None")
    return split(ast.parse(text.strip("'"), mode="eval").body)


def result_types(function: Any) -> Iterator[str]:
    """The declared result. An object of a subclass is also one of each of its bases."""
    declared = " | ".join(sorted(alternatives(inspect.signature(function).return_annotation)))
    yield declared
    if inspect.isclass(cls := function.__globals__.get(declared)):
        yield from public_bases(cls)


def signature_facts(function: Any) -> Iterator[str]:
    for variant in [function, *typing.get_overloads(function)]:
        yield from overload_facts(getattr(variant, "__func__", variant))


def overload_facts(function: Any) -> Iterator[str]:
    signature = inspect.signature(function)
    parameters = [it for it in signature.parameters.values() if it.name not in ("self", "cls")]
    required = []
    for position, parameter in enumerate(parameters):
        name = {
            Parameter.POSITIONAL_ONLY: str(position),
            Parameter.VAR_POSITIONAL: "*",
            Parameter.VAR_KEYWORD: "**",
        }.get(parameter.kind, parameter.name)
        if parameter.kind is Parameter.POSITIONAL_OR_KEYWORD:
            yield f"{name} at {position}"
        yield from [f"{name}: {text}" for text in alternatives(parameter.annotation)] or [name]
        if isinstance(parameter.default, bool | int | float | str):
            yield f"{name} = {parameter.default!r}"
        elif parameter.default is Parameter.empty and "*" not in name:
            required.append(name)
    yield " ".join(["requires", *required])
    is_async = inspect.iscoroutinefunction(function)
    for result in result_types(function):
        yield f"-> Coroutine[Any, Any, {result}]" if is_async else f"-> {result}"


def is_ours(value: Any) -> bool:
    return str(getattr(value, "__module__", "")).split(".")[0] == "handfast"


def class_members(cls: type) -> dict[str, list[str]]:
    members: dict[str, list[str]] = {}
    for base in filter(is_ours, reversed(cls.__mro__)):
        for name, value in vars(base).items():
            function = getattr(value, "__func__", value)
            if isinstance(value, property):
                types = alternatives(inspect.signature(value.fget).return_annotation)
                members[name] = [f": {text}" for text in types]
            elif inspect.isfunction(function) and not issubclass(cls, enum.Enum):
                members[name] = list(signature_facts(function))
            else:
                members[name] = []
        for name, annotation in inspect.get_annotations(base).items():
            members[name] = [f": {text}" for text in alternatives(annotation)]
        if inspect.isfunction(constructor := vars(base).get("__init__")):
            for instruction in dis.get_instructions(constructor):
                if instruction.opname == "STORE_ATTR":
                    members.setdefault(instruction.argval, [])
    return {
        name: facts
        for name, facts in members.items()
        if not name.startswith("_") or SPECIAL_METHODS.fullmatch(name)
    }


def list_class(name: str, cls: type) -> None:
    members = class_members(cls)
    if vars(cls).get("_is_protocol"):
        members.pop("__init__", None)
        required = list(members)
    else:
        # What a subclass, a typed dictionary, an unpacked tuple or a `match` must have.
        kinds = ("__abstractmethods__", "__required_keys__", "_fields", "__members__")
        required = [member for kind in kinds for member in getattr(cls, kind, ())]
    bases = [f"is {base}" for base in public_bases(cls)]
    emit(name, "", " ".join(["requires", *sorted(required)]), *bases)
    for member, facts in members.items():
        emit(name, f".{member}", *facts)


def public_bases(cls: type) -> list[str]:
    return [base.__name__ for base in cls.__mro__[1:-1] if not is_private(base)]


def is_private(cls: type) -> bool:
    return "._" in f"{cls.__module__}.{cls.__name__}" or cls is typing.Generic


def public_names(module: ModuleType) -> Iterator[str]:
    if hasattr(module, "__all__"):
        yield from module.__all__
        return
    for node in ast.parse(inspect.getsource(module)).body:
        targets = getattr(node, "targets", [getattr(node, "target", node)])
        for target in targets:
            name = getattr(target, "id", getattr(target, "name", "_"))
            if not name.startswith("_") and not isinstance(getattr(module, name), typing.TypeVar):
                yield name


def main() -> None:
    modules = [found.name for found in pkgutil.walk_packages(handfast.__path__, "handfast.")]
    for path in ["handfast", *(path for path in modules if "._" not in path)]:
        module = importlib.import_module(path)
        for name in public_names(module):
            value = getattr(module, name)
            if inspect.isclass(value) and is_ours(value):
                list_class(f"{path}.{name}", value)
            elif inspect.isfunction(value):
                emit(f"{path}.{name}", "", *signature_facts(value))
            else:
                emit(f"{path}.{name}", "")


main()
