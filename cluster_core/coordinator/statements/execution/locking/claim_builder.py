"""Claim construction: derives locks, footprint and reservation from what a store has done.

A transaction locks

- each stored element that it has changed, deleted, assigned to or passed to ``apoc.lock``,
- each unique key that it has found free and then used, as ``MERGE`` does, and
- each adjacency list that it has read and then added to.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import chain, groupby, islice
from operator import add, attrgetter
from typing import Final, cast

from cluster_core.common.partitions import Partitions
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import ID_BYTES
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.locking.reservation_policy import CHANGES_MAX
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.reads.read_tracker import LISTED_MAX, PREDICATES_MAX
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.graph.evaluation.read_set import PredicateRead
from cluster_core.graph.indexes.definitions import value_key
from cluster_core.graph.indexes.unique import keys_of_each
from cluster_core.graph.model.entities import Vertex
from cluster_core.graph.model.records import EDGE, VERTEX
from cluster_core.graph.model.values import Value
from cluster_core.replication.locking.claims import Claim, Image
from cluster_core.storage import keys

__all__ = ["LOCKED_MAX", "ClaimBuilder", "Extent", "entity_keys"]

LOCKED_MAX: Final = LISTED_MAX
"""A transaction that changes more elements locks their labels and types instead."""
RESERVED_MAX: Final = 3 * LISTED_MAX
"""The same for the keys that it has read. So a claim takes at most about 15 MB."""
IMAGES_MAX: Final = 4 * CHANGES_MAX
ELEMENTS_PER_TURN: Final = 400

_KINDS: Final = (VERTEX, EDGE)
_ID: Final = attrgetter("id")
_IS_NEW: Final = attrgetter("is_new")
_TYPE: Final = attrgetter("type")


class Extent(IntEnum):
    """How much a transaction claims. Each includes the earlier ones."""

    LOCKS = 1
    READS = 2
    LABELS = 3
    DATABASE = 4


class ClaimBuilder:
    """Builds the claims of one store. Each covers the elements that earlier ones have not."""

    def __init__(self, context: StatementContext, store: SnapshotStore) -> None:
        tracker = store.snapshot_reader.read_tracker
        assert tracker is not None
        self.store: Final = store
        self._context = context
        self._group_of = context.router.partitions.group_of
        self._tracker = tracker
        self._covered = {False: (0, 0), True: (0, 0)}
        """The numbers of changed and of locked elements so far, without and with a reservation."""

    @property
    def has_unlisted_locks(self) -> bool:
        """True if there are too many changes to lock by key, and a reservation must do that.

        A new element needs a lock only if the transaction has looked for it.
        """
        changes, tracker = self.store.changes, self._tracker
        return len(changes.touched) + len(changes.locked) > LOCKED_MAX and bool(
            changes.superseded or changes.locked or tracker.has_missed_key or tracker.has_lists
        )

    async def build(self, extent: Extent, *, is_early_reservation: bool = False) -> Claim:
        """A large early reservation omits the adjacency lists that it writes, five keys for each
        relationship. The commit is still checked against the reservations of others.
        """
        if extent is Extent.DATABASE:
            everything = list(map(PredicateRead, _KINDS))
            return Claim(classes=everything, images=list(map(Image, _KINDS)), changed=None)
        changes, reserves = self.store.changes, extent >= Extent.READS
        touched, locked = self._covered[reserves]
        elements = _after(changes.touched, touched) + _after(changes.locked, locked)
        self._covered[False] = self._covered[reserves] = len(changes.touched), len(changes.locked)
        claim = Claim()
        if reserves:
            self._reserve(claim, extent)
        if elements:
            with_links = reserves and not (is_early_reservation and len(elements) > CHANGES_MAX)
            count = len(changes.touched) + len(changes.locked)
            await self._add_changes(claim, elements, extent, count, with_links=with_links)
        return claim

    def missed_searches(self, claim: Claim) -> list[PredicateRead]:
        """Return the searches that would have found one of the new entities in ``claim``.

        A search of all nodes does not count. It mostly stands for an id that was not found.
        """
        if not (new := list(filter(_IS_NEW, claim.images))):
            return []
        return [
            search
            for search in self._tracker.searches()
            if (search.labels or search.ranges) and any(image.may_match(search) for image in new)
        ]

    def _reserve(self, claim: Claim, extent: Extent) -> None:
        tracker, claim.usage = self._tracker, self.store.node_usage
        if extent is Extent.READS and tracker.listed_count <= RESERVED_MAX:
            claim.predicates = tracker.bounded(len(self.store.changes.touched))
            claim.reads = dict.fromkeys(tracker.listed())
        else:
            claim.predicates = _classes(tracker.labels())

    async def _add_changes(
        self, claim: Claim, elements: list[Element], extent: Extent, count: int, *, with_links: bool
    ) -> None:
        """Add ``elements``, which are among ``count`` that the claims of this store cover."""
        lists_keys = count <= LOCKED_MAX
        names = self._tracker.searched_names() if count <= CHANGES_MAX else []
        claim.changed, images = self.store.changes.assigned, dict[Image, None]()
        shapes: dict[Image, None] = {}
        async for some in in_slices(self.store.changes.unmask(elements), ELEMENTS_PER_TURN):
            stored = [it for it in some if len(it.id) == ID_BYTES]
            new = [it for it in some if len(it.id) != ID_BYTES and not it.deleted]
            if any(it.deleted or type(it) is Relationship for it in stored):
                claim.changed = None
            for element in stored + new if names else _one_of_each_shape(stored + new):
                images.update(dict.fromkeys(_images_of(element, names)))
                if len(element.id) == ID_BYTES:
                    shapes[_shape_of(element)] = None
            if lists_keys:
                self._add_locks(claim, stored, new)
            if lists_keys and with_links:
                gone = (it for it in stored if it.deleted)
                links = (it for it in chain(gone, new) if type(it) is Relationship)
                claim.writes.update(dict.fromkeys(chain.from_iterable(map(self._lists_of, links))))
        claim.images, claim.shapes = _bounded(images), _bounded(shapes)
        if extent >= Extent.LABELS or not lists_keys:
            changed = (image for image in claim.images if not image.is_new)
            claim.classes = _classes([(image.kind, image.labels or ()) for image in changed])
        if not lists_keys:
            claim.exclusive = claim.classes

    def _add_locks(self, claim: Claim, stored: list[Element], new: list[Element]) -> None:
        if stored:
            claim.locks.update(dict.fromkeys(entity_keys(self._context.router.partitions, stored)))
        if new:
            self._lock_what_was_missed(claim, new)

    def _lock_what_was_missed(self, claim: Claim, new: list[Element]) -> None:
        tracker, partitions, read = self._tracker, self._context.router.partitions, list[bytes]()
        if tracker.has_missed_key and (nodes := [it for it in new if type(it) is Node]):
            indexes = self._context.indexes.cache().maintained()[1]
            taken = keys_of_each(indexes, nodes, self.store.snapshot_reader.key_memo)
            read += tracker.unique_entries(list(filter(None, chain.from_iterable(taken))))
        if tracker.has_lists and (links := [it for it in new if type(it) is Relationship]):
            if tracker.has_whole_lists:
                read += chain.from_iterable(map(self._lists_of, links))
            for label, alike in groupby(links, _TYPE):
                pairs = [(it.source.id, it.target.id) for it in alike]
                pairs = [it for it in pairs if len(it[0]) == ID_BYTES == len(it[1])]
                opposite = [it[::-1] for it in pairs]  # which an undirected MERGE has read
                read += keys.between_each(partitions, pairs + opposite, label)
        claim.locks.update(dict.fromkeys(tracker.among_read(read)))

    def _lists_of(self, relationship: Relationship) -> Iterator[bytes]:
        """Yield the prefixes of the stored ends' adjacency lists that have ``relationship``."""
        source, target, label = relationship.source, relationship.target, relationship.type
        for end, prefix in ((source, keys.out_prefix), (target, keys.in_prefix)):
            if not is_new(end):
                group = self._group_of(end.id)
                yield prefix(group, end.id)
                yield prefix(group, end.id, label)
                if end is source and not is_new(target):
                    yield keys.between(group, source.id, label, target.id)


