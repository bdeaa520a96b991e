"""Fixtures that pytest finds by itself. Override the first three to configure node and client."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from typing import Any

import pytest

from .client import Handfast
from .testing import Node, Recorded, SagaTest, recording


@pytest.fixture
def handfast_resources() -> Mapping[str, str]:
    """The node's resources: names and addresses."""
    return {}


@pytest.fixture
def handfast_settings() -> Mapping[str, object]:
    """The node's settings, as for `handfast serve --set`."""
    return {}


@pytest.fixture
def handfast_options() -> Mapping[str, Any]:
    """The client's keywords, such as `timeout`."""
    return {}


@pytest.fixture
def handfast_node(
    handfast_resources: Mapping[str, str], handfast_settings: Mapping[str, object]
) -> Iterator[Node]:
    """A real node with no data, for this test alone."""
    with Node(handfast_resources, handfast_settings) as node:
        yield node


@pytest.fixture
def hf(handfast_node: Node, handfast_options: Mapping[str, Any]) -> Iterator[Handfast]:
    """A blocking client of that node."""
    client = Handfast(handfast_node.url, **handfast_options)
    yield client
    client.close()


@pytest.fixture
def handfast_sagas(
    handfast_resources: Mapping[str, str],
    handfast_settings: Mapping[str, object],
) -> Iterator[Callable[..., SagaTest]]:
    """Takes sagas or your `Steps`, and a worker's keywords, and serves them on a new node."""
    with ExitStack() as stack:
        yield lambda *served, **options: stack.enter_context(
            SagaTest(served, handfast_resources, handfast_settings, **options)
        )


@pytest.fixture
def handfast_recorded() -> Iterator[Recorded]:
    """Turns the test mode on: the application's clients record their work, and call no node."""
    with recording() as recorded:
        yield recorded
