"""Tests that the command lines start without importing slow modules."""

import subprocess
import sys
from typing import Final

import pytest

from kotoba_server.settings import child_environment

HEAVY: Final = {
    "kotoba_server.settings": "the server's settings; a client needs only `client_settings`",
    "cluster_core.cluster": "a whole node",
    "cluster_core.graph": "what reads entities and CIDs",
    "cryptography": "certificates",
    "fastapi": "the server",
    "httpx._main": "the command line of httpx, with pygments and most of rich",
    "libipld": "what encodes blocks",
    "numpy": "what a restore sorts with",
    "pydantic_settings": "settings of a node",
    "rich.live": "what --watch needs alone",
    "rocksdict": "the store",
    "sqlite3": "the ledger of imports",
    "uvicorn": "the server",
    "websockets": "what `kotoba events` needs alone",
}
"""Modules that start-up must not import. Together they take over half a second of CPU."""

COMMANDS: Final = ["--version", "--help", "status", "issues", "members", "partitions", "keys list"]


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_startup_imports_no_heavy_modules(command: str) -> None:
    program = (
        "import sys; from kotoba_server.cli import client\n"
        "try: client()\n"
        f"finally: print('HEAVY', *(m for m in {sorted(HEAVY)} if sys.modules.get(m)))"
    )
    nowhere = ["--url", "http://127.0.0.1:1"] if not command.startswith("--") else []
    done = subprocess.run(
        [sys.executable, "-c", program, *nowhere, *command.split()],
        env=child_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines()[-1:] == ["HEAVY"], done.stderr


@pytest.mark.slow
def test_a_server_loads_numpy_only_for_a_restore() -> None:
    program = (
        "import sys, cluster_core.cluster, kotoba_server.gateway.main; "
        "sys.exit('numpy' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], env=child_environment(), check=True)
