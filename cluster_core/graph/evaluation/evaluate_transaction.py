"""Evaluation of a multi-operation transaction's parts in one partition.

The partition's leader evaluates the parts in operation order, and each sees the writes of the
earlier ones. All writes of a transaction share one timestamp, so an entity gets at most one new
version, and only the last write of a key is kept.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import chain

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import (
    Digest,
    EntityId,
    Timestamp,
    id_of,
)
from cluster_core.errors import AlreadyExists, InternalError, KotobaError, TooLarge
from cluster_core.graph.evaluation.evaluate import evaluate
from cluster_core.graph.evaluation.evaluate_write_set import LeaderView, evaluate_write_set
from cluster_core.graph.evaluation.parts import (
    NOT_YET,
    Answer,
    Change,
    Lock,
    LockKind,
    Outcome,
    Part,
    PutEdge,
    View,
    WriteSet,
    locks_of,
    locks_of_write_sets,
)
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.indexes.constraints import Constraints, violations_of
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.model.records import (
    record_entity,
    record_version,
)
from cluster_core.storage import keys

__all__ = ["Evaluated", "evaluate_transaction", "locks_of_parts"]


def locks_of_parts(parts: Iterable[Part]) -> list[Lock]:
    """Return the locks that ``parts`` need, keeping the strongest mode for each entity."""
    strongest: dict[EntityId, LockKind] = {}
    write_sets: list[WriteSet] = []
    for part in parts:
        if type(part) is WriteSet:
            write_sets.append(part)
            continue
        for entity, kind in locks_of(part):
            before = strongest.get(entity)
            if before is None or before < kind:
                strongest[entity] = kind
    locks = list(strongest.items())
    return locks + locks_of_write_sets(write_sets) if write_sets else locks


@dataclass(slots=True)
class Evaluated:
    """The combined effect of several parts, which the caller has yet to propose."""

    writes: list[tuple[bytes, bytes]] = field(default_factory=list)
    pointers: list[tuple[bytes, bytes]] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    answers: list[tuple[int, Answer]] = field(default_factory=list)
    """Results, each with the index of its operation."""


class _OverlayView:
    """A View of a partition, overlaid with the writes of the transaction's earlier parts."""

    def __init__(self, below: View) -> None:
        self.group = below.group
        self.indexes = below.indexes
        self.unique_indexes = below.unique_indexes
        self.edge_indexes = below.edge_indexes
        self.constraints: Constraints = {}
        """None: only the final version of an entity is checked, after the last part."""
        self.below = below
        self.writes: dict[bytes, bytes] = {}
        self.rewritten: set[bytes] = set()
        self._owners: dict[bytes, Digest | None] = {}
        """The digests of the entities that were deleted in this overlay, by ENTITY key."""
        self._by_vertex: dict[bytes, dict[bytes, None]] = {}

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        value = self.writes.get(user_key)
        return self.below.newest(user_key) if value is None else (NOT_YET, value)

    def owner(self, user_key: bytes) -> Digest | None:
        value = self.writes.get(user_key)
        if value is None:
            return self.below.owner(user_key)
        return record_entity(keys.entity_id(user_key), value) if value else self._owners[user_key]

    def definition(self, index: int) -> IndexDefinition | None:
        return self.below.definition(index)

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        own = self._by_vertex.get(prefix[: keys.ADJACENCY_PREFIX], {})
        live = [key for key in own if self.writes[key] and key.startswith(prefix)]
        if len(live) < limit:
            live += [key for key in self.below.edges(prefix, limit + len(own)) if key not in own]
        return live[:limit]

    def add(self, user_key: bytes, value: bytes) -> None:
        if not value and keys.is_entity(user_key):
            self._owners[user_key] = self.owner(user_key)
        if user_key in self.writes:
            self.rewritten.add(user_key)
        else:
            self._by_vertex.setdefault(user_key[: keys.ADJACENCY_PREFIX], {})[user_key] = None
        self.writes[user_key] = value

    def cancelled(self) -> set[bytes]:
        """Return the keys that the transaction both created and deleted. They need no write."""
        return {key for key in self.rewritten if not self.writes[key] and not self._lives(key)}

    def _lives(self, user_key: bytes) -> bool:
        found = self.below.newest(user_key)
        return found is not None and bool(found[1])


