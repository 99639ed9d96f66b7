"""Several operations as one: each sees what the ones before it will do, and all happen at once.

Two places have to know that. *Decomposition* (:func:`decompose_several`) of a deletion depends on
edges that the transaction itself creates or deletes; it runs at one node, on what the leaders of
the partitions involved showed it of theirs. *Evaluation* (:func:`evaluate_several`) runs at each
partition's leader, over the partition's parts in the order of the operations.

Since all that a transaction writes has one timestamp, an entity gets at most one new version from
it, and the last write of a key is the only one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import (
    Digest,
    EntityId,
    GroupId,
    Partition,
    Timestamp,
    group_of,
    id_of,
)
from cluster_core.errors import AlreadyExists, KotobaError, TooLarge
from cluster_core.graph.blocks import decode_block, encode_content
from cluster_core.graph.decompose import decompose
from cluster_core.graph.evaluate import evaluate
from cluster_core.graph.indexes import NO_INDEXES, IndexDefinition
from cluster_core.graph.operations import (
    CID_FIELDS,
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
    create,
    fingerprint,
)
from cluster_core.graph.parts import (
    NOT_YET,
    Answer,
    Change,
    ChangeEdge,
    ChangeKey,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    KeepKey,
    Lock,
    LockKind,
    Outcome,
    Part,
    PutEdge,
    PutEdgeIn,
    PutVertex,
    View,
    locks_of,
)
from cluster_core.graph.records import (
    EDGE,
    VERTEX,
    first_record,
    next_record,
    record_block,
    record_entity,
    record_version,
)
from cluster_core.graph.unique import (
    NO_UNIQUE_INDEXES,
    UniqueIndexes,
    UniqueKey,
    partition_of_key,
)
from cluster_core.storage import keys

__all__ = [
    "Evaluated",
    "PlacedOperation",
    "Shown",
    "Wanted",
    "decompose_each",
    "decompose_several",
    "evaluate_apart",
    "evaluate_several",
    "fingerprint_among",
    "fingerprint_of_batch",
    "fingerprint_several",
    "fold_updates",
    "locks_of_several",
    "parts_together",
    "show",
    "wanted",
]


# What a request means


def fingerprint_among(one: BatchOperation) -> bytes:
    """What tells the content of an operation from that of others, its refs included."""
    is_plain = one.ref is None and not one.refs
    names = _NO_NAMES if is_plain else encode_content([one.ref, dict(one.refs)])
    return fingerprint(one.operation) + names


_NO_NAMES: Final = encode_content([None, {}])


def fingerprint_several(each: Iterable[bytes]) -> bytes:
    """16 bytes that tell one transaction's content from another's, and from any operation's.
    ``each`` has the fingerprints of its operations."""
    return sha256(b"transaction" + b"".join(each)).digest()[:16]


def fingerprint_of_batch(several: bytes, *, packed: bool = False) -> bytes:
    """Of a batch with the same operations as the transaction whose fingerprint is ``several``.
    ``packed``: its new vertices share partitions, and so have other CIDs."""
    return sha256((b"packed batch" if packed else b"batch") + several).digest()[:16]


def fold_updates(operations: Sequence[BatchOperation]) -> list[tuple[BatchOperation, int]]:
    """The operations, each with the index of the one that does its work.

    An update of what the transaction itself creates becomes a part of the creation (the entity has
    one version then, its first), so it has the creation's index. All others have their own.
    """
    folded = list(operations)
    workers = list(range(len(operations)))
    names: dict[str, int | Digest] = {}
    """What a ref names: the index of its creation, or what is there already."""
    created: dict[int, tuple[int | Digest | None, int | Digest | None]] = {}
    """What exists only by this transaction, with the ends of an edge."""

    def named(one: BatchOperation, name: str) -> int | Digest | None:
        ref = one.refs.get(name)
        given: Digest | None = getattr(one.operation, CID_FIELDS[name], None)
        return given if ref is None else names.get(ref)

    for index, one in enumerate(operations):
        operation = one.operation
        entity = named(one, "cid")
        if isinstance(operation, CreateNode | CreateEdge):
            entity = index
            created[index] = (named(one, "source_cid"), named(one, "target_cid"))
        elif isinstance(operation, DeleteNode | DeleteEdge):
            created = {
                at: ends for at, ends in created.items() if at != entity and entity not in ends
            }
        elif isinstance(entity, int) and entity in created:
            merged = _merged(folded[entity].operation, operation)
            if merged is not None:
                folded[entity] = msgspec.structs.replace(folded[entity], operation=merged)
                workers[index] = entity
        if one.ref is not None and entity is not None:
            names[one.ref] = entity
    return list(zip(folded, workers, strict=True))


def _merged(creation: Operation, update: Operation) -> Operation | None:
    """The creation with the update in it; None when only its evaluation can say what is wrong."""
    if isinstance(creation, CreateNode) and isinstance(update, UpdateNode):
        labels = creation.labels if update.labels is None else update.labels
        labels = tuple(dict.fromkeys((*labels, *update.added)))
        properties = {**creation.properties, **update.properties}
        return None if update.if_version else CreateNode(labels, properties)
    if isinstance(creation, CreateEdge) and isinstance(update, UpdateEdge):
        properties = {**creation.properties, **update.properties}
        changed = msgspec.structs.replace(creation, properties=properties)
        return None if update.if_version else changed
    return None


# Decomposition


class PlacedOperation(msgspec.Struct, array_like=True, frozen=True):
    """An operation and the partition that it belongs to. ``index`` is its place in the request.

    ``found`` are unique keys that led to vertices of it, with these. ``amends``: an update of what
    an operation before it creates, whose CID was told and must stay."""

    index: int
    partition: Partition
    operation: Operation
    nonce: bytes = b""
    found: tuple[tuple[UniqueKey, Digest], ...] = ()
    amends: bool = False


class Wanted(msgspec.Struct, array_like=True, frozen=True):
    """What the decomposition has to know of one partition: records of edges that are deleted, of
    vertices that may have unique keys, of what may have been created before; and all edges of
    vertices that are detached."""

    group: GroupId
    entities: list[Digest]
    detached: list[Digest]


class Shown(msgspec.Struct, array_like=True, frozen=True):
    """The answer: user keys of entities with their newest version, and of adjacency. It may be
    stale at once; then an evaluation says Conflict."""

    records: list[tuple[bytes, tuple[Timestamp, bytes] | None]] = []
    adjacency: list[bytes] = []
    unique_indexes: dict[str, tuple[tuple[int, tuple[str, ...]], ...]] = {}


def wanted(
    operations: Iterable[PlacedOperation],
    partition_count: int,
    indexes: UniqueIndexes = NO_UNIQUE_INDEXES,
    *,
    again: bool = False,
) -> list[Wanted]:
    """What has to be looked up before ``operations`` can be decomposed; mostly nothing.

    ``indexes`` are the unique ones that are known here. Creations are taken for new at first, where
    they have no unique key. ``again``: that may have been wrong, and another partition may know of
    an index that this one has not heard of. So everything is looked up.
    """
    by_group: dict[GroupId, Wanted] = {}

    def want(partition: int) -> Wanted:
        group = group_of(partition)
        return by_group.setdefault(group, Wanted(group, [], []))

    for one in operations:
        match one.operation:
            case DeleteEdge(digest):
                want(one.partition).entities.append(digest)
            case UpdateNode(digest) | DeleteNode(digest):
                if indexes or again:
                    want(one.partition).entities.append(digest)
                if isinstance(one.operation, DeleteNode) and one.operation.detach:
                    want(one.partition).detached.append(digest)
            case CreateNode() | CreateEdge() as creation:
                if again or _may_have_keys(creation, indexes):
                    made = create(creation, one.nonce, partition_count)
                    want(one.partition).entities.append(made.digest)
    return list(by_group.values())


def _may_have_keys(creation: CreateNode | CreateEdge, indexes: UniqueIndexes) -> bool:
    if isinstance(creation, CreateEdge):
        return False
    return not indexes.keys().isdisjoint(creation.labels)


def show(want: Wanted, view: View, limits: LimitConfig) -> Shown:
    """What the leader of a partition knows of what is wanted."""
    records = [keys.entity(view.group, entity) for entity in want.entities]
    bound = min(limits.detach_edges_max, limits.transaction_detach_edges_max) + 1
    adjacency: list[bytes] = []
    for vertex in want.detached:
        adjacency += view.edges(keys.out_prefix(view.group, vertex), bound)
        adjacency += view.edges(keys.in_prefix(view.group, vertex), bound)
    indexes = dict(view.unique_indexes)
    return Shown([(key, view.newest(key)) for key in records], adjacency, indexes)


class _Sight:
    """A View of one partition as far as it was shown, with what the transaction does to it."""

    def __init__(self, group: GroupId, shown: Shown) -> None:
        self.group = group
        self.indexes = NO_INDEXES
        self.unique_indexes: UniqueIndexes = shown.unique_indexes
        self._records = dict(shown.records)
        self._adjacency: dict[bytes, dict[bytes, None]] = {}
        for key in shown.adjacency:
            self._link(key)

    def newest(self, user_key: bytes) -> tuple[Timestamp, bytes] | None:
        return self._records.get(user_key)

    def owner(self, user_key: bytes) -> Digest | None:
        raise AssertionError("only evaluations ask")

    def definition(self, index: int) -> IndexDefinition | None:
        raise AssertionError("only evaluations ask")

    def edges(self, prefix: bytes, limit: int) -> list[bytes]:
        return sorted(self._adjacency.get(prefix, ()))[:limit]

    def note(self, part: Part) -> None:
        """``part`` precedes what is decomposed next."""
        group = self.group
        match part:
            case PutEdge(digest, label, source, target, block, known=False):
                record = first_record(EDGE, digest, block)
                self._records[keys.entity(group, digest)] = (NOT_YET, record)
                self._link(keys.out_edge(group, source, label, target, digest))
            case PutEdgeIn(digest, label, source, target):
                self._link(keys.in_edge(group, target, label, source, digest))
            case DropEdge(digest, label, source, target):
                self._records.pop(keys.entity(group, digest), None)
                if source:
                    self._unlink(keys.out_edge(group, source, label, target, digest))
            case DropEdgeIn(digest, label, source, target):
                self._unlink(keys.in_edge(group, target, label, source, digest))
            case PutVertex() | ChangeVertex() | DropVertex() if self.unique_indexes:
                self._note_vertex(part)

    def _note_vertex(self, part: PutVertex | ChangeVertex | DropVertex) -> None:
        """What comes next may change its unique keys once more."""
        digest, key = part.digest, keys.entity(self.group, part.digest)
        found = self._records.get(key)
        if isinstance(part, PutVertex):
            self._records[key] = (NOT_YET, first_record(VERTEX, digest, part.block))
        elif isinstance(part, DropVertex):
            self._records.pop(key, None)
        elif found is not None and found[1]:
            content = decode_block(record_block(found[1]))
            content["properties"] |= part.properties
            labels = content["labels"] if part.labels is None else part.labels
            content["labels"] = [*labels, *part.added]
            record = next_record(VERTEX, digest, digest, 0, encode_content(content))
            self._records[key] = (NOT_YET, record)

    def _link(self, key: bytes) -> None:
        self._adjacency.setdefault(key[: keys.ADJACENCY_PREFIX], {})[key] = None

    def _unlink(self, key: bytes) -> None:
        self._adjacency.get(key[: keys.ADJACENCY_PREFIX], {}).pop(key, None)


def decompose_several(
    operations: Iterable[PlacedOperation],
    shown: dict[GroupId, Shown],
    partition_count: int,
    limits: LimitConfig,
) -> list[tuple[int, int, Part]]:
    """``(index of the operation, partition, part)``, in the order of the operations.

    ``shown`` has what :func:`wanted` asked for. Raises what decompose raises, with ``index``.
    """
    each = decompose_each(operations, shown, partition_count, limits)
    return parts_together([part for parts in each for part in parts])


def decompose_each(
    operations: Iterable[PlacedOperation],
    shown: dict[GroupId, Shown],
    partition_count: int,
    limits: LimitConfig,
) -> Iterator[list[tuple[int, int, Part]]]:
    """The same an operation at a time, for who pauses; :func:`parts_together` ends it."""
    sights: dict[int, _Sight] = {}

    def sight(partition: int) -> _Sight:
        seen = sights.get(partition)
        if seen is None:
            group = group_of(partition)
            seen = sights[partition] = _Sight(group, shown.get(group, Shown()))
        return seen

    for one in operations:
        parts: list[tuple[int, int, Part]] = []
        view, nonce = sight(one.partition), one.nonce or None
        try:
            placed = decompose(
                one.operation,
                view,
                nonce,
                partition_count,
                limits,
                among_others=True,
            )
        except KotobaError as error:
            error.extra["index"] = one.index
            raise
        if one.amends and isinstance(change := placed[0][1], ChangeVertex | ChangeEdge):
            placed[0] = (one.partition, msgspec.structs.replace(change, amends=True))
        for key, owner in one.found:
            home = partition_of_key(key, partition_count)
            parts.append((one.index, home, KeepKey(key, owner)))
        for partition, part in placed:
            sight(partition).note(part)
            parts.append((one.index, partition, part))
        yield parts


def parts_together(parts: list[tuple[int, int, Part]]) -> list[tuple[int, int, Part]]:
    """The parts of a transaction, of those of its operations."""
    return _with_keys_as_left(parts)


def _with_keys_as_left(parts: list[tuple[int, int, Part]]) -> list[tuple[int, int, Part]]:
    """``parts``, with one for each unique key that changes its owner: two vertices may swap theirs,
    and what is given back was never given. Raises AlreadyExists where two would have the same."""
    givers: dict[UniqueKey, dict[Digest, None]] = {}
    takers: dict[UniqueKey, dict[Digest, int]] = {}
    homes: dict[UniqueKey, tuple[int, int]] = {}
    others: list[tuple[int, int, Part]] = []
    for index, partition, part in parts:
        if not isinstance(part, ChangeKey):
            others.append((index, partition, part))
            continue
        homes[part.key] = (index, partition)
        giving, taking = givers.setdefault(part.key, {}), takers.setdefault(part.key, {})
        for giver in part.givers:
            if taking.pop(giver, None) is None:
                giving[giver] = None
        if part.taker and part.taker in giving:
            del giving[part.taker]
        elif part.taker:
            taking[part.taker] = index
    for key, (index, partition) in homes.items():
        if len(takers[key]) > 1:
            twin = max(takers[key].values())
            sentence = "this transaction gives two nodes the same values of a unique key"
            raise AlreadyExists(sentence, index=twin)
        if takers[key] or givers[key]:
            taker = next(iter(takers[key]), b"")
            others.append((index, partition, ChangeKey(key, tuple(givers[key]), taker)))
    return others


# Evaluation


def locks_of_several(parts: Iterable[Part]) -> list[Lock]:
    """The locks that ``parts`` need together: the strongest on each entity."""
    strongest: dict[EntityId, LockKind] = {}
    for part in parts:
        for entity, kind in locks_of(part):
            before = strongest.get(entity)
            if before is None or before < kind:
                strongest[entity] = kind
    return list(strongest.items())


@dataclass(slots=True)
class Evaluated:
    """What parts yield together. Nothing has happened yet: the caller proposes it."""

    writes: list[tuple[bytes, bytes]] = field(default_factory=list)
    pointers: list[tuple[bytes, bytes]] = field(default_factory=list)
    changes: list[Change] = field(default_factory=list)
    answers: list[tuple[int, Answer]] = field(default_factory=list)
    """By the index of the operation."""


class _Layer:
    """The View of a part: its partition, and over it what the parts before it will write."""

    def __init__(self, below: View) -> None:
        self.group = below.group
        self.indexes = below.indexes
        self.unique_indexes = below.unique_indexes
        self.below = below
        self.writes: dict[bytes, bytes] = {}
        self.rewritten: set[bytes] = set()
        self._owners: dict[bytes, Digest | None] = {}
        """Whose the ENTITY keys were that got a tombstone here."""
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
        """Keys that appeared and went away again: nobody will ever have seen them."""
        return {key for key in self.rewritten if not self.writes[key] and not self._lives(key)}

    def _lives(self, user_key: bytes) -> bool:
        found = self.below.newest(user_key)
        return found is not None and bool(found[1])


def evaluate_several(
    parts: Sequence[Part], view: View, limits: LimitConfig, operations: Sequence[int] = ()
) -> Evaluated:
    """What ``parts`` of one transaction do to the partition that ``view`` shows, in this order.

    ``operations`` has the index of the operation of each part. Raises what evaluate raises (then
    with that ``index``, and AlreadyExists with all edges that are there, as ``alike``), and
    TooLarge when the transaction would write too much here.
    """
    if len(parts) == 1 and not operations:
        return _evaluate_one(parts[0], view, limits)
    layer = _Layer(view)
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
                break  # the first error is the one to tell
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
        raise _all_alike(alike)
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


def evaluate_apart(
    parts: Sequence[Part], view: View, limits: LimitConfig
) -> tuple[Evaluated, list[int]]:
    """What ``parts`` write, of which none reads or writes what another one writes; and the
    positions of those that fail."""
    evaluated, failed = Evaluated(), []
    for position, part in enumerate(parts):
        try:
            outcome = evaluate(part, view, limits)
        except KotobaError:
            failed.append(position)
            continue
        evaluated.writes += outcome.writes
        evaluated.pointers += outcome.pointers
        if outcome.change is not None:
            evaluated.changes.append(outcome.change)
    evaluated.writes.sort()  # the store finds the place of a key sooner beside the last one
    return evaluated, failed


def _all_alike(found: dict[int, AlreadyExists]) -> AlreadyExists:
    """The first of these, with all edges that are there: who merges a thousand hears of them at
    once."""
    first = next(iter(found.values()))
    first.extra["alike"] = {index: error.extra["existing"] for index, error in found.items()}
    return first


def _joined(earlier: Change, later: Change) -> Change:
    """What two changes of an entity are to those who see neither alone."""
    before = earlier.before
    labels = before if later.version is None else later.labels
    is_new = later.version is not None and earlier.op in ("create_node", "create_edge")
    op = earlier.op if is_new else later.op
    return msgspec.structs.replace(later, op=op, labels=labels, before=before)


def _writes_too_much(limits: LimitConfig) -> TooLarge:
    bound = limits.transaction_bytes_max
    detail = f"a transaction may write {bound} bytes in one partition"
    return TooLarge.beyond("transaction_bytes_max", bound, detail)


def _evaluate_one(part: Part, view: View, limits: LimitConfig) -> Evaluated:
    """The same for the one part that half an edge is: nothing can come before or after it, so it
    needs no layer. Loading edges is made of this; it saves half of the evaluation."""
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


def _final_answer(layer: _Layer, answer: Answer) -> Answer:
    """The answer with the version that the transaction made, or else the one that it deleted."""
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
