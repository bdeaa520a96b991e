"""Writes the Python SDK's `wire`: a TypedDict for each object, and an alias for other schemas."""

import json
import keyword

from .openapi import BODIES, SCHEMAS, Schema, referenced_name, with_dependencies

# `wire` is public, so an entry cannot be removed after a release.
OWN_BODIES = (
    "AuditPage",
    "Flow",
    "FlowList",
    "FlowRun",
    "FlowRunList",
    "RenewLeases",
    "RenewedLeases",
    "Snapshot",
)
# To `cargo xtask released`, a base class is a part of the API even if it is private.
RELEASED_BASES = {"FlowRunSummary": "_RunHead"}
SCALARS = {"string": "str", "integer": "int", "number": "float", "boolean": "bool", None: "Any"}

# Required and optional fields have a class each, because the released types have these bases.
HEADER = '''"""The JSON of the API, under the names that /openapi.json gives it and explains.

A class with an underscore holds the fields that are always there, or those named like a keyword.
"""

# Made by sdks/generate.py from docs/openapi.json. Do not edit.
# ruff: noqa: E501
# fmt: off

from typing import Any, Literal, TypedDict
'''

Fields = dict[str, str]


def annotation(schema: Schema) -> str:
    if name := referenced_name(schema):
        return name
    if "oneOf" in schema:
        return " | ".join(dict.fromkeys(map(annotation, schema["oneOf"])))
    if "enum" in schema:
        return f"Literal{json.dumps(schema['enum'])}"
    if schema.get("type") == "array":
        return f"list[{annotation(schema['items'])}]"
    if schema.get("type") == "object":
        return f"dict[str, {annotation(schema.get('additionalProperties') or {})}]"
    return SCALARS[schema.get("type")]


def class_statement(name: str, arguments: list[str], fields: Fields) -> str:
    lines = [f"    {field}: {hint}\n" for field, hint in fields.items()] or ["    pass\n"]
    return f"class {name}({', '.join(arguments)}):\n{''.join(lines)}"


def class_call(name: str, fields: Fields, options: str = "") -> str:
    """The only syntax in which a field can be named like a keyword."""
    pairs = ", ".join(f'"{field}": {hint}' for field, hint in fields.items())
    return f'{name} = TypedDict("{name}", {{{pairs}}}{options})\n'


def required_class(name: str, fields: Fields) -> str:
    if any(map(keyword.iskeyword, fields)):
        return class_call(name, fields)
    return class_statement(name, ["TypedDict"], fields)


def declarations(name: str) -> list[str]:
    schema = SCHEMAS[name]
    if "properties" not in schema:
        return [f"{name} = {annotation(schema)}\n"]
    required: Fields = {}
    keywords: Fields = {}
    optional: Fields = {}
    for field, field_schema in schema["properties"].items():
        if field in schema.get("required", ()):
            required[field] = annotation(field_schema)
        elif keyword.iskeyword(field):
            keywords[field] = annotation(field_schema)
        else:
            optional[field] = annotation(field_schema)
    if not (optional or keywords or name in RELEASED_BASES):
        return [required_class(name, required)]
    bases = {}
    if required:
        base = RELEASED_BASES.get(name, f"_{name}")
        bases[base] = required_class(base, required)
    if keywords:
        bases[f"_{name}Keywords"] = class_call(f"_{name}Keywords", keywords, ", total=False")
    arguments = [*(bases or ["TypedDict"]), "total=False"]
    return [*bases.values(), class_statement(name, arguments, optional)]


def files() -> dict[str, str]:
    names = with_dependencies(BODIES + OWN_BODIES)
    texts = [text for name in names for text in declarations(name)]
    return {"sdks/python/src/handfast/wire.py": "\n\n".join([HEADER, *texts])}
