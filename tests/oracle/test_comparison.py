"""Tests the oracle's comparison, recording and corpora, without a server."""

from __future__ import annotations

import math
from contextlib import closing

import pytest
from neo4j._codec.packstream import Structure

from tests.documents import ROOT
from tests.oracle.answers import Answer, plain
from tests.oracle.cases import Case, Graph, Statement, single
from tests.oracle.comparison import differences
from tests.oracle.corpora import sample
from tests.oracle.database import Outcome
from tests.oracle.known import KNOWN
from tests.oracle.recording import Recording
from tests.oracle.report import Report
from tests.oracle.templates import expansions

CASE = single("MATCH (n) SET n.k = 1 RETURN n.k")
ANSWER = Answer(["n.k"], [[1], [0.0], [math.nan]], {"properties-set": 3}, [], "rw")
FAILURE = Answer(error="Neo.ClientError.Statement.TypeError", message="wrong")


def outcome(*answers, graph=(), schema=()):
    return Outcome([*answers], [*graph], [*schema])


def aspects(neo4j, kotoba, case=CASE):
    return [difference.aspect for difference in differences(case, neo4j, kotoba)]


@pytest.mark.parametrize(
    ("aspect", "value"),
    [
        ("rows", [[1.0], [0.0], [math.nan]]),
        ("rows", [[True], [0.0], [math.nan]]),
        ("rows", [[1], [-0.0], [math.nan]]),
        ("rows", [[1], [0.0], [None]]),
        ("rows", [[1], *ANSWER.rows]),
        ("rows", []),
        ("columns", ["k"]),
        ("counters", {"properties-set": 2}),
        ("notifications", ["UnknownLabelWarning"]),
        ("query_type", "r"),
    ],
)
def test_each_part_of_an_answer_is_compared_and_not_excused(aspect, value):
    found = [*differences(CASE, outcome(ANSWER), outcome(ANSWER._replace(**{aspect: value})))]
    assert [difference.aspect for difference in found] == [aspect]
    assert [*Report(found).lines(1)][-1] == "unlisted: 1, of 1 kinds"


def test_order_is_compared_only_where_it_is_defined():
    both = outcome(ANSWER), outcome(ANSWER._replace(rows=ANSWER.rows[::-1]))
    assert aspects(*both) == []
    assert aspects(*both, single("…", ordered=True)) == ["order"]


def test_errors_are_compared_by_their_whole_codes():
    transient = FAILURE._replace(error=FAILURE.error.replace("Client", "Transient"))
    assert aspects(outcome(FAILURE), outcome(FAILURE._replace(message="other"))) == []
    assert aspects(outcome(FAILURE), outcome(transient)) == ["error"]
    assert aspects(outcome(FAILURE), outcome(ANSWER, graph=[[1]])) == ["accepted"]
    assert aspects(outcome(ANSWER, graph=[[1]]), outcome(FAILURE)) == ["refused"]


def test_the_database_is_compared_even_after_a_failure():
    changed = outcome(FAILURE, graph=[[1]], schema=[["index"]])
    assert aspects(outcome(FAILURE), changed) == ["graph", "schema"]


def test_the_commit_is_compared():
    case = Case((Statement("CREATE ()"),), ending="COMMIT")
    (found,) = differences(case, outcome(ANSWER, Answer()), outcome(ANSWER, FAILURE))
    assert (found.aspect, found.statement.text) == ("refused", "COMMIT")


def test_an_element_loses_only_its_ids_and_the_order_of_its_names():
    node = Structure(b"N", 7, ["B", "A"], {"z": b"\1", "a": Structure(b"D", 10**11)}, "id")
    expected = {"$Node": [["A", "B"], {"a": {"$Date": [10**11]}, "z": {"$Bytes": "01"}}]}
    assert repr(plain(node)) == repr(expected)


def test_a_recording_is_exact_and_keyed_by_version_graph_and_case(tmp_path):
    with closing(Recording(tmp_path, "5")) as recording:
        recording.put(CASE, outcome(ANSWER))
    with closing(Recording(tmp_path, "5")) as same, closing(Recording(tmp_path, "6")) as newer:
        assert repr(same.get(CASE)) == repr(outcome(ANSWER))
        assert newer.get(CASE) is None
        assert same.get(CASE._replace(graph=Graph(("CREATE ()",)))) is None
        assert same.get(CASE._replace(ending="ROLLBACK")) is None
        assert same.get(single(CASE.statements[0].text, {"v": 1})) is None


def test_a_template_expands_to_each_combination_once():
    assert sorted(expansions("«a¦b«c¦»»«1¦2»")) == ["a1", "a2", "b1", "b2", "bc1", "bc2"]


def test_a_seed_determines_its_sample():
    names = ["patterns", "reads", "writes", "transactions", "schema"]
    assert sample(names, 1, 30) == sample(names, 1, 30) != sample(names, 2, 30)


def test_every_known_difference_has_a_row_in_the_documentation():
    page = (ROOT / "docs/start/neo4j.md").read_text()
    table = page.partition("## What differs from Neo4j\n")[2].partition("\n## ")[0]
    assert {known.subject for known in KNOWN if f"\n| {known.subject} |" not in table} == set()
