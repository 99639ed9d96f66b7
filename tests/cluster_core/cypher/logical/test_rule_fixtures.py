"""Compares the logical plans before and after each rule with ``fixtures/<rule>.txt``.

Blank lines separate the cases. To add one, write a ``//`` comment and a statement, run
``python -m tests.cluster_core.cypher.logical.test_rule_fixtures``, and read the diff.
"""

from pathlib import Path

import pytest

from cluster_core.common.config import LimitConfig
from cluster_core.cypher.binder.queries import bind_statement
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.printer import printed
from cluster_core.cypher.logical.rules import RULES
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.rewriter import rewrite
from tests.cluster_core.cypher.logical.rule_switch import without_rules

FIXTURES = Path(__file__).with_name("fixtures")


def plan_after(statement: str, rule_count: int) -> str:
    query, info = bind_statement(parse(statement, LimitConfig().cypher_tokens_max).body)
    with without_rules(*list(RULES)[rule_count:]):
        rewrite(query, info, Assumptions())
    return printed(query, info, statement)


def regenerated(rule: str) -> str:
    cases, position = [], list(RULES).index(rule)
    for case in (FIXTURES / f"{rule}.txt").read_text("utf-8").strip().split("\n\n"):
        statement = case.partition("\n-- ")[0]
        before, after = plan_after(statement, position), plan_after(statement, position + 1)
        plans = "unchanged" if before == after else f"before\n{before}\n-- after\n{after}"
        cases.append(f"{statement}\n-- {plans}\n")
    return "\n".join(cases)


@pytest.mark.parametrize("rule", RULES)
def test_a_rule_rewrites_its_fixtures_as_recorded(rule):
    recorded = (FIXTURES / f"{rule}.txt").read_text("utf-8")
    assert regenerated(rule) == recorded
    assert "-- after" in recorded


if __name__ == "__main__":
    for name in list(RULES):
        (FIXTURES / f"{name}.txt").write_text(regenerated(name), "utf-8")
