"""Runs the functions of sagas in a worker. docs/internals/workers.md has the protocol."""
