"""Write check: refuses the writes that meet the claim of another transaction."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from cluster_core.common.types import EntityId
from cluster_core.errors import KotobaError, Outdated
from cluster_core.graph.model.records import EDGE
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.replication.locking.claims import Claim, Image, Writes, claim_of_writes
from cluster_core.storage import keys

__all__ = ["is_blocked", "needed_claim", "require_unclaimed"]

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Claim).decode


def require_unclaimed(
    claims: ClaimTable, evaluation: Evaluation, writes: Writes, owner: int, detach: EntityId = b""
) -> None:
    """Raise Outdated with the claim that the writer needs, if another than ``owner`` blocks it.

    The writer also deletes all edges of the vertex ``detach``, without listing them.
    """
    if claims.holders and claims.blocks(writes, evaluation.record, owner, detaches=bool(detach)):
        claim = claim_of_writes(writes, evaluation.record)
        if detach:
            claim.add(
                Claim(
                    images=[Image(EDGE)], writes={keys.out_prefix(evaluation.group, detach): None}
                )
            )
        raise Outdated("another transaction has locked this data", claim=_encode(claim))


def is_blocked(outcome: object) -> bool:
    return isinstance(outcome, Outdated) and "claim" in outcome.extra


def needed_claim(errors: Iterable[KotobaError | None]) -> Claim:
    """Return the claim under which the writes that got these errors are no longer blocked."""
    needed = Claim()
    for error in errors:
        if error is not None and is_blocked(error):
            needed.add(_decode(error.extra["claim"]))
    return needed