def entity_keys(partitions: Partitions, stored: list[Element]) -> list[bytes]:
    """Return the key on which each of the ``stored`` elements is locked."""
    placed_by = (
        element.source.id if type(element) is Relationship else element.id for element in stored
    )
    return list(map(add, keys.in_partitions(partitions, keys.ENTITY, placed_by), map(_ID, stored)))


def _one_of_each_shape(elements: list[Element]) -> Iterable[Element]:
    """Leave out the elements whose images, without values, equal those of another."""
    return {
        (len(it.id), it.labels, it.record and it.record.labels)
        if type(it) is Node
        else (len(it.id), cast("Relationship", it).type): it
        for it in elements
    }.values()


def _after(elements: dict[bytes, Element], count: int) -> list[Element]:
    """Return all but the first ``count``, without visiting those."""
    return list(islice(reversed(elements.values()), len(elements) - count))


def _images_of(element: Element, names: Sequence[str]) -> Iterator[Image]:
    """Yield the states before and after the transaction, with the values of ``names``."""
    kind, labels = (VERTEX if isinstance(element, Node) else EDGE), _labels_of(element)
    yield Image(kind, labels, is_new(element), _values(element.properties, names))
    if (record := element.record) is not None and not is_new(element):
        before = record.labels if isinstance(record, Vertex) else labels
        if names or before != labels:
            yield Image(kind, before, False, _values(record.properties, names))


def _shape_of(stored: Element) -> Image:
    if isinstance(stored, Relationship):
        return Image(EDGE, (stored.type,))
    record = stored.record
    return Image(VERTEX, record.labels if isinstance(record, Vertex) else _labels_of(stored))


def _bounded(images: dict[Image, None]) -> list[Image]:
    return list(images) if len(images) <= IMAGES_MAX else list(map(Image, _KINDS))


def _labels_of(element: Element) -> tuple[str, ...] | None:
    if isinstance(element, Relationship):
        return (element.type,)
    return element.labels if isinstance(element, Node) else None


def _values(
    properties: Mapping[str, Value] | None, names: Sequence[str]
) -> tuple[tuple[str, bytes], ...]:
    if properties is None or not names:
        return ()
    return tuple((name, value_key(properties.get(name))) for name in names)


def _classes(label_sets: Sequence[tuple[int, tuple[str, ...]]]) -> list[PredicateRead]:
    """Return a few predicates that cover the entities with each kind and set of labels."""
    classes = sorted({(kind, labels[:1]) for kind, labels in label_sets})
    if len(classes) > PREDICATES_MAX:
        classes = sorted({(kind, ()) for kind, _ in classes})
    return [PredicateRead(kind, labels) for kind, labels in classes]
