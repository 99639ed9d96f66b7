"""Probes: asks coordinators about their transactions, to find dead holders and deadlocks.

A claim has no lease. It ends when a probe finds that its owner has ended, or gets no response.

A waiter finds deadlocks by *edge chasing*: it follows what each blocker waits for, until it comes
back to itself. ``waiting_policy.py`` decides which member of the cycle gives way.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError
from cluster_core.replication.locking.claim_table import ClaimOwner
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import concurrently
from cluster_core.txn.claims.waiting_policy import Status, Statuses

__all__ = ["PROBE", "SILENCE_S", "chase", "probe"]

SILENCE_S: Final = 2.0
"""The transactions of a coordinator that does not respond in this time count as ended."""

CHASED_MAX: Final = 1_024
"""The transactions that one search for a deadlock visits. A longer cycle ends by a timeout."""


PROBE: Final[Method[list[int], dict[int, Status]]] = Method(
    "claims.probe", Codec.msgpack(list[int]), Codec.msgpack(dict[int, Status]), timeless=True
)


async def probe(router: Router, owners: Iterable[ClaimOwner], deadline: float) -> dict[int, Status]:
    """Return the statuses of ``owners``, without those that have ended or cannot be reached."""
    by_server: dict[NodeId, list[int]] = {}
    for owner in owners:
        by_server.setdefault(owner.server, []).append(owner.number)
    statuses: dict[int, Status] = {}

    async def ask(server: NodeId, numbers: list[int]) -> None:
        with suppress(KotobaError):
            due = min(deadline, within(SILENCE_S + router.host.slack_s))
            reported = await router.rpc.call(server, PROBE, numbers, due)
            statuses.update(reported)

    await concurrently([ask(*pair) for pair in by_server.items()])
    return statuses


async def chase(router: Router, known: Statuses, deadline: float) -> Statuses:
    """Return ``known``, and the statuses of all that those transactions wait for in turn."""
    statuses, asked, latest = dict(known), set(known), known
    while len(asked) < CHASED_MAX:
        blockers = (blocker.owner for status in latest.values() for blocker in status.blockers)
        if not (
            unknown := {owner.number: owner for owner in blockers if owner.number not in asked}
        ):
            break
        asked.update(unknown)
        latest = await probe(router, unknown.values(), deadline)
        statuses.update(latest)
    return statuses
