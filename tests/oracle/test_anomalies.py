"""Checks each column of the manual's table of isolation anomalies against a real server."""

import pytest

from tests.documents import ROOT
from tests.neo4j_server import real_neo4j
from tests.oracle.anomalies import ANOMALIES
from tests.oracle.isolation_tester import isolation_tester
from tests.oracle.runs import kotoba_server

pytestmark = [pytest.mark.slow, pytest.mark.process]


def documented(column):
    """Return the cells of a column, by the name of the anomaly."""
    page = (ROOT / "docs/reference/consistency.md").read_text()
    section = page.partition("\n## Anomalies\n")[2].partition("\n## ")[0]
    header, _, *rows = (
        [cell.strip(" *") for cell in line.replace("`", "").strip("|").split("|")]
        for line in section.splitlines()
        if line.startswith("|")
    )
    return {row[0]: row[header.index(column)] for row in rows}


def observed(bolt_url):
    with isolation_tester(bolt_url) as tester:
        return {
            name: outcome(anomaly, tester.run(anomaly.schedule))
            for name, anomaly in ANOMALIES.items()
        }


def outcome(anomaly, trace):
    """Describe a run in the words of the table."""
    errors = [event.error.rpartition(".")[2] for event in trace.results if event.error]
    if anomaly.has_occurred(trace):
        return ", ".join(["occurs", *errors])
    return ", ".join(["waits", *errors] if trace.waited else errors) or "unseen"


@pytest.mark.parametrize("level", ["serializable", "read-committed"])
def test_a_level_has_the_documented_anomalies(level):
    with kotoba_server(isolation=level) as (bolt_url, _):
        assert observed(bolt_url) == documented(level)


@pytest.mark.full
@pytest.mark.timeout(900)
def test_neo4j_has_the_documented_anomalies(tmp_path):
    with real_neo4j(tmp_path) as neo4j:
        assert observed(neo4j.url) == documented("Neo4j 5.26")
