"""Drops claims at random and without notice, which must never cause an anomaly."""

import asyncio
import random

__all__ = ["drop_all_claims", "drop_claims", "drop_claims_at", "leave_to_validation"]

_MEAN_PAUSE_S = 0.05


async def drop_claims(world, until, on_drop):
    """Each drop takes all that one transaction holds, or waits for, on one server."""
    source = random.Random(f"{world.seed}/claims")
    while world.loop.time() < until:
        await asyncio.sleep(source.expovariate(1 / _MEAN_PAUSE_S))
        for database in filter(None, (node.database for node in world.nodes)):
            table = database.router.scope.claims
            for number in [number for number in table.holders if source.random() < 0.5]:
                world.note(f"the claims of {number} are dropped")
                table.release(number)
                on_drop()


def drop_all_claims(world):
    for node in world.nodes:
        drop_claims_at(node)


def leave_to_validation(world):
    """Drop all claims, as if just after each open transaction's commit had confirmed its locks.

    Both the claims and that confirmation would hide a fault of validation.
    """
    drop_all_claims(world)
    for node in world.nodes:
        for claimant in node.database.claimants.running.values():
            claimant.is_confirmed = True


def drop_claims_at(node):
    table = node.database.router.scope.claims
    for number in list(table.holders):
        table.release(number)
