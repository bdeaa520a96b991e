"""The part of a client that its features need, so that they do not import the client itself."""

from .node_calls import Link


class BlockingClient:
    """The base of `Handfast`."""

    _link: Link


class AsyncClient:
    """The base of `AsyncHandfast`."""

    _link: Link
