"""A client that has learned the state behind ``rand()`` cannot compute a server's nonces."""

from cluster_core.common.config import ClusterConfig
from cluster_core.common.security.randomness import ServerRandom
from cluster_core.server import lifecycle
from tests.cluster_core.single_node import single_node


async def test_the_state_behind_rand_does_not_determine_a_cid(monkeypatch):
    async def created():
        random = ServerRandom()
        with monkeypatch.context() as patch:
            patch.setattr(lifecycle, "ServerRandom", lambda: random)  # tests seed it otherwise
            async with single_node(ClusterConfig(partition_count=1)) as node:
                random.seed(0)
                return (await node.execute_cypher("CREATE (n) RETURN elementId(n)")).rows

    assert await created() != await created()


def test_bytes_have_their_length_and_never_repeat():
    sizes = [0, 10_000, *[17] * 1_000]
    drawn = list(map(ServerRandom().randbytes, sizes))
    assert list(map(len, drawn)) == sizes
    assert len(set(drawn)) == len(sizes)
