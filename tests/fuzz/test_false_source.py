"""Fuzzes a primary's responses: the standby reports invalid ones and can still be emptied."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec
import pytest
from msgspec.structs import replace

from cluster_core.catalog.access.api_keys import ApiKey, id_of
from cluster_core.cluster import KotobaCluster
from cluster_core.common.config import INDEXES_CEILING
from cluster_core.errors import InvalidRequest, KotobaError
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.jobs.standby.protocol import PrimaryResponse, encode
from cluster_core.jobs.standby.state import StandbyState
from tests.fuzz.mutation import mutated_message
from tests.simulation.harness.pair import Pair, in_pair
from tests.simulation.harness.world import play
from tests.simulation.schedules.standby import caught_up, come_to, insist, standby_state_of
from tests.simulation.schedules.steps import create, settle

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

INDEX: Final = IndexDefinition(1, "Thing", "n", IndexState.READY, 0)
KEY: Final = ApiKey(id_of(bytes(32)), "admin", "admin", bytes(32), 1)

LIES: Final[list[dict[str, Any]]] = [
    {"indexes": [replace(INDEX, label="a\0b")]},
    {"indexes": [replace(INDEX, unique=("other",))]},
    {"indexes": [INDEX, replace(INDEX, name="twice")]},
    {"indexes": [replace(INDEX, property=str(number)) for number in range(INDEXES_CEILING + 1)]},
    {"api_keys": [replace(KEY, id="a b")]},
    {"api_keys": [replace(KEY, name="a" * (1 << 20))]},
    {"api_keys": [replace(KEY, created_at=-(1 << 63))]},
    {"standby_state": StandbyState(fenced_at=-(1 << 63))},
    {"standby_state": StandbyState(refusal="no" * (1 << 20))},
]
"""Responses that decode, but that no real primary sends."""


def _telling(lie: dict[str, Any]) -> Callable[[bytes], bytes]:
    return lambda answer: encode(
        replace(msgspec.msgpack.decode(answer, type=PrimaryResponse), **lie)
    )


async def _follow(pair: Pair) -> None:
    await insist(pair.second, lambda cluster: cluster.follow(pair.to_first.addresses[0]))


def test_a_standby_rejects_invalid_responses_from_its_source() -> None:
    async def scenario(pair: Pair) -> None:
        await settle(pair.first)
        await settle(pair.second)
        follower, line = pair.second.nodes[0], pair.to_first
        for lie in LIES:
            line.forge = _telling(lie)
            with pytest.raises(InvalidRequest, match="not valid for this version"):
                await follower.ask(lambda cluster: cluster.follow(line.addresses[0]))
        line.forge = None
        await _follow(pair)
        line.forge = _telling({"now": 1 << 61})
        await pair.second.until(
            lambda: "clocks" in standby_state_of(pair.second).problem, 10, "it says so"
        )
        line.forge = None
        await caught_up(pair.first, pair.second)

    play(0, in_pair(scenario), nodes=1)


@pytest.mark.parametrize("seed", range(2))
def test_a_standby_survives_mutated_responses_in_every_phase(seed: int) -> None:
    async def scenario(pair: Pair) -> None:
        first, second, chance = pair.first, pair.second, pair.first.random
        await settle(first)
        await settle(second)
        await insist(first, lambda cluster: cluster.declare_index("Thing", "n"))
        await insist(first, lambda cluster: cluster.create_key("admin", "admin", bytes(32)))
        await _follow(pair)
        mutated = partial(mutated_message, chance)
        pair.to_first.forge = lambda answer: mutated(answer) if chance.random() < 0.7 else answer
        for wish in (KotobaCluster.following, KotobaCluster.switch, KotobaCluster.promote):
            for number in range(40):
                await asyncio.sleep(0.25)
                with suppress(KotobaError):
                    await create(first.nodes[0], n=number)
                await second.nodes[0].ask(KotobaCluster.following)
                await second.nodes[0].ask(KotobaCluster.issues)
            with suppress(KotobaError):
                await second.nodes[0].ask(wish)
        pair.to_first.forge = None
        with suppress(InvalidRequest):
            await second.nodes[0].ask(lambda cluster: cluster.stop_following(empty=True))
        await come_to(second, "open")
        await create(second.nodes[0])

    play(seed, in_pair(scenario), nodes=1)
