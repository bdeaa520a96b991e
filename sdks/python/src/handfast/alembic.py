"""Filters that keep `alembic revision --autogenerate` from dropping Handfast's tables.

In `env.py`, pass one of them: `context.configure(…, include_name=handfast.alembic.include_name)`.
"""

from __future__ import annotations

__all__ = ["TABLES", "include_name", "include_object"]

TABLES = frozenset(
    {
        "handfast_barrier",
        "handfast_fence",
        "handfast_marker",
        "handfast_marker_steps",
        "handfast_outbox",
        "handfast_outbox_owner",
        "handfast_outbox_taken",
        "handfast_projection",
    }
)
"""The tables that the node and the SDKs create in an application's database, by default."""

# A cluster keeps its own state there, unless `store.schema` names another.
_STORE_SCHEMA = "handfast"


def include_name(name: str | None, type_: str, parent_names: object) -> bool:
    """False for Handfast's tables, and for the schema of a cluster's store."""
    if type_ == "schema":
        return name != _STORE_SCHEMA
    return not (type_ == "table" and name in TABLES)


def include_object(
    item: object, name: str | None, type_: str, reflected: bool, compare_to: object
) -> bool:
    """The same filter, for an `env.py` that already has an `include_object`."""
    is_in_store = type_ == "table" and getattr(item, "schema", None) == _STORE_SCHEMA
    return not is_in_store and include_name(name, type_, {})
