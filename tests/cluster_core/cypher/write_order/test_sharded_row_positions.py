"""Rows keep their positions when shards compute them, on three simulated servers."""

import pytest

from cluster_core.common.config import ClusterConfig
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.cypher.write_order.test_row_positions import (
    ORDERED,
    TIED,
    VALUES,
    run_on_new_chain,
)
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.forced_sharding import forced_sharding, traffic_of
from tests.simulation.harness.world import play
from tests.simulation.schedules.steps import settle

pytestmark = pytest.mark.simulation


@pytest.mark.full
@pytest.mark.parametrize(
    ("starts", "values"), [(TIED, [1] + [2] * 7), (ORDERED, [1] * 7 + [2])], ids=["tied", "ordered"]
)
def test_shards_store_what_one_server_stores(starts, values):
    async def compare(node):
        for rows in starts:
            await run_on_new_chain(node, f"{rows} SET p.v = 1 SET c.v = 2", len(values))
            assert await value_of(node, VALUES) == values, rows

    async def scenario(world):
        await settle(world)
        await world.nodes[0].ask(compare)
        assert min(traffic_of(world)) > 0

    with forced_sharding(), eager_cache(patience_s=30, for_writes=True):
        play(0, scenario, nodes=3, config=ClusterConfig(partition_count=4, replication_factor=1))
