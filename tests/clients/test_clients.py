"""Tests the documented Python examples, the client packages, and that generated code is current."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from zipfile import ZipFile

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import ROOT, programs_of

CLIENTS: Final = ROOT / "clients"
TYPESCRIPT: Final = CLIENTS / "typescript"
COMMANDS: Final = ROOT / ".venv" / "clients" / "bin"
SHOWN_ADDRESS: Final = "127.0.0.1:8080"
START_S: Final = 30.0

pytestmark = pytest.mark.process


@pytest.fixture(autouse=True)
def _ready() -> None:
    assert (COMMANDS.parent / ".ready").exists(), "run: make clients"


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    with LocalCluster(1, folder=tmp_path / "cluster", options={"partition_count": 4}) as one:
        one.wait_ready(START_S)
        (node,) = one.nodes.values()
        yield node.address


@pytest.mark.slow
@pytest.mark.parametrize("document", ["clients/python/README.md", "docs/use/clients.md"])
def test_the_python_example_prints_the_documented_output(
    document: str, address: str, tmp_path: Path
) -> None:
    example = tmp_path / "example.py"
    for program, printed in programs_of(ROOT / document):
        example.write_text(program.replace(SHOWN_ADDRESS, address))
        # The clients' own environment has none of the optional libraries.
        python = sys.executable if "import pandas" in program else "python"
        assert run(python, "-W", "error", example, folder=tmp_path) == printed


def test_a_wheel_has_all_of_the_python_client(tmp_path: Path) -> None:
    run(
        "hatchling", "build", "--target=wheel", f"--directory={tmp_path}", folder=CLIENTS / "python"
    )
    (wheel,) = tmp_path.glob("*.whl")
    package = CLIENTS / "python" / "kotoba_client"
    ours = {str(path.relative_to(package.parent)) for path in package.rglob("*.py*")}
    with ZipFile(wheel) as packed:
        assert {path for path in ours if "__pycache__" not in path} <= set(packed.namelist())


@pytest.mark.slow
def test_generated_code_is_up_to_date(tmp_path: Path) -> None:
    run("python", CLIENTS / "generate.py", tmp_path)
    ours, fresh = generated_below(CLIENTS), generated_below(tmp_path)
    stale = [path for path in ours.keys() | fresh.keys() if ours.get(path) != fresh.get(path)]
    assert not stale, "run: make clients"


def run(command: str, *arguments: str | Path, folder: Path | None = None) -> str:
    """Run a command of the clients' environment, assert success, and return its output."""
    environment = {**os.environ, "PATH": f"{COMMANDS}{os.pathsep}{os.environ['PATH']}"}
    done = subprocess.run(
        [COMMANDS / command, *arguments],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def generated_below(folder: Path) -> dict[str, bytes]:
    found = [folder / "typescript" / "src" / "schema.ts"]
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in found
        if "__pycache__" not in path.parts
    }
