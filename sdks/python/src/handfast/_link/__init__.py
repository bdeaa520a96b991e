"""Calls to a node and its standbys, and the retry of a single call."""
