"""Tests the table of rewrite rules in docs/internals/query-engine.md against the recorded plans."""

import re

import pytest

from cluster_core.cypher.logical.rules import RULES
from tests.documents import ROOT

FIXTURES = ROOT / "tests/cluster_core/cypher/logical/fixtures"
ROWS = re.findall(
    r"(?m)^\| \[`(\w+)`\]\S+/rules/\S+ \| .+ \| (.+) \| (.+) \|$",
    (ROOT / "docs/internals/query-engine.md").read_text("utf-8"),
)


def is_excerpt(cell, plan):
    lines = map(re.escape, re.findall(r"`([^`]+)`", cell))
    return re.search(".*".join(lines), plan, re.DOTALL) is not None


def test_the_table_lists_the_rules_in_their_order():
    assert [rule for rule, _, _ in ROWS] == list(RULES)


@pytest.mark.parametrize(("rule", "before", "after"), ROWS, ids=[row[0] for row in ROWS])
def test_each_example_is_an_excerpt_of_a_recorded_rewrite(rule, before, after):
    cases = (FIXTURES / f"{rule}.txt").read_text("utf-8").split("\n\n")
    rewrites = [case.split("\n-- ")[1:] for case in cases if "\n-- after" in case]
    assert any(is_excerpt(before, old) and is_excerpt(after, new) for old, new in rewrites)
