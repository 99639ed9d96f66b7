"""Tests that the Raft core still produces the golden traces.

After an intended change, regenerate them and read the diff::

    RAFT_SCRIPTS_REWRITE=1 pytest tests/cluster_core/raft/test_scripts.py
"""

import os
from pathlib import Path

import pytest

from tests.cluster_core.raft.script import run

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_the_script_produces_its_expected_output(path: Path) -> None:
    written = path.read_text()
    played = run(written)
    if os.environ.get("RAFT_SCRIPTS_REWRITE"):
        path.write_text(played)
    else:
        assert played == written


def test_there_are_scripts() -> None:
    assert SCRIPTS
