"""Tests that each generated import that the previous release completed stores the same graph."""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.documents import ROOT
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS, CommitMissing, extract, python_path
from tests.seeds import reported_seed

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(900)]

IMPORTS = 3_000


def imports(source):
    program = Path(__file__).with_name("generated_imports.py")
    command = ["env", python_path(source), sys.executable, "-P", program]
    output = subprocess.check_output([*command, str(reported_seed()), str(IMPORTS)], text=True)
    importer, *lines = output.splitlines()
    assert Path(importer).is_relative_to(source), "another release ran"
    return list(map(json.loads, lines))


def test_an_import_that_succeeded_stores_the_same_graph(tmp_path):
    try:
        released = extract(PREVIOUS, tmp_path)
    except CommitMissing as error:
        missing("git-history", str(error))
    pairs = list(zip(imports(released), imports(ROOT), strict=True))
    completed = [(old, new) for old, new in pairs if old["graph"] is not None]
    for old, new in completed:
        assert new == old
    counts = Counter(old["kind"] for old, _ in completed)
    assert all(counts[old["kind"]] > 100 for old, _ in pairs)
