"""Runs a request of a web framework in its caller's transaction."""
