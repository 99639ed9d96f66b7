"""Probes: asks coordinators about their transactions, to find dead holders and deadlocks.

A claim has no lease. It ends when a probe finds that its owner has ended, or gets no response.

A waiter finds deadlocks by *edge chasing*: it follows what each blocker waits for, until it comes
back to itself. Every member of a cycle does that, and exactly one gives way: the youngest of those
whose contested claim no client has seen, or else the youngest of all.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.errors import KotobaError
from cluster_core.replication.locking.claim_table import Blocker, ClaimOwner
from cluster_core.replication.messaging.methods import Codec, Method
from cluster_core.replication.router import Router
from cluster_core.replication.waiters import concurrently

__all__ = ["PROBE", "Cycle", "Status", "chase", "cycle_to_break", "probe"]

SILENCE_S: Final = 2.0
"""The transactions of a coordinator that does not respond in this time count as ended."""

CHASED_MAX: Final = 1_024
"""The transactions that one search for a deadlock visits. A longer cycle ends by a timeout."""


class Status(msgspec.Struct, array_like=True, frozen=True):
    """The response to a probe for one transaction."""

    statement: int
    is_idle: bool
    """Its client has not sent the next statement for a long time."""
    blockers: list[Blocker]


Statuses = Mapping[int, Status]

PROBE: Final[Method[list[int], dict[int, Status]]] = Method(
    "claims.probe", Codec.msgpack(list[int]), Codec.msgpack(dict[int, Status]), timeless=True
)


class Cycle(NamedTuple):
    """A deadlock, as its member that has to give way sees it."""

    waiter: int
    """The member that waits for this one."""
    is_kept: bool
    """True if the contested claim is that of a statement that has responded."""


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


def cycle_to_break(own: ClaimOwner, statuses: Statuses) -> Cycle | None:
    """Return a cycle in which ``own`` has to give way. ``statuses`` includes its own."""

    def rank(blocker: Blocker) -> tuple[bool, tuple[int, int]]:
        return blocker.statement == statuses[blocker.owner.number].statement, blocker.owner.age

    for is_kept in (False, True):
        own_rank, reached, waiting = (not is_kept, own.age), {own.number}, [own.number]
        while waiting:
            waiter = waiting.pop()
            for blocker in statuses[waiter].blockers:
                if (number := blocker.owner.number) not in statuses:
                    continue
                if rank(blocker) == own_rank:
                    return Cycle(waiter, is_kept)
                if number not in reached and rank(blocker) < own_rank:
                    reached.add(number)
                    waiting.append(number)
    return None
