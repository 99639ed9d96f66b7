"""Write check: refuses the writes that meet the claim of another transaction.

A transaction may also lock a node without changing it, to protect other data. A read committed
transaction relies on such a lock, since it does not validate that data. But a lock is only in its
leader's memory, and two transactions may each believe that they hold it. So a commit lists its
locks in its read set, and their partitions take part in it:

1. A read committed transaction prepares only if it has held its locks throughout. Under ``hold``,
   so does a serializable one, unless its leaders have just confirmed that.
2. Any other prepares only if no read committed transaction holds one of them.
3. From then on the intent stands for the lock, and outlasts its leader. A read committed
   transaction that is granted the lock waits until that intent is decided (``leader.py``). If the
   intent is itself read committed, so does any commit that lists the lock or writes its key
   (``read_validation.py``).
"""

from collections.abc import Iterable

import msgspec

from cluster_core.common.types import EntityId
from cluster_core.errors import KotobaError, Outdated
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.model.records import EDGE
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.replication.locking.claims import Claim, Image, Writes, claim_of_writes
from cluster_core.storage import keys

__all__ = ["is_blocked", "lost_lock", "needed_claim", "require_locks", "require_unclaimed"]

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Claim).decode


def require_unclaimed(
    claims: ClaimTable, evaluation: Evaluation, writes: Writes, owner: int, detach: EntityId = b""
) -> None:
    """Raise Outdated with the claim that the writer needs, if another than ``owner`` blocks it.

    The writer also deletes all edges of the vertex ``detach``, without listing them.
    """
    if not claims.holders:
        return
    if claims.writing and (lists := claims.lists_being_extended(writes, owner)):
        raise _blocked(Claim(locks=dict.fromkeys(lists)))
    if claims.blocks(writes, evaluation, owner, detaches=bool(detach)):
        claim = claim_of_writes(writes, evaluation.record)
        if detach:
            claim.add(
                Claim(
                    images=[Image(EDGE)], writes={keys.out_prefix(evaluation.group, detach): None}
                )
            )
        raise _blocked(claim)
    if needed := claims.hold_back(writes, evaluation, owner):
        raise _blocked(needed)


def require_locks(claims: ClaimTable, read_set: ReadSet, owner: int) -> None:
    """Raise Outdated unless the locks of ``read_set`` allow ``owner`` to prepare."""
    if read_set.needs_claims and not claims.has_held(owner, read_set.locks):
        raise lost_lock()
    if taken := claims.relied_on(read_set.locks, owner):
        raise _blocked(Claim(locks=dict.fromkeys(taken)))


def lost_lock() -> Outdated:
    error = Outdated("the transaction has lost a lock")
    error.has_lost_lock = True
    return error


def _blocked(needed: Claim) -> Outdated:
    return Outdated("another transaction has locked this data", claim=_encode(needed))


def is_blocked(outcome: object) -> bool:
    return isinstance(outcome, Outdated) and "claim" in outcome.extra


def needed_claim(errors: Iterable[KotobaError | None]) -> Claim:
    """Return the claim under which the writes that got these errors are no longer blocked."""
    needed = Claim()
    for error in errors:
        if error is not None and is_blocked(error):
            needed.add(_decode(error.extra["claim"]))
    return needed
