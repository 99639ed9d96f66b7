"""Tests that the locks still produce the golden traces.

After an intended change, regenerate them and read the diff::

    LOCK_SCRIPTS_REWRITE=1 pytest tests/cluster_core/txn/claims/test_lock_scripts.py
"""

import os
from pathlib import Path

import pytest

from tests.cluster_core.txn.claims.script import run

pytestmark = pytest.mark.simulation

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_the_script_produces_its_expected_output(path):
    written = path.read_text()
    played = run(written)
    if os.environ.get("LOCK_SCRIPTS_REWRITE"):
        path.write_text(played)
    else:
        assert played == written


def test_there_are_scripts():
    assert SCRIPTS
