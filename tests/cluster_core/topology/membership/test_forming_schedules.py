"""Tests of cluster bootstrap under random schedules (``forming_schedules.py``).

Whatever happens, no store is ever in two founded clusters; and once it stops happening, nodes with
equal lists found one.
"""

import pytest

from tests.cluster_core.topology.membership.forming_schedules import World


@pytest.mark.slow
@pytest.mark.parametrize("wipes", [False, True])
@pytest.mark.parametrize("size", [2, 3, 4])
def test_no_store_is_ever_in_two_clusters(size: int, wipes: bool) -> None:
    foundings = 0
    for seed in range(400):
        world = World(seed, size, wipes=wipes)
        try:
            for _ in range(150):
                world.step()
            world.check()
            world.settle()
            world.check()
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
        foundings += len(world.founded)
    assert foundings > 400, "the schedules found something at all"


@pytest.mark.slow
@pytest.mark.parametrize("size", [2, 3, 5])
def test_nodes_with_equal_lists_found_one_cluster_after_any_crashes(size: int) -> None:
    for seed in range(200):
        world = World(seed, size, wipes=False)
        world.some_peers = lambda: world.names  # type: ignore[method-assign] # noqa: B023
        for _ in range(seed % 60):
            world.step()
        world.settle()
        founded = {disk.founded for disk in world.disks.values()}
        assert len(founded) == 1, f"seed {seed}"
        assert None not in founded, f"seed {seed}"


@pytest.mark.slow
@pytest.mark.parametrize(("founders", "size"), [(1, 3), (3, 3), (3, 5)])
def test_no_second_cluster_is_founded_while_a_listed_peer_has_data(founders, size) -> None:
    """The Helm chart relies on this: it lists every pod as a peer, and not only the founders."""
    for seed in range(100):
        world = World(seed, size, wipes=False)
        names = world.names
        world.names = names[:founders]
        world.settle()
        world.names = names
        world.settle()
        (cluster,) = {disk.founded for disk in world.disks.values()}
        world.machines.clear()  # any of them may return late
        for name in world.random.sample(names, size - 1):
            world.disks[name] = world.new_disk()
        world.some_peers = names.copy
        for _ in range(150):
            world.step()
        world.settle()
        assert cluster is not None
        assert {disk.founded for disk in world.disks.values()} == {cluster}, f"seed {seed}"
