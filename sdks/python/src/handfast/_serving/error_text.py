"""The application's hook for the text of an exception, which may quote private data."""

from __future__ import annotations

import logging
from collections.abc import Callable

DescribeError = Callable[[BaseException], str]


def described(describe: DescribeError, error: BaseException) -> str | None:
    """`None` if the hook fails. The error's own text must not take its place."""
    try:
        text: object = describe(error)
        if not isinstance(text, str):
            raise TypeError(f"it has returned a {type(text).__name__}, and must return a str")
    except BaseException:
        # The worker must still report the attempt, also after `sys.exit` or a cancellation.
        message = "`describe_error` has failed, so the node gets only the exception's type"
        logging.getLogger("handfast").exception(message)
        return None
    return text
