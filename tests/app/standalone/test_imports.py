"""Bounds what a script and its folder's server import until the first statement is answered."""

import os
import re
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.process, pytest.mark.slow]

SCRIPT = """
import kotobadb, pathlib
with kotobadb.open("graph") as db:
    db.cypher("MATCH (p:Page {id: 1}) RETURN p.name")
    print(pathlib.Path("graph/kotoba-open/server.log").read_text())
"""
UNNEEDED = {"anyio._backends", "fastapi", "httpcore", "httpx", "pandas", "pyarrow", "rich", "scipy"}
SCRIPT_MODULES_MAX = 330
SERVER_MODULES_MAX = 2_000
"""Both leave a little room. Import what a first statement does not need when it is needed."""


def imported(log):
    return set(re.findall(r"^import time: +\d+ \| +\d+ \| +(\S+)$", log, re.MULTILINE))


def test_a_first_statement_imports_only_what_it_needs(tmp_path):
    ran = subprocess.run(
        [sys.executable, "-c", SCRIPT],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPROFILEIMPORTTIME": "1"},
        capture_output=True,
        text=True,
        check=True,
    )
    script, server = imported(ran.stderr), imported(ran.stdout)
    assert "kotobadb" in script
    assert "rocksdict" in server
    assert not script & {*UNNEEDED, "asyncio", "numpy", "pydantic", "rocksdict", "websockets"}
    assert not server & (UNNEEDED - {"rich"})  # structlog tries it, and is refused
    assert len(script) <= SCRIPT_MODULES_MAX
    assert len(server) <= SERVER_MODULES_MAX
