"""Tests that loads store and report what those of 0.8.0 did, also against a server of 0.8.0."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.documents import ROOT
from tests.oracle.runs import kotoba_cluster
from tests.prerequisites import missing
from tests.previous_release import COMMITS, CommitMissing, extract
from tests.seeds import reported_seed

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(900)]

RELEASE = "0.8.0"
SCENARIOS = 100


def loads(source, url):
    program = Path(__file__).with_name("generated_loads.py")
    command = [sys.executable, program, url, str(reported_seed()), str(SCENARIOS)]
    output = subprocess.check_output(command, env={"PYTHONPATH": f"{source}/clients/python"})
    return [json.loads(line) for line in output.splitlines()]


@pytest.fixture
def released(tmp_path):
    try:
        return extract(COMMITS[RELEASE], tmp_path, ("clients/python/kotoba_client",))
    except CommitMissing as error:
        missing("git-history", str(error))


REPEATED_LOAD = """
import sys
import pandas as pd
from kotoba_client import Client

url, label = sys.argv[1:]
nodes = pd.DataFrame({"id": range(5500)})
edges = pd.DataFrame({"source": nodes.id % 7, "target": nodes.id})
with Client(url) as db:
    db.load_nodes(nodes, label, idempotency_key=f"nodes of {label}")
    db.load_edges(edges, label, source_key=(label, "id"), idempotency_key=f"edges of {label}")
    print(db.find_nodes(label).count(), db.find_edges(label).count())
"""


def test_each_client_replays_a_load_of_the_other(released):
    with kotoba_cluster(None) as cluster:
        for label, sources in {"Upgraded": (released, ROOT), "Reverted": (ROOT, released)}.items():
            for source in sources:
                command = [sys.executable, "-c", REPEATED_LOAD, cluster.urls[0], label]
                path = {"PYTHONPATH": f"{source}/clients/python"}
                assert subprocess.check_output(command, env=path) == b"5500 5500\n"


@pytest.mark.parametrize("server", [None, COMMITS[RELEASE]], ids=["this tree", RELEASE])
def test_both_clients_store_the_same_and_report_the_same_failures(server, released):
    with kotoba_cluster(server) as cluster:
        before, after = (loads(source, cluster.urls[0]) for source in (released, ROOT))
    assert len(after) == SCENARIOS
    for old, new in zip(before, after, strict=True):
        for old_step, new_step in zip(old, new, strict=True):
            assert new_step == old_step