def evaluate_transaction(
    parts: Sequence[Part], view: LeaderView, limits: LimitConfig, operations: Sequence[int] = ()
) -> Evaluated:
    """Evaluate the ``parts`` of one transaction in order, in the partition that ``view`` shows.

    ``operations`` gives each part's operation index, which is attached to errors as ``index``.
    AlreadyExists for an edge lists all duplicates found, as ``alike``, and the operations that have
    several, as ``ambiguous``. Raises TooLarge if the transaction writes too much in this partition.
    """
    if parts and type(parts[-1]) is WriteSet:
        return _evaluate_write_sets(parts, view, limits)
    if len(parts) == 1 and not operations:
        return _evaluate_one(parts[0], view, limits)
    layer = _OverlayView(view)
    changes: dict[Digest, tuple[Change, list[tuple[bytes, bytes]]]] = {}
    answers: list[tuple[int, Answer]] = []
    alike: dict[int, AlreadyExists] = {}
    size = 0
    for position, part in enumerate(parts):
        index = operations[position] if operations else 0
        try:
            outcome = evaluate(part, layer, limits)
            size += _size(outcome)
            if size > limits.transaction_bytes_max:
                raise _writes_too_much(limits)
        except KotobaError as error:
            if operations:
                error.extra["index"] = index
            if operations and isinstance(part, PutEdge) and isinstance(error, AlreadyExists):
                alike[index] = error
                continue
            if alike:
                break  # report the first error
            raise
        for user_key, value in outcome.writes:
            layer.add(user_key, value)
        if outcome.change is not None:
            entity = outcome.change.entity
            earlier = changes.get(entity)
            change = outcome.change if earlier is None else _joined(earlier[0], outcome.change)
            changes[entity] = (change, outcome.pointers)
        if outcome.answer is not None:
            answers.append((index, outcome.answer))
    if alike:
        raise _with_all_duplicates(alike)
    if view.constraints:
        _check_final_versions(
            layer, [change for change, _ in changes.values()], answers, operations
        )
    cancelled = layer.cancelled()
    final = [
        pair
        for digest, pair in changes.items()
        if not cancelled or keys.entity(layer.group, digest) not in cancelled
    ]
    return Evaluated(
        [(key, value) for key, value in layer.writes.items() if key not in cancelled],
        [pointer for _, pointers in final for pointer in pointers],
        [change for change, _ in final],
        [(index, _final_answer(layer, answer)) for index, answer in answers],
    )


def _check_final_versions(
    layer: _OverlayView,
    changes: list[Change],
    answers: list[tuple[int, Answer]],
    operations: Sequence[int],
) -> None:
    """Raise ConstraintViolated, with the index of the last operation on the violating entity."""
    constraints = layer.below.constraints
    for change in changes:
        if change.version is None or constraints.keys().isdisjoint(change.labels):
            continue
        record = layer.writes[keys.entity(layer.group, change.entity)]
        for _, error in violations_of(constraints, change.entity, record):
            if operations:
                error.extra["index"] = max(at for at, it in answers if it.digest == change.entity)
            raise error


def _evaluate_write_sets(parts: Sequence[Part], view: LeaderView, limits: LimitConfig) -> Evaluated:
    evaluated = Evaluated()
    for part in parts:
        if isinstance(part, WriteSet):
            writes, changes = evaluate_write_set(part, view)
            evaluated.writes += writes
            evaluated.pointers += part.pointers
            evaluated.changes += changes
        elif not isinstance(part, ReadSet):
            raise InternalError("a write set cannot be evaluated together with operations")
    if sum(map(len, chain.from_iterable(evaluated.writes))) > limits.transaction_bytes_max:
        raise _writes_too_much(limits)
    return evaluated


def _with_all_duplicates(found: dict[int, AlreadyExists]) -> AlreadyExists:
    """Return the first error with all duplicates attached, so that one retry can resolve them."""
    first = next(iter(found.values()))
    first.extra["alike"] = {index: error.extra["existing"] for index, error in found.items()}
    first.extra["ambiguous"] = [at for at, error in found.items() if error.extra["is_ambiguous"]]
    return first


def _joined(earlier: Change, later: Change) -> Change:
    """Combine two changes of an entity into the single change that the feed reports."""
    before = earlier.before
    labels = before if later.version is None else later.labels
    is_new = later.version is not None and earlier.op in ("create_node", "create_edge")
    op = earlier.op if is_new else later.op
    return msgspec.structs.replace(later, op=op, labels=labels, before=before)


def _writes_too_much(limits: LimitConfig) -> TooLarge:
    bound = limits.transaction_bytes_max
    detail = f"a transaction may write at most {bound} bytes in one partition"
    return TooLarge.beyond("transaction_bytes_max", bound, detail)


def _evaluate_one(part: Part, view: View, limits: LimitConfig) -> Evaluated:
    """Fast path for a single part, such as half an edge, which needs no overlay.

    It halves the evaluation cost of loading edges.
    """
    outcome = evaluate(part, view, limits)
    if _size(outcome) > limits.transaction_bytes_max:
        raise _writes_too_much(limits)
    return Evaluated(
        outcome.writes,
        outcome.pointers,
        [] if outcome.change is None else [outcome.change],
        [] if outcome.answer is None else [(0, outcome.answer)],
    )


def _size(outcome: Outcome) -> int:
    return sum(len(key) + len(value) for key, value in outcome.writes)


def _final_answer(layer: _OverlayView, answer: Answer) -> Answer:
    """Set the result's version to the one that the transaction finally wrote or deleted."""
    key = keys.entity(layer.group, answer.digest)
    record = layer.writes.get(key)
    if record is None or (not record and key not in layer.rewritten):
        return answer
    if not record:
        before = layer.below.newest(key)
        record = b"" if before is None else before[1]
    version = record_version(id_of(answer.digest), record) if record else answer.digest
    if version == answer.version:
        return answer
    return msgspec.structs.replace(answer, version=version, timestamp=None)
