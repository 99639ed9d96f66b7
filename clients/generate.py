"""Type generator for the TypeScript client, run by ``make clients``.

It reads ``openapi/openapi.json``, and also copies that document's version to the clients' packages.
``generate.py <folder>`` only writes the types, to that folder, which the freshness test uses.
"""

import json
import os
import re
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
_NPM_VERSION: Final = r'("name": "kotoba-\w+",\s+"version": ")[^"]+'
VERSIONS: Final = {
    "python/pyproject.toml": r'(\nversion = ")[^"]+',
    "typescript/README.md": r"(kotoba-client-)[\d.]+(?=\.tgz)",
    "typescript/package.json": _NPM_VERSION,
    "typescript/package-lock.json": _NPM_VERSION,
    "dashboard/package.json": _NPM_VERSION,
    "dashboard/package-lock.json": _NPM_VERSION,
}
"""For each file, the pattern of its version. The group is the text before the number."""


def write_versions() -> None:
    version = json.loads(DOCUMENT.read_text())["info"]["version"]
    for name, pattern in VERSIONS.items():
        path = HERE / name
        text = path.read_text()
        # An unchanged lock file keeps its time, or make would reinstall the packages.
        if (updated := re.sub(pattern, rf"\g<1>{version}", text)) != text:
            path.write_text(updated)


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
    if len(sys.argv) > 1:
        main(Path(sys.argv[1]))
    else:
        main(HERE)
        write_versions()
