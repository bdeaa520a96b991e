#!/usr/bin/env python3
"""Writes the generated files of the SDKs. With --check, fails if one is stale."""

import argparse
import sys

from generator import ROOT, go_types, java_keys, limits, python_types, sql, typescript_types

JOBS = (sql, go_types, java_keys, limits, python_types, typescript_types)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing")
    check = parser.parse_args().check
    wanted = {ROOT / path: text for job in JOBS for path, text in job.files().items()}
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
