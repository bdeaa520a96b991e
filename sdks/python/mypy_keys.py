"""A plugin that makes mypy check the key of a TypedDict's `get`, as it checks that of an index.

The SDK reads optional fields with `get`, so a mistyped or removed one would only seem absent.
"""

from collections.abc import Callable

from mypy.nodes import StrExpr
from mypy.plugin import MethodContext, Plugin
from mypy.plugins.default import typed_dict_get_callback
from mypy.types import Type, TypedDictType


def check_get(context: MethodContext) -> Type:
    keys = context.args[0] if context.args else []
    if isinstance(context.type, TypedDictType):
        for key in keys:
            if isinstance(key, StrExpr) and key.value not in context.type.items:
                name = context.type.fallback.type.name
                context.api.fail(f'TypedDict "{name}" has no key "{key.value}"', key)
    # A plugin's hook replaces mypy's own, which infers the type of the result.
    return typed_dict_get_callback(context)


class KeysPlugin(Plugin):
    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        return check_get if fullname == "typing.Mapping.get" else None


def plugin(version: str) -> type[Plugin]:
    return KeysPlugin
