"""`python -m handfast shop:order` prints the definition of a saga in code."""

from __future__ import annotations

import contextlib
import importlib
import os
import pkgutil
import sys

from . import json
from .saga import Saga


def main(arguments: list[str]) -> int:
    if len(arguments) != 1 or ":" not in arguments[0]:
        print("usage: python -m handfast MODULE:SAGA | handfast saga lint -", file=sys.stderr)
        return 2
    # What the application prints must not become part of the definition.
    with contextlib.redirect_stdout(sys.stderr):
        # A module that imports Django's models needs this first.
        if os.environ.get("DJANGO_SETTINGS_MODULE"):
            with contextlib.suppress(ImportError):
                importlib.import_module("django").setup()
        saga = pkgutil.resolve_name(arguments[0])
    if not isinstance(saga, Saga):
        print(f"`{arguments[0]}` is a {type(saga).__name__}, and no Saga", file=sys.stderr)
        return 2
    print(json.dumps(saga.definition()))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
