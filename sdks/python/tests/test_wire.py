"""The SDK's types say what the running node's /openapi.json says."""

import importlib
import pkgutil
import types
import typing
from decimal import Decimal

import httpx

import handfast
from handfast import wire

PLAIN = {str: "string", int: "integer", bool: "boolean", float: "number", Decimal: "number"}


def of_type(hint):
    """The shape of a type: the set of its alternatives."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin in (typing.Union, types.UnionType):
        return frozenset().union(*map(of_type, arguments))
    if origin is typing.Literal:
        return frozenset(("exactly", value) for value in arguments)
    if origin in (list, dict):
        return frozenset([(origin.__name__, of_type(arguments[-1]))])
    if typing.is_typeddict(hint):
        return frozenset([hint.__name__])
    return frozenset(["any" if hint is typing.Any else PLAIN[hint]])


def of_schema(schema, schemas):
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        is_class = "properties" in schemas[name]
        return frozenset([name]) if is_class else of_schema(schemas[name], schemas)
    if "oneOf" in schema:
        return frozenset().union(*(of_schema(one, schemas) for one in schema["oneOf"]))
    if "enum" in schema:
        return frozenset(("exactly", value) for value in schema["enum"])
    inner = {"array": ("list", "items"), "object": ("dict", "additionalProperties")}
    if kind := inner.get(schema.get("type")):
        return frozenset([(kind[0], of_schema(schema.get(kind[1]) or {}, schemas))])
    return frozenset([schema.get("type", "any")])


def declared(schemas):
    """All of `wire`, and what other modules declare under the name of a schema."""
    for found in pkgutil.walk_packages(handfast.__path__, "handfast."):
        module = importlib.import_module(found.name)
        for name, hint in vars(module).items():
            is_ours = module is wire and name[0].isupper() and not hasattr(typing, name)
            if is_ours or (name in schemas and typing.is_typeddict(hint)):
                yield name, hint


def test_the_types_agree_with_the_node(handfast_node):
    document = httpx.get(f"{handfast_node.url}/openapi.json", trust_env=False, verify=False).json()
    schemas = document["components"]["schemas"]
    ours, theirs = {}, {}
    for name, hint in declared(schemas):
        schema = schemas[name]
        if not typing.is_typeddict(hint):
            ours[name], theirs[name] = of_type(hint), of_schema(schema, schemas)
            continue
        for field, kind in typing.get_type_hints(hint).items():
            ours[name, field] = of_type(kind), field in hint.__required_keys__
        for field, kind in schema["properties"].items():
            theirs[name, field] = of_schema(kind, schemas), field in schema.get("required", [])
    assert ("Transaction", "outcome") in ours
    assert ours == theirs
