"""The labels of a start or a filter, which are always text."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

Labels = Mapping[str, str | None]


def label_texts(labels: Labels) -> dict[str, str]:
    """`None` becomes the empty text, for which the node leaves the label out."""
    if not isinstance(labels, Mapping):
        raise TypeError('`labels` maps names to texts: write {"customer": "ann"}')
    for name, text in labels.items():
        if not isinstance(text, str | None):
            raise TypeError(
                f"the label `{name}` has the type {type(text).__name__}: give a str. "
                "Only the labels of a saga's definition can be templates"
            )
    return {name: text or "" for name, text in labels.items()}


def with_label_texts(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Leaves out empty `labels`, so that they give the same request as none."""
    sent = dict(fields)
    if labels := sent.pop("labels", None):
        sent["labels"] = label_texts(labels)
    return sent
