"""Takes the TypeScript SDK's `wire.ts` from that SDK's own script."""

import subprocess

from . import ROOT


def files() -> dict[str, str]:
    command = ["node", str(ROOT / "sdks/typescript/scripts/wire.js"), "--print"]
    return {"sdks/typescript/src/wire.ts": subprocess.check_output(command, encoding="utf-8")}
