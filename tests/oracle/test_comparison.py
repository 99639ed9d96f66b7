"""Tests the oracle's comparison, recording and corpora, without a server."""

import math
from contextlib import closing

import pytest
from neo4j._codec.packstream import Structure

from tests.documents import ROOT
from tests.oracle.answers import Answer, plain
from tests.oracle.cases import Case, Graph, Statement, single
from tests.oracle.comparison import differences
from tests.oracle.corpora import sample, texts_of
from tests.oracle.database import Outcome
from tests.oracle.known import KNOWN, subject_of
from tests.oracle.recording import Recording
from tests.oracle.report import Report
from tests.oracle.templates import expansions

CASE = single("MATCH (n) SET n.k = 1 RETURN n.k")
ANSWER = Answer(
    ["n.k"], [[1], [0.0], [math.nan]], {"properties-set": 3}, [], "rw", statuses=["00000"]
)
FAILURE = Answer(error="Neo.ClientError.Statement.TypeError", message="wrong")


def test_statuses_are_compared():
    def aspects(answer, theirs, ours):
        outcomes = (outcome(answer._replace(statuses=it.split())) for it in (theirs, ours))
        return [difference.aspect for difference in differences(CASE, *outcomes)]

    assert aspects(ANSWER, "00000", "02000") == ["statuses"]
    assert aspects(FAILURE, "22G03 22N01", "22012 22000") == ["statuses"]
    assert aspects(FAILURE, "22G03 22N01", "22G03 22000") == []
    assert aspects(FAILURE, "22G03 22N01", "22000") == []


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
    element = Structure(b"N", 7, ["B", "A"], {"z": b"\1", "a": Structure(b"D", 10**11)}, "id")
    expected = {"$Node": [["A", "B"], {"a": {"$Date": [10**11]}, "z": {"$Bytes": "01"}}]}
    assert repr(plain(element)) == repr(expected)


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
    names = ["patterns", "reads", "writes", "transactions", "batches", "joins", "schema"]
    assert sample(names, 1, 30) == sample(names, 1, 30) != sample(names, 2, 30)


def test_a_sample_counts_texts_and_not_their_parameters():
    (cases,) = sample(["batches"], 1, 20).values()
    assert len(texts_of(cases)) == 20 < len(cases)


def node(*labels, **properties):
    return {"$Node": [[*labels], properties]}


INDEXED = Graph((), ("CREATE INDEX FOR (n:A) ON (n.k)",))
DELETION = {"nodes-deleted": 1}


@pytest.mark.parametrize(
    ("text", "neo4j", "known", "wrong"),
    [
        (
            "MATCH (n:A {k: 3.0}) RETURN n.k, n.v",
            Answer(rows=[[3.0, 4.0]]),
            Answer(rows=[[3, 4.0]]),
            [Answer(rows=[[3, 4]]), Answer(rows=[[4, 4.0]]), Answer(rows=[[3, 4.0]] * 2)],
        ),
        (
            "MATCH (n), (m) DELETE n RETURN [n,m]",
            Answer(rows=[[node(), node("B")]], counters=DELETION),
            Answer(rows=[[node("A"), node("B")]], counters=DELETION),
            [
                Answer(rows=rows, counters=DELETION)
                for rows in ([[node("A"), node("C")]], [[None, node("B")]], [])
            ],
        ),
        (
            "MATCH (n) SET n.k = n.k + 1 RETURN n {.*}",
            Answer(rows=[[{"k": 1, "v": 1}], [{"k": 2, "v": 1}]]),
            Answer(rows=[[{"k": 2, "v": 1}]] * 2),
            [Answer(rows=[[{"k": 0, "v": 1}]] * 2), Answer(rows=[[{"k": 2, "v": 2}]] * 2)],
        ),
        (
            "UNWIND $rows AS row SET x:A REMOVE y:A",
            Answer(counters={"labels-added": 3, "labels-removed": 2}),
            Answer(counters={"labels-added": 1}),
            [
                Answer(counters={"labels-added": 2}),
                Answer(counters={"labels-added": 1, "properties-set": 1}),
            ],
        ),
    ],
)
def test_a_rule_excuses_no_other_value_beside_its_own(text, neo4j, known, wrong):
    def subjects(kotoba):
        found = differences(single(text, graph=INDEXED), outcome(neo4j), outcome(kotoba))
        return [*map(subject_of, found)]

    assert [*map(bool, subjects(known))] == [True]
    assert [subjects(answer) for answer in wrong] == [[None]] * len(wrong)


def test_an_error_about_a_live_element_is_not_excused():
    neo4j = outcome(Answer(rows=[[None]], counters=DELETION))
    kotoba = outcome(Answer(error="Neo.ClientError.Statement.EntityNotFound"))
    for returned, subject in (("n.k", "`DELETE`"), ("m.k", None)):
        (found,) = differences(single(f"MATCH (n), (m) DELETE n RETURN {returned}"), neo4j, kotoba)
        assert subject_of(found) == subject


def test_every_known_difference_has_a_row_in_the_documentation():
    page = (ROOT / "docs/start/neo4j.md").read_text()
    table = page.partition("## What differs from Neo4j\n")[2].partition("\n## ")[0]
    page = (ROOT / "docs/reference/neo4j-differences.md").read_text()
    table += page.partition("## Behaviour\n")[2].partition("\n## ")[0]
    assert {known.subject for known in KNOWN if f"\n| {known.subject} |" not in table} == set()
