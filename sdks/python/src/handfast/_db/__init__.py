"""The SDK's own statements on the user's database connection."""

# The tests of the last release import these names from here.
from .connection import adapt, finish, is_async_source, resolved, transaction, transaction_async

__all__ = ["adapt", "finish", "is_async_source", "resolved", "transaction", "transaction_async"]
