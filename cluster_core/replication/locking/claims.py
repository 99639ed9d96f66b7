"""Claims: what a transaction asks leaders to keep other writers away from.

A claim has exclusive *locks*, and a *footprint* of what its transaction will write. One that also
has reads is a *reservation*. Two claims conflict if they share a lock, if one locks a label of an
entity that the other locks, or if the footprint of one may meet the locks or the reads of the
other. A footprint only lets transactions take turns early: it may miss a write, because each write
is checked against the claims when it is evaluated.

Keys are user keys of entities and unique keys, and adjacency prefixes, as in a read set. They are
the keys of dictionaries, which unlike sets keep their order.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

import msgspec

from cluster_core.common.scheduling.time_slice import in_chunks
from cluster_core.common.types import ID_BYTES, GroupId, NodeId, Timestamp
from cluster_core.graph.evaluation.node_usage import NO_USAGE, NodeUsage, overlap, union
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSet
from cluster_core.graph.model.records import record_kind, record_labels
from cluster_core.replication.locking.precision_locks import PrecisionLock
from cluster_core.storage import keys

__all__ = [
    "Claim",
    "Image",
    "Keys",
    "claim_of_writes",
    "covering_keys",
    "group_of_key",
    "read_set_of",
]

Keys = dict[bytes, None]
Writes = Sequence[tuple[bytes, bytes]]

KEYS_PER_READ_SET: Final = 1_000
"""Validating so many keys takes about 4 ms."""

_ADJACENCY: Final = keys.OUT + keys.IN
_ENTRIES: Final = keys.ENTITY + keys.UNIQUE


class Image(msgspec.Struct, array_like=True, frozen=True):
    """An entity before or after a write, as far as predicate reads are concerned.

    ``labels`` is None if it may have any. ``values`` has the index keys of some of its properties.
    """

    kind: int
    labels: tuple[str, ...] | None = None
    is_new: bool = False
    values: tuple[tuple[str, bytes], ...] = ()

    def may_match(self, read: PredicateRead) -> bool:
        for name, key in self.values:
            if not read.allows(name, key):
                return False
        return read.admits(self.kind, read.labels if self.labels is None else self.labels)


class Claim(msgspec.Struct, array_like=True):
    """The locks, the footprint and the reads of a transaction, or a part of them."""

    locks: Keys = {}
    classes: list[PredicateRead] = []
    """Locks on all entities with some labels, in the place of too many keys."""
    images: list[Image] = []
    writes: Keys = {}
    """Keys that are written without a lock, such as the adjacency prefixes of new edges."""
    changed: NodeUsage | None = NO_USAGE
    """The changed labels and properties of stored nodes. None if anything else is changed."""
    reads: Keys = {}
    predicates: list[PredicateRead] = []
    usage: NodeUsage | None = NO_USAGE
    """As in a read set."""
    precision: PrecisionLock | None = None
    """It conflicts with no claim, and outlasts :meth:`narrow`."""
    is_for_retry: bool = False
    """True if the reservation was taken after a failed attempt, to protect the next one."""
    targets: list[Image] = []
    """The images of the latest request that matter only to such a reservation, or to classes."""
    shapes: list[Image] = []
    """The kinds and stored labels of the locked entities, without values."""
    exclusive: list[PredicateRead] = []
    """The ``classes`` that a client relies on as locks. They wait for each holder of a lock with
    such a shape, while the others only protect an attempt to commit."""

    def __bool__(self) -> bool:
        return bool(
            self.locks or self.writes or self.images or self.is_reservation or self.precision
        )

    @property
    def is_reservation(self) -> bool:
        return bool(self.reads or self.predicates or self.classes)

    @property
    def is_everywhere(self) -> bool:
        """True if it concerns every partition."""
        return bool(self.predicates or self.classes or self.precision)

    def listed(self) -> Iterator[bytes]:
        return chain(self.locks, self.writes, self.reads)

    def add(self, other: Claim) -> None:
        """Include ``other``. Its predicates replace those with the same labels and properties."""
        self.locks |= other.locks
        self.writes |= other.writes
        self.images = list(dict.fromkeys(self.images + other.images))
        self.changed = union(self.changed, other.changed)
        self.precision = other.precision or self.precision
        self.targets = other.targets or self.targets
        self.shapes = list(dict.fromkeys(self.shapes + other.shapes))
        self.is_for_retry |= other.is_for_retry
        if other.is_reservation:
            self.reads |= other.reads
            self.classes = _merged(self.classes, other.classes)
            self.exclusive = _merged(self.exclusive, other.exclusive)
            self.predicates = _merged(self.predicates, other.predicates)
            self.usage = union(self.usage, other.usage)

    def narrow(self, searches: list[PredicateRead], reads: Collection[bytes] = ()) -> None:
        """Drop the reservation, except for ``searches`` and the keys ``reads``."""
        self.predicates = searches if self.predicates or self.classes else []
        self.reads, self.classes = {key: None for key in reads if key in self.reads}, []
        self.exclusive, self.is_for_retry = [], False

    def beyond(self, held: Claim) -> Claim:
        """Return what ``held`` lacks. It is empty if that is only some of the footprint."""
        exclusive = [read for read in self.exclusive if read not in held.exclusive]
        rest = msgspec.structs.replace(
            self,
            locks=_without(self.locks, held.locks),
            classes=[it for it in self.classes if it in exclusive or it not in held.classes],
            exclusive=exclusive,
        )
        if not rest.locks and any(shape not in held.shapes for shape in self.shapes):
            rest.locks = self.locks  # their labels have changed between the read and the grant
        if union(held.usage, self.usage) == held.usage:
            rest.reads = _without(self.reads, held.reads)
            rest.predicates = [read for read in self.predicates if read not in held.predicates]
        return rest if rest.locks or rest.is_reservation else Claim(precision=self.precision)

    def shares(self, leaders: Mapping[GroupId, NodeId]) -> dict[NodeId, Claim]:
        """Return the part for each of ``leaders``, in the order of their names."""
        nodes = sorted(set(leaders.values()))
        shares = {
            node: msgspec.structs.replace(self, locks={}, writes={}, reads={}) for node in nodes
        }
        by_prefix = {keys.group_prefix(group): shares[node] for group, node in leaders.items()}
        for key in self.locks:
            by_prefix[key[:2]].locks[key] = None
        for key in self.writes:
            by_prefix[key[:2]].writes[key] = None
        for key in self.reads:
            by_prefix[key[:2]].reads[key] = None
        return shares

    def conflicts_with(self, other: Claim) -> bool:
        return (
            _intersect(self.locks, other.locks)
            or self._writes_into(other)
            or other._writes_into(self)
        )

    def waits_for(self, other: Claim) -> bool:
        """Return True if a request for this claim cannot pass ``other``, which is held or queued.

        A retry would fail again if another transaction could lock what it is about to find, and
        a lock on a label would not exclude.
        """
        return self.conflicts_with(other) or (
            (other.is_for_retry or bool(other.classes))
            and self._changes_matches(self.targets, other)
        )

    def _writes_into(self, other: Claim) -> bool:
        if self.writes and _intersect(self.writes, other.locks):
            return True
        if not other.is_reservation:
            return False
        if any(shape.may_match(read) for read in other.exclusive for shape in self.shapes):
            return True
        if self.writes and _intersect(self.writes, other.reads):
            return True
        shared = self.locks and self.locks.keys() & other.reads.keys()
        if shared and (overlap(self.changed, other.usage) or not all(map(keys.is_entity, shared))):
            return True
        return self._changes_matches(self.images, other)

    def _changes_matches(self, images: list[Image], other: Claim) -> bool:
        is_used = overlap(self.changed, other.usage)
        for image in images:
            reads = other.classes + other.predicates if is_used or image.is_new else other.classes
            if any(map(image.may_match, reads)):
                return True
        return False

    def reserved(self) -> list[ReadSet]:
        """Return the read sets that no other write may touch, in any partition, besides locks."""
        read_sets = [ReadSet(0, [], [], self.classes)] if self.classes else []
        if self.reads or self.predicates:
            read_sets.append(read_set_of(0, self.reads, self.predicates, self.usage))
        return read_sets

    def read_sets(
        self, groups: Iterable[GroupId], since: Timestamp
    ) -> list[tuple[GroupId, ReadSet]]:
        """Return the locks and reads in ``groups``, as read sets that each fit one turn."""
        read_sets = []
        for claimed, predicates, usage in (
            (self.locks, self.classes, None),
            (self.reads, self.predicates, self.usage),
        ):
            by_prefix = defaultdict[bytes, list[bytes]](list)
            for key in claimed:
                by_prefix[key[:2]].append(key)
            for group in groups if claimed or predicates else ():
                if predicates:
                    read_sets.append((group, ReadSet(since, [], [], predicates, usage)))
                chunks = in_chunks(by_prefix.get(keys.group_prefix(group), ()), KEYS_PER_READ_SET)
                read_sets += [(group, read_set_of(since, chunk, [], usage)) for chunk in chunks]
        return read_sets


def group_of_key(key: bytes) -> GroupId:
    return int.from_bytes(key[:2], "big")


def covering_keys(writes: Writes) -> Iterator[bytes]:
    """Yield each key on which a lock excludes one of ``writes``."""
    for key, _ in writes:
        if key[2] in _ENTRIES:
            yield key
        elif key[2] in _ADJACENCY:
            yield from (key[: keys.ADJACENCY_PREFIX], key[: -2 * ID_BYTES], key[:-ID_BYTES])


def claim_of_writes(writes: Writes, before: Callable[[bytes], bytes]) -> Claim:
    """Return a claim that conflicts with every claim that blocks ``writes``.

    It is only a footprint. So the writers that one holder has blocked all go on together.
    ``before(user_key)`` returns the record that a write replaces.
    """
    images: dict[Image, None] = {}
    for key, value in writes:
        for record in filter(None, (before(key), value)) if keys.is_entity(key) else ():
            images[Image(record_kind(record), record_labels(record))] = None
    return Claim(images=list(images), writes=dict.fromkeys(covering_keys(writes)), changed=None)


def read_set_of(
    since: Timestamp, read: Collection[bytes], sieves: list[PredicateRead], usage: NodeUsage | None
) -> ReadSet:
    entries = [key for key in read if key[2] not in _ADJACENCY]
    return ReadSet(since, entries, [key for key in read if key[2] in _ADJACENCY], sieves, usage)


def _intersect(first: Keys, second: Keys) -> bool:
    return bool(first) and not first.keys().isdisjoint(second.keys())


def _without(wanted: Keys, held: Keys) -> Keys:
    return {key: None for key in wanted if key not in held} if held else wanted


def _merged(earlier: list[PredicateRead], later: list[PredicateRead]) -> list[PredicateRead]:
    return list({(read.kind, read.labels, *read.ranges): read for read in earlier + later}.values())
