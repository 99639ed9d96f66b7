"""Tests of quantifiers over a parameter's list of filters, each with a key's name and a value."""

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.logical.rule_switch import without_rules
from tests.cluster_core.cypher.town import NO_CACHE, plan_of, resample, rows_of
from tests.cluster_core.single_node import single_node

STATEMENT = (
    "MATCH (u:User) WHERE {}(f IN $filters WHERE u[f.key] = f.value) RETURN u.id ORDER BY u.id"
)
ID, TEAM = {"key": "id", "value": 7}, {"key": "team", "value": 1}
LISTS = [
    *([ID], [TEAM, ID], [ID, {**ID, "value": 8}], [TEAM], [ID] * 9, []),
    *([{"key": "id"}], [{"value": 7}], [ID, None], None),
    *([{"key": 1, "value": 7}], [ID, 5], ["id"], ID, "id"),
]


@pytest.fixture
async def users():
    async with single_node(ClusterConfig(partition_count=1, storage=NO_CACHE)) as server:
        await rows_of(server, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
        await rows_of(server, "UNWIND range(1, 50) AS id CREATE (:User {id: id, team: id % 2})")
        await resample(server)
        yield server


async def test_a_key_among_the_filters_is_looked_up(users):
    for filters in ([ID], [TEAM, ID], [*[TEAM] * 7, ID]):
        first, *_ = await plan_of(users, "PROFILE " + STATEMENT.format("all"), filters=filters)
        assert (first.name, first.rows) == ("NodeUniqueIndexSeek", 1), filters


@pytest.mark.parametrize("quantifier", ["all", "any", "none", "NOT all"])
async def test_any_list_keeps_its_rows_or_its_error(users, quantifier):
    async def outcome(filters):
        try:
            return await rows_of(users, STATEMENT.format(quantifier), filters=filters)
        except CypherError as error:
            return error.detail

    with without_rules("simplification"):
        expected = [(filters, await outcome(filters)) for filters in LISTS]
    assert [(filters, await outcome(filters)) for filters in LISTS] == expected
