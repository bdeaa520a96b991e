"""Writes the Python SDK's `wire`: a TypedDict for each object, and an alias for other schemas."""

import json
import keyword

from .openapi import BODIES, SCHEMAS, Schema, referenced_name, with_dependencies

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
SCALARS = {"string": "str", "integer": "int", "number": "float", "boolean": "bool", None: "Any"}

HEADER = '''"""The JSON of the API, under the names that /openapi.json gives it and explains."""

# Made by sdks/generate.py from docs/openapi.json. Do not edit.
# ruff: noqa: E501
# fmt: off

from typing import Any, Literal, NotRequired, TypedDict
'''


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


def declaration(name: str) -> str:
    schema = SCHEMAS[name]
    if "properties" not in schema:
        return f"{name} = {annotation(schema)}\n"
    required = schema.get("required", ())
    hints = {}
    for field, field_schema in schema["properties"].items():
        hint = annotation(field_schema)
        hints[field] = f"NotRequired[{hint}]" if required and field not in required else hint
    options = "" if required else ", total=False"
    # Only the call syntax lets a field be named like a keyword.
    if any(map(keyword.iskeyword, hints)):
        pairs = "".join(f'    "{field}": {hint},\n' for field, hint in hints.items())
        return f'{name} = TypedDict("{name}", {{\n{pairs}}}{options})\n'
    lines = "".join(f"    {field}: {hint}\n" for field, hint in hints.items()) or "    pass\n"
    return f"class {name}(TypedDict{options}):\n{lines}"


def files() -> dict[str, str]:
    texts = map(declaration, with_dependencies(BODIES + OWN_BODIES))
    return {"sdks/python/src/handfast/wire.py": "\n\n".join([HEADER, *texts])}
