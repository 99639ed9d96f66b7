"""The expressions that ``EXPLAIN`` shows parse, and mean what the plan evaluates."""

from dataclasses import replace

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.explain_text import ExplainFormatter
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.rewriter import rewrite

SCOPE = "UNWIND $rows AS a UNWIND $rows AS `b c` RETURN "
OPERATIONS = [
    *(f"# {operator} a" for operator in ("OR", "AND", "=", "IN", "-", "*", "^", "STARTS WITH")),
    *(f"a {operator} #" for operator in ("XOR", "<", "=~", "-", "/", "^", "||")),
    *("NOT #", "-#", "# IS NOT NULL", "# IS NOT :: INTEGER", "# IS NFD NORMALIZED"),
    *("#.k", "#[0]", "#[1..]", "#:A"),
]
OTHERS = [
    r"[null, true, -1, 1.5e300, NaN, 'it\'s  \\ \n // /*', $p, $`p q`]",
    "{k: `b c`.`d``e`, `f g`: a[..2], h: a[1..2]}",
    "a {.*, .k, l: 1}",
    "[a:A&!(B|`C D`), a:%, a:$($p)&$any($q)]",
    "[toUpper(a), normalize(a, NFD), trim(LEADING 'x' FROM a), date.truncate('day', a)]",
    "CASE WHEN a THEN 1 WHEN NOT a THEN 2 END",
    "CASE a WHEN 1, > 5 THEN 1 WHEN IS NULL, IS NOT TYPED STRING THEN 2 ELSE 3 END",
    "[[x IN a WHERE x:A | x.k], [x IN a WHERE x], none(x IN a WHERE x)]",
    "reduce(total = 0, x IN a | total + x)",
    "1 < a <= 2",
    "id(a) = $p",
    "a // one comment\n + /* another */ 1",
]


def bound(statement):
    return bind_statement(parse(statement, LimitConfig().cypher_tokens_max).body)


def tree_and_formatter(text):
    query, info = bound(SCOPE + text)
    ((_, value),) = query.branches[0][-1].values
    return value, ExplainFormatter(SCOPE + text, info.names)


def without_source(expression):
    return replace(expression.rebuilt(without_source), end=0)


def assert_round_trip(text):
    tree, formatter = tree_and_formatter(text)
    for form in (tree, replace(tree, end=0), without_source(tree)):
        shown = formatter.of(form)
        assert tree_and_formatter(shown)[0] == tree, shown


@pytest.mark.parametrize("text", OTHERS)
def test_each_kind_of_expression_parses_to_the_same_tree(text):
    assert_round_trip(text)


@pytest.mark.parametrize("outer", OPERATIONS)
def test_nested_operators_keep_their_grouping(outer, monkeypatch):
    binder = "cluster_core.cypher.binder.expressions"  # most pairs have a type error
    monkeypatch.setattr(f"{binder}.check_operands", lambda *_: None)
    monkeypatch.setattr(f"{binder}.require", lambda expression, *_: expression)
    for inner in OPERATIONS:
        assert_round_trip(outer.replace("#", f"({inner.replace('#', 'a')})"))


@pytest.mark.parametrize(
    ("condition", "shown"),
    [
        ("NOT (a.k <> 1 OR a.rank IS NULL)", "a.k = 1 AND a.rank IS NOT NULL"),
        ("NOT a.k IS NOT :: INTEGER", "a.k IS :: INTEGER"),
        ("NOT (a.k < 1 OR a.`b c` <> true)", "NOT (a.k < 1) AND a.`b c` = true"),
        ("NOT coalesce(a.k, 0) <> [1, a.l]", "coalesce(a.k, 0) = [1, a.l]"),
    ],
)
def test_a_simplified_condition_is_shown_as_cypher(condition, shown):
    query, info = bound(statement := f"MATCH (a) WHERE {condition} RETURN a")
    rewrite(query, info, Assumptions())
    conditions = query.branches[0][0].graph.conditions
    assert ExplainFormatter(statement, info.names).all_of(conditions, " AND ") == shown


def test_a_long_expression_ends_with_an_ellipsis():
    tree, formatter = tree_and_formatter(text := str(list(range(100))))
    assert formatter.of(tree) == f"{text[:200]}…"
