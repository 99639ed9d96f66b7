"""Bundle evaluation: the independent edge creations of a batch, in one partition.

All ids and ends are looked up at once. A new edge between existing vertices is then written
directly. Every other part, and so every refusal, goes through ``evaluate.py``.
"""

from collections.abc import Sequence

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import ID_BYTES, Digest, EntityId
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.evaluate_transaction import Evaluated, locks_of_parts
from cluster_core.graph.evaluation.evaluate_write_set import LeaderView
from cluster_core.graph.evaluation.parts import (
    Change,
    Lock,
    LockKind,
    Part,
    PutEdge,
    PutEdgeIn,
    View,
    between_lock,
    guards_of,
)
from cluster_core.graph.indexes.definitions import PRESENT
from cluster_core.graph.model.records import EDGE, VERTEX, first_record, is_named, record_kind
from cluster_core.storage import keys

__all__ = ["evaluate_independent", "locks_of_bundle"]


def locks_of_bundle(parts: Sequence[Part], view: View) -> list[Lock]:
    """Return the locks and guards of ``parts``."""
    shared: list[EntityId] = []
    exclusive: list[EntityId] = []
    others: list[Part] = []
    for part in parts:
        if type(part) is PutEdge and not part.only:
            shared.append(between_lock(part.label, part.source, part.target))
        elif type(part) is not PutEdgeIn:
            others.append(part)
            continue
        shared += (part.source[:ID_BYTES], part.target[:ID_BYTES])
        exclusive.append(part.digest[:ID_BYTES])
    locks = dict.fromkeys(shared, LockKind.SHARED)
    locks |= dict.fromkeys(exclusive, LockKind.EXCLUSIVE)
    return [*locks.items(), *locks_of_parts(others), *guards_of(others, view)]


def evaluate_independent(
    parts: Sequence[Part], view: LeaderView, limits: LimitConfig
) -> tuple[Evaluated, list[int]]:
    """Evaluate independent ``parts``, none of which reads or writes another's writes.

    Returns their combined effect and the positions of those that failed.
    """
    evaluated, failed = Evaluated(), []
    writes, changes, group = evaluated.writes, evaluated.changes, view.group
    halves = [part for part in parts if type(part) is PutEdge and _is_plain(part, view)]
    free = _free_keys([half.digest for half in halves], view)
    ends = {part.target for part in parts if type(part) is PutEdgeIn}
    live = _live_vertices(ends.union([half.source for half in halves]), view)
    for position, part in enumerate(parts):
        if type(part) is PutEdgeIn and part.target in live:
            key = keys.in_edge(group, part.target, part.label, part.source, part.digest)
            writes.append((key, PRESENT))
        elif type(part) is PutEdge and part.digest in free and part.source in live:
            digest, label = part.digest, part.label
            writes += (
                (free[digest], first_record(EDGE, digest, part.block)),
                (keys.out_edge(group, part.source, label, part.target, digest), PRESENT),
                (keys.labelled(group, EDGE, label, digest), PRESENT),
            )
            changes.append(Change("create_edge", digest, digest, (label,)))
        else:
            try:
                outcome = evaluate(part, view, limits)
            except KotobaError:
                failed.append(position)
                continue
            writes += outcome.writes
            evaluated.pointers += outcome.pointers
            if outcome.change is not None:
                changes.append(outcome.change)
    return evaluated, failed


def _is_plain(edge: PutEdge, view: View) -> bool:
    label = edge.label
    is_constrained = label in view.constraints or label in view.edge_indexes
    return not (edge.known or edge.only or label in view.indexes or is_constrained)


def _entity_keys(digests: Sequence[Digest], view: View) -> dict[Digest, bytes]:
    prefix = keys.table_prefix(view.group, keys.ENTITY)
    return {digest: prefix + digest[:ID_BYTES] for digest in digests}


def _free_keys(digests: list[Digest], view: LeaderView) -> dict[Digest, bytes]:
    """Return the ENTITY key of each digest whose id is unused."""
    wanted = _entity_keys(digests, view)
    used = view.newest_each(list(wanted.values()))
    return {digest: key for digest, key in wanted.items() if key not in used} if used else wanted


def _live_vertices(digests: set[Digest], view: LeaderView) -> set[Digest]:
    wanted = _entity_keys(sorted(digests), view)
    found = view.newest_each(list(wanted.values()))
    return {
        digest
        for digest, key in wanted.items()
        if key in found and is_named(digest, found[key][1]) and record_kind(found[key][1]) == VERTEX
    }
