"""Tests that neither a statement's form, nor a rewrite rule, nor the cache changes its outcome.

``KOTOBA_DIFFERENTIAL_SEEDS=100`` runs more seeds.
"""

import os
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

import pytest

from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.logical.rules import RULES
from tests.cluster_core.cypher.optimizer.corners import corners
from tests.cluster_core.cypher.optimizer.forms import Family, family
from tests.cluster_core.cypher.optimizer.forum import MODES, empty_plan_cache, on_forum, try_out
from tests.seeds import reported_seed

SEEDS = int(os.environ.get("KOTOBA_DIFFERENTIAL_SEEDS", "1"))

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("seed", range(SEEDS))]


@contextmanager
def without_rules(names):
    kept = {name: rule for name, rule in RULES.items() if name not in names}
    with patch.dict(RULES, kept, clear=True), empty_plan_cache():
        yield


async def outcome_of(server, form):
    """Return the rows, or the type of the error."""
    try:
        rows = [*map(repr, (await try_out(server, form)).rows)]
    except CypherError as error:
        return error.type
    return rows if form.ordered else sorted(rows)


def compare(families, modes, rule_sets):
    """Compare each form with its family's first, which runs on the store without any rule."""

    async def as_written(server):
        with without_rules(RULES):
            return [await outcome_of(server, forms[0]) for forms, _ in families]

    async def check(server):
        for disabled in rule_sets:
            with without_rules(disabled):
                for (forms, may_fail), outcome in zip(families, expected, strict=True):
                    assert may_fail or isinstance(outcome, list), forms[0]
                    for form in forms:
                        context = f"{form}\non {mode} without {disabled}, against\n{forms[0].text}"
                        assert await outcome_of(server, form) == outcome, context

    expected = on_forum("rows", 1, as_written)
    assert any(isinstance(rows, list) and rows for rows in expected)
    for mode in modes:
        on_forum(mode, 1, check, servers=3 if mode == "shards" else 1)


def test_equivalent_forms_have_one_outcome(seed):
    chance = Random(f"{reported_seed()} forms {seed}")
    compare([family(chance) for _ in range(8)], ("rows", "columns"), [()])


@pytest.mark.full
@pytest.mark.parametrize("mode", MODES)
def test_no_rule_changes_an_outcome(seed, mode):
    chance = Random(f"{reported_seed()} {mode} {seed}")
    families = [family(chance) for _ in range(8)]
    families += [Family((statement,), may_fail=False) for statement in corners(chance)]
    each_rule = [] if mode == "shards" else [[name] for name in RULES]
    compare(families, [mode], [(), [*RULES], *each_rule])
