"""Calls to a node and its standbys, and the retry of a single call."""

# The tests of the last release import this name from here.
from .node_calls import Link

__all__ = ["Link"]
