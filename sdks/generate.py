#!/usr/bin/env python3
"""Embeds the SQL files of the Rust client in the SDKs. With --check, fails if they are stale."""

from __future__ import annotations

import argparse
import json
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DIALECTS = ("postgres", "mysql", "sqlite")
NOTICE = "Made by sdks/generate.py from the .sql files of the Rust client. Do not edit."

Parts = dict[str, list[str]]


def read(path: str) -> str:
    return (ROOT / "crates" / path).read_text(encoding="utf-8")


def statements(text: str) -> list[str]:
    """Splits text. A statement begins at the start of a line, after a line that ends with `;`."""
    code = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("--"))
    return re.split(r";\n(?=\S)", code.strip().removesuffix(";"))


def parts(text: str) -> Parts:
    """The statements after each line `-- name: NAME`."""
    _, *pieces = re.split(r"^-- name: (\w+)\n", text, flags=re.MULTILINE)
    return {name: statements(body) for name, body in zip(pieces[::2], pieces[1::2], strict=True)}


def tables() -> dict[str, dict[str, Parts]]:
    """All statements, by subject, dialect and name."""
    found: dict[str, dict[str, Parts]] = {"BARRIER": {}, "FENCE": {}, "PROJECTION": {}}
    for dialect in DIALECTS:
        found["BARRIER"][dialect] = {
            "schema": statements(read(f"client/src/barrier/schema/{dialect}.sql")),
            **parts(read(f"client/src/barrier/statements/{dialect}.sql")),
        }
        found["FENCE"][dialect] = {
            "schema": statements(read(f"client/src/fence/{dialect}.sql")),
            "guard": statements(read(f"wire/src/fence/{dialect}.sql")),
        }
        found["PROJECTION"][dialect] = parts(read(f"client/src/projection/{dialect}.sql"))
    return found


def python() -> str:
    text = f'"""{NOTICE}"""\n\n# ruff: noqa: E501\n# fmt: off\n'
    for subject, table in tables().items():
        text += f"\n{subject}: dict[str, dict[str, list[str]]] = {json.dumps(table, indent=4)}\n"
    return text


def typescript() -> str:
    text = f"// {NOTICE}\n"
    for subject, table in tables().items():
        literal = json.dumps(table, indent=2)
        text += f"\n// prettier-ignore\nexport const {subject} = {literal} as const;\n"
    return text


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing")
    check = parser.parse_args().check
    wanted = {
        ROOT / "sdks/python/src/handfast/_sql.py": python(),
        ROOT / "sdks/typescript/src/sql.ts": typescript(),
    }
    stale = [
        path
        for path, text in wanted.items()
        if not path.exists() or path.read_text(encoding="utf-8") != text
    ]
    for path in stale:
        if check:
            sys.stderr.write(f"{path.relative_to(ROOT)} is stale: run sdks/generate.py\n")
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(wanted[path], encoding="utf-8")
    return int(check and bool(stale))


if __name__ == "__main__":
    sys.exit(main())
