"""Tests that a statement's long timeout does not delay the report of an outage."""

import asyncio

import pytest

from cluster_core.errors import CutOff, NoLeader
from cluster_core.replication.router import Router
from tests.simulation.harness.world import play

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

STATEMENTS = ("MATCH (n) RETURN n", "CREATE ()", "MERGE (:A)", "CREATE INDEX FOR (n:A) ON (n.a)")


@pytest.mark.parametrize("error", [CutOff, NoLeader])
def test_a_statement_without_a_quorum_fails_within_the_request_timeout(monkeypatch, error):
    if error is NoLeader:  # the server has not noticed the outage
        monkeypatch.setattr(Router, "require_quorum", lambda self, group=None: None)

    async def ask(cluster):
        for statement in STATEMENTS:
            with pytest.raises(error):
                async with asyncio.timeout(cluster.config.limits.timeout_ms / 1000 + 1):
                    await cluster.execute_cypher(statement, timeout_ms=3_600_000)

    async def scenario(world):
        world.start_all()
        await world.until_ready()
        survivor, *others = world.nodes
        for node in others:
            await node.crash()
        await asyncio.sleep(5)
        await survivor.ask(ask)

    play(1, scenario)
