"""Type generator for the TypeScript client, run by ``make clients``.

It reads ``openapi/openapi.json``. ``generate.py <folder>`` writes to that folder instead, which
the freshness test uses.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

HERE: Final = Path(__file__).resolve().parent
DOCUMENT: Final = HERE.parent / "openapi" / "openapi.json"
ENVIRONMENT: Final = {
    **os.environ,
    "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
}


def main(folder: Path) -> None:
    types = folder / "typescript" / "src" / "schema.ts"
    types.parent.mkdir(parents=True, exist_ok=True)
    run("node", str(HERE / "typescript" / "generate.js"), str(DOCUMENT), str(types))


def run(*command: str) -> None:
    done = subprocess.run(
        command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False
    )
    if done.returncode:
        sys.exit(f"{command[0]} failed:\n{done.stdout.decode()}")


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else HERE)
