"""Tests that a plan for one outcome of a parameter test never serves another."""

from itertools import product
from unittest.mock import patch

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.parser.expressions import Case
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.logical.test_rule_fixtures import plan_after
from tests.cluster_core.cypher.optimizer.forum import on_forum, try_out
from tests.oracle.cases import Statement

CONDITIONS = (
    "$on IS NULL OR a.id = $key",
    "(a.id = $key OR NOT $on) AND ($key IS NULL OR a.rank > 0)",
    "($on = true AND a.id = $key) OR (isEmpty($on) AND a.name = $key)",
    "CASE WHEN size(coalesce($on, [])) > 0 THEN a.id IN $on END",
    "a.id = coalesce($key, a.id) AND ($on <> '' OR a.rank = 2)",
    "($on IS NULL AND $key IS NULL) OR $on IN ['', true] OR a.id = $key",
    "CASE WHEN $on = [] THEN false WHEN $key < 0 OR $on.all THEN true ELSE a.id = $key END",
    "a.id = CASE WHEN $on IS NULL THEN a.id ELSE $key END",
    "$on IS NULL OR (a.rank = 99 AND id(a) = $key AND NOT $key)",
    "$on IS NULL OR (apoc.util.validatePredicate(a.id = $key, 'no', []) AND a.rank = 99)",
    "$on OR EXISTS { (a)-->(b:User) WHERE $key IS NULL OR b.id = $key }",
)
VALUES = list(product((None, True, False, "", [], [2], 7, {"all": False}), (None, 2)))


async def outcomes(server):
    found = {}
    for condition, (on, key) in product(CONDITIONS, VALUES):
        text = f"MATCH (a:User) WHERE {condition} RETURN a.id ORDER BY a.id"
        try:
            outcome = (await try_out(server, Statement(text, {"on": on, "key": key}))).rows
        except CypherError as error:
            outcome = error.type
        found[f"{condition} with {on!r}, {key}"] = outcome
    return found


@pytest.mark.parametrize("mode", ["rows", "columns"])
def test_each_variant_has_the_outcome_of_the_general_plan(mode):
    async def check(server):
        with without_rules("simplification"):
            expected = await outcomes(server)
        return expected, await outcomes(server)

    expected, found = on_forum(mode, 1, check)
    for case, outcome in found.items():  # a seek may spare the rows on which a condition fails
        assert outcome == expected[case] or (outcome, expected[case]) == ([], "TypeError"), case
    assert expected[f"{CONDITIONS[0]} with 7, 2"] == [[2]]
    assert len(expected[f"{CONDITIONS[0]} with None, 2"]) == 40


def test_a_property_of_an_element_parameter_is_read_after_the_write_to_it():
    inner = "SET n.flag = true WITH n MATCH (t:Team) WHERE n.flag OR t.id = 1 RETURN count(t) AS c"
    text = "CREATE (n) WITH n CALL apoc.cypher.doIt($inner, {n: n}) YIELD value RETURN value.c"

    async def check(server):
        return (await server.execute_cypher(text, {"inner": inner})).rows

    assert on_forum("rows", 1, check) == [[8]]


def test_nested_cases_are_not_expanded_beyond_the_bound():
    condition = "a.id = 1"
    for _ in range(14):
        condition = f"CASE {condition} WHEN true, false THEN true END"
    with patch.object(
        Case, "condition_for", autospec=True, side_effect=Case.condition_for
    ) as copies:
        plan_after(f"MATCH (a) WHERE {condition} RETURN a", 1)
    assert copies.call_count < 500
