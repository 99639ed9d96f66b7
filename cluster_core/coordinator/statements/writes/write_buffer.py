"""Write buffer: a transaction's uncommitted changes, indexed so that it can read its own writes."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain, compress, count, filterfalse, repeat
from operator import add, attrgetter
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from cluster_core.common.config import LimitConfig
from cluster_core.common.scheduling.time_slice import TimeSlice, in_chunks, in_slices
from cluster_core.common.types import ID_BYTES, EntityId
from cluster_core.coordinator.statements.writes.change_index import ChangeIndexes
from cluster_core.coordinator.statements.writes.counters import Counters
from cluster_core.coordinator.statements.writes.elements import (
    Elements,
    is_new,
    weight_of_short,
)
from cluster_core.coordinator.statements.writes.size_advice import too_large
from cluster_core.coordinator.statements.writes.write_memory import CHANGE_BYTES
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.virtual import is_virtual
from cluster_core.cypher.semantics.property_values import are_short, with_float_lists
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import BLIND, Intent, Links, PlainMaps
from cluster_core.cypher.values import Element, Node, Relationship, identity_of
from cluster_core.errors import InvalidRequest, RequestError, TooLarge
from cluster_core.graph.evaluation.node_usage import NO_USAGE, NodeUsage, usage_of
from cluster_core.graph.model.blocks import present
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import properties_work
from cluster_core.graph.requests.operations import CreateNode
from cluster_core.graph.requests.validation import check_operation
from cluster_core.scan.pairs import Pair
from cluster_core.scan.plan import Direction
from cluster_core.scan.scatter_gather import CHUNK

__all__ = ["State", "WriteBuffer", "differences", "state_of"]

_VALIDATED_MAX: Final = 4_096
"""So many valid property names are remembered, and as many sets of labels."""
_NAMES_MAX: Final = 64
"""A column of maps may assign so many different names."""
_COPIED_VALUES_MAX: Final = 50_000
"""The properties that its elements may have in all, which are copied in one turn."""
_UNLINKED_MAX: Final = 1_000

_ID: Final = attrgetter("id")
_DELETED: Final = attrgetter("deleted")
_RECORD: Final = attrgetter("record")
_pack_id: Final = Struct(">I").pack


def differences(before: Mapping[str, Value], after: Mapping[str, Value]) -> dict[str, Value]:
    """Return the update that turns ``before`` into ``after``. None removes a property."""
    if before is after:
        return {}
    found: dict[str, Value] = {}
    if not before.keys() <= after.keys():
        found = {name: None for name in before if name not in after}
    for name, value in after.items():
        if (old := before.get(name)) is not value and not _is_same(old, value):
            found[name] = value
    return found


def _is_same(one: Value, other: Value) -> bool:
    """Compare values as they are stored. Unlike for ``==``, 1, 1.0 and True differ; NaNs do not."""
    if one is other or type(one) is not type(other):
        return one is other
    if isinstance(one, list) and isinstance(other, list):
        if one == other:
            return list(map(type, one)) == list(map(type, other))
        return len(one) == len(other) and all(map(_is_same, one, other))
    return one == other or (one != one and other != other)  # noqa: PLR0124


State: TypeAlias = tuple[tuple[str, ...], dict[str, Value]]
"""The labels and properties of an existing element."""


def state_of(element: Element) -> State:
    labels = element.labels if isinstance(element, Node) else None
    return labels or (), element.properties or {}


def _require_stored(element: Element) -> None:
    if is_virtual(element):
        raise argument_error("a virtual node or relationship cannot be changed or connected")


class _Savepoint(NamedTuple):
    """The state of a write buffer between statements. Its dictionaries only grow at their ends."""

    touched: int
    detached: int
    superseded: int
    locked: int
    deleted_hubs: frozenset[EntityId]
    earlier_states: dict[bytes, State | None]
    """Filled by the next statement, for each element that it changes."""
    newly_locked: dict[bytes, Element]
    """The elements that the next statement locks, perhaps again."""


class WriteBuffer:
    """The uncommitted changes of one transaction. Without ``allowed`` it rejects every change."""

    is_masked = False
    """True if its elements lack hidden properties (``masked_buffer.py``)."""
    rewritten: Collection[bytes] = ()
    """The elements that get a new version even if unchanged, lest its absence confirm a guess."""

    def __init__(self, elements: Elements, limits: LimitConfig, *, allowed: bool) -> None:
        self.touched: Final[dict[bytes, Element]] = {}
        """Created, changed and deleted elements by identity, in order of their first change."""
        self.unmasked = self.touched
        """The same with their hidden data, as of the last finished statement. Only these may be
        committed, and no client may see them."""
        self.detached: Final[dict[bytes, Relationship]] = {}
        """Relationships that are deleted with an endpoint, and need no operation of their own."""
        self.superseded: Final[dict[bytes, int]] = {}
        """The snapshot's elements among ``touched``, numbered in order of their first change."""
        self.locked: Final[dict[bytes, Element]] = {}
        """The stored elements that ``apoc.lock`` has locked, by identity."""
        self.has_read_locks = False
        """True if the current statement has asked for a shared lock on what it read."""
        self._assigned_labels: set[str] = set()
        self._assigned_names: set[str] = set()
        self._has_replaced = False
        self.indexes: Final = ChangeIndexes(self.touched)
        self.deleted_hubs: Final = elements.deleted_hubs
        self.digests: Final = elements.digests
        self._elements = elements
        self._limits = limits
        self._is_allowed = allowed
        self._before: dict[bytes, State | None] = {}
        """The state of each element before the current statement changed it, or None if it is
        new.
        """
        self._savepoint: _Savepoint | None = None
        self.operations = Effects()
        """The operations of the current statement."""
        self.last_count = 0
        """The number of elements that the last finished statement has changed."""
        self._has_long_values = False
        self._valid_names: set[str] = set()
        self._valid_labels: dict[tuple[str, ...], tuple[str, ...]] = {}
        self._created_count = 0
        self._unlinked: list[Relationship] = []
        """The new relationships that ``_from`` and ``_to`` lack until they are next read."""
        self._from: dict[EntityId, dict[EntityId, list[Relationship]]] = {}
        """New relationships by source and target. ``_to`` is the reverse."""
        self._to: dict[EntityId, dict[EntityId, list[Relationship]]] = {}
        self._gone: set[bytes] = set()
        """Deleted relationships of the snapshot."""
        self.account: Final = elements.account
        self.account.owns(self._from.values(), self._to.values())

    # Writing.

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node:
        checked = self._checked_labels(tuple(labels))
        admitted = self._admitted(with_float_lists(properties))
        node = Node(self._new_id(), checked, admitted)
        self._touch(node, is_created=True)
        self.operations.nodes_created += 1
        self.operations.labels_added += len(checked)
        self.operations.properties_set += len(admitted)
        return self._elements.keep_node(node)

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        for end in (source, target):
            if end.deleted:
                end.current_properties()  # raises
            _require_stored(end)
        self._checked_labels((type,))
        admitted = self._admitted(with_float_lists(properties)) if properties else {}
        made = Relationship(self._new_id(), type, source, target, admitted)
        self._touch(made, is_created=True)
        self.operations.relationships_created += 1
        self.operations.properties_set += len(admitted)
        self._link_later([made])
        return self._elements.keep_relationship(made)

    def create_nodes(self, labels: Iterable[str], maps: PlainMaps) -> list[Element] | None:
        checked = self._checked_labels(tuple(labels))
        if not self._admits(maps):
            return None
        ids, admitted = self._new_ids(len(maps)), _without_nulls(maps)
        nodes: list[Element] = list(map(Node, ids, repeat(checked), admitted))
        self._add_created(nodes, ids, admitted)
        self.operations.nodes_created += len(nodes)
        self.operations.labels_added += len(checked) * len(nodes)
        return nodes

    def create_relationships(
        self, type: str, sources: list[Node], targets: list[Node], maps: PlainMaps
    ) -> list[Element] | None:
        ends = sources + targets
        if any(map(_DELETED, ends)) or any(map(is_virtual, filter(_RECORD, ends))):
            return None
        self._checked_labels((type,))
        if not self._admits(maps):
            return None
        ids, admitted = self._new_ids(len(maps)), _without_nulls(maps)
        made = list(map(Relationship, ids, repeat(type), sources, targets, admitted))
        elements = list[Element](made)
        self._add_created(elements, list(map(add, ids, map(_ID, sources))), admitted)
        self.operations.relationships_created += len(made)
        self._link_later(made)
        return elements

    def _add_created(
        self, elements: list[Element], identities: list[bytes], maps: PlainMaps
    ) -> None:
        self.account.add(CHANGE_BYTES * len(elements))
        self._before.update(dict.fromkeys(identities))
        self._touch_all(dict(zip(identities, elements, strict=True)))
        self._elements.keep_all(elements, identities, _weight_of_short(maps))
        self.operations.properties_set += sum(map(len, maps))

    def set_all_properties(
        self, elements: list[Element], maps: PlainMaps, *, replace: bool
    ) -> bool:
        distinct = dict(zip(map(identity_of, elements), elements, strict=True))
        before = [it.current_properties() for it in distinct.values()]
        names = set[str]().union(*maps)
        is_wide = sum(map(len, before)) > _COPIED_VALUES_MAX
        if is_wide or not self._admits(maps, len(names) + max(map(len, before))):
            return False
        lost = map(dict.values, before) if replace else (map(it.get, names) for it in before)
        if len(names) > _NAMES_MAX or not are_short(chain.from_iterable(lost)):
            return False
        if any(map(is_virtual, elements)):
            return False
        if first := list(filterfalse(self.touched.__contains__, distinct)):
            self.account.add(CHANGE_BYTES * len(first))
            self.superseded.update(zip(first, count(len(self.superseded))))
        unseen = filterfalse(self._before.__contains__, distinct)
        self._before.update({it: state_of(distinct[it]) for it in unseen})
        self._touch_all(distinct)
        if replace or None in chain.from_iterable(map(dict.values, maps)):
            for element, given in zip(elements, maps, strict=True):
                current = element.current_properties()
                element.properties = present(dict(given) if replace else current | given)
                self._count_assigned(current, given, element.properties)
        else:
            for element, given in zip(elements, maps, strict=True):
                element.properties = element.properties | given  # type: ignore[operator]
            self.operations.properties_set += sum(map(len, maps))
        after = [it.current_properties() for it in distinct.values()]
        self._elements.weigh(_weight_of_short(after) - _weight_of_short(before))
        stored = [type(it) is Node and len(it.id) == ID_BYTES for it in elements]
        self._assigned_names.update(*compress(maps, stored))
        self._has_replaced |= replace and any(stored)
        return True

    def set_properties(
        self,
        element: Element,
        properties: Mapping[str, Value],
        *,
        replace: bool = False,
        intent: Intent = BLIND,
    ) -> bool:
        return self._assign(element, with_float_lists(properties), replace=replace)

    def _assign(self, element: Element, properties: Mapping[str, Value], *, replace: bool) -> bool:
        current = element.current_properties()
        if is_routine := (
            not replace
            and self._are_routine(properties, len(current))
            and are_short(map(current.get, properties))
        ):
            updated = present({**current, **properties})
            if more := weight_of_short(updated) - weight_of_short(current):
                self._elements.weigh(more)
        else:
            self._elements.weigh_properties(current, -1)
            updated = self._admitted(properties if replace else {**current, **properties})
        self._touch(element)
        element.properties = updated
        if type(element) is Node and len(element.id) == ID_BYTES:
            self._assigned_names.update(properties)
            self._has_replaced |= replace
        if replace or not properties.keys() <= updated.keys():
            self._count_assigned(current, properties, updated)
        else:
            self.operations.properties_set += len(properties)
        return not is_routine

    def _count_assigned(
        self, before: dict[str, Value], given: Mapping[str, Value], after: dict[str, Value]
    ) -> None:
        assigned, removed = given.keys() & after.keys(), before.keys() - after.keys()
        self.operations.properties_set += len(assigned) + len(removed)

    def set_labels(self, node: Node, add: Iterable[str], remove: Iterable[str]) -> None:
        current, add, remove = set(node.current_labels()), tuple(add), tuple(remove)
        updated = current.union(add).difference(remove)
        labels = self._checked_labels(tuple(updated))
        self._touch(node)
        node.labels = (*labels,)  # a new tuple, by which ``ChangeTest`` notices the write
        if not is_new(node):
            self._assigned_labels.update(add, remove)
        self.operations.labels_added += len(updated - current)
        self.operations.labels_removed += len(current - updated)

    def delete(self, element: Element, *, detached: bool = False) -> None:
        if element.deleted:
            return
        if isinstance(element, Relationship) and not is_new(element):
            self._gone.add(identity_of(element))
            if detached:
                self._detach(element)
        self._touch(element)
        element.deleted = True
        if isinstance(element, Node):
            self.operations.nodes_deleted += 1
        else:
            self.operations.relationships_deleted += 1

    def lock(self, element: Element, *, is_shared: bool) -> None:
        if self._is_allowed and not (is_new(element) or is_virtual(element)):
            self.has_read_locks |= is_shared
            if not is_shared:
                self.locked[identity_of(element)] = element
                if self._savepoint is not None:
                    self._savepoint.newly_locked[identity_of(element)] = element

    @property
    def assigned(self) -> NodeUsage | None:
        """The names assigned in stored nodes. An assignment that changes nothing reads them."""
        if self._has_replaced:
            return None
        if not (self._assigned_labels or self._assigned_names):
            return NO_USAGE
        return usage_of(self._assigned_labels, self._assigned_names)

    def _new_id(self) -> EntityId:
        """Return a temporary id, which differs in length from a stored entity's id."""
        self._created_count += 1
        return _pack_id(self._created_count - 1)

    def _new_ids(self, number: int) -> list[EntityId]:
        self._created_count += number
        return list(map(_pack_id, range(self._created_count - number, self._created_count)))

    def _admits(self, maps: PlainMaps, count_max: int = 0) -> bool:
        """Return True if ``maps`` are valid, and elements may have ``count_max`` properties."""
        if max(count_max, *map(len, maps)) > self._limits.property_count_max:
            return False
        self._has_long_values = True  # a stored record may have some
        for name in set[str]().union(*maps).difference(self._valid_names):
            try:
                check_operation(CreateNode((), {name: 0}), self._limits)
            except RequestError:
                return False
            if len(self._valid_names) < _VALIDATED_MAX:
                self._valid_names.add(name)
        return self._is_allowed

    def _checked_labels(self, labels: tuple[str, ...]) -> tuple[str, ...]:
        """Validate labels, and return them sorted and distinct."""
        if (checked := self._valid_labels.get(labels)) is None:
            check_operation(CreateNode(checked := tuple(sorted(set(labels))), {}), self._limits)
            is_short = len(labels) <= self._limits.label_count_max  # it may have duplicates
            if is_short and len(self._valid_labels) < _VALIDATED_MAX:
                self._valid_labels[labels] = checked
        return checked

    def _admitted(self, properties: Mapping[str, Value]) -> dict[str, Value]:
        """Validate all properties of an element, count their memory, and return a copy."""
        admitted = present(dict(properties))
        if self._are_routine(admitted, 0):
            if weight := weight_of_short(admitted):
                self._elements.weigh(weight)
            return admitted
        check_operation(CreateNode((), admitted), self._limits)
        self._has_long_values = True
        if len(self._valid_names) < _VALIDATED_MAX:
            self._valid_names.update(admitted)
        self._elements.weigh_properties(admitted)
        return admitted

    def _are_routine(self, properties: Mapping[str, Value], others: int) -> bool:
        """Return True if these can join ``others`` without validation. The commit checks sizes."""
        return (
            self._valid_names.issuperset(properties)
            and len(properties) + others <= self._limits.property_count_max
            and are_short(properties.values())
        )

    def _touch(self, element: Element, *, is_created: bool = False) -> None:
        if not self._is_allowed:
            raise InvalidRequest("nothing may be written before CALL { … } IN TRANSACTIONS")
        identity = identity_of(element)
        if identity not in self._before:
            if not is_created:
                _require_stored(element)
            self._before[identity] = None if is_created else state_of(element)
            if identity not in self.touched:
                self.account.add(CHANGE_BYTES)
                if not is_created:
                    self.superseded[identity] = len(self.superseded)
            self.touched[identity] = element
            self._require_few()
        self.indexes.invalidate(identity, element)

    def _touch_all(self, elements: dict[bytes, Element]) -> None:
        self.touched.update(elements)
        self._require_few()
        self.indexes.invalidate_all(elements)

    def _require_few(self) -> None:
        if len(self.touched) - len(self.detached) > self._limits.statement_changes_max:
            what = "changes more than {:,} nodes and relationships"
            raise self._too_many("statement_changes_max", what)

    def _link_later(self, relationships: list[Relationship]) -> None:
        if len(self._unlinked) >= _UNLINKED_MAX:
            self._link()
        self._unlinked += relationships

    def _link(self) -> None:
        for made in self._unlinked:
            source, target = made.source.id, made.target.id
            self._from.setdefault(source, {}).setdefault(target, []).append(made)
            self._to.setdefault(target, {}).setdefault(source, []).append(made)
        self._unlinked = []

    def _detach(self, relationship: Relationship) -> None:
        self.detached[identity_of(relationship)] = relationship
        if len(self.detached) > self._limits.statement_detach_edges_max:
            what = "deletes more than {:,} relationships with their nodes"
            raise self._too_many("statement_detach_edges_max", what)

    def _too_many(self, name: str, what: str) -> TooLarge:
        return too_large(name, getattr(self._limits, name), what)

    # Reading own writes.

    def new_between(self, pairs: list[Pair]) -> list[Sequence[Relationship]]:
        self._link()
        if not (table := self._from):
            return [()] * len(pairs)
        return [
            table[source].get(target, ()) if source in table else () for source, target in pairs
        ]

    def new_links(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> list[Links]:
        """Return the new relationships of ``nodes`` in the form of :meth:`Store.expand`."""
        self._link()
        if not self._from:
            return []
        sides = [False] * (direction != "out") + [True] * (direction != "in")
        found = [self._links(nodes, types, side, side or direction == "in") for side in sides]
        return [links for links in found if links.edges]

    def _links(
        self, nodes: Sequence[EntityId], types: tuple[str, ...] | None, outward: bool, loops: bool
    ) -> Links:
        table = self._from if outward else self._to
        linked = [node for node in nodes if node in table]
        counts: list[int] = []
        found: list[tuple[EntityId, Relationship]] = []
        for node in linked:
            own = [
                (far, one)
                for far, some in table[node].items()
                if loops or far != node
                for one in some
                if not one.deleted and (types is None or one.type in types)
            ]
            counts.append(len(own))
            found += own
        fars, edges = [far for far, _ in found], [one.id for _, one in found]
        return Links(linked, counts, outward, fars, edges, [one.type for _, one in found])

    def without_deleted(self, links: Links) -> Links:
        """Remove deleted relationships from a batch of the snapshot's links."""
        hubs = self.deleted_hubs
        if not (self._gone or hubs):
            return links
        counts: list[int] = []
        kept: list[int] = []
        at = 0
        for node, length in zip(links.nodes, links.counts, strict=False):
            places = [
                place
                for place in range(at, at + length)
                if links.edges[place] + (node if links.outward else links.fars[place])
                not in self._gone
                and not (hubs and (node in hubs or links.fars[place] in hubs))
            ]
            counts.append(len(places))
            kept += places
            at += length
        fars, edges = [links.fars[at] for at in kept], [links.edges[at] for at in kept]
        types = [links.types[at] for at in kept] if links.types else ()
        return Links(links.nodes, counts, links.outward, fars, edges, types)

    # The end of a statement.

    def unmask(self, elements: list[Element]) -> list[Element]:
        """Replace those of ``elements`` that have a counterpart in :attr:`unmasked`."""
        return elements

    def changed(self, *, since_start: bool = False) -> list[Element]:
        """The unmasked elements that the current statement, or else any of the transaction,
        has created or changed, and not deleted."""
        changed = map(self.unmasked.__getitem__, self.touched if since_start else self._before)
        return [one for one in changed if not one.deleted]

    async def count_into(self, counters: Counters) -> None:
        """Add the changes since the last call to ``counters``."""
        time_slice = TimeSlice(CHUNK)
        for some in in_chunks(self._before.items(), CHUNK // 2):
            created = [self.touched[identity] for identity, before in some if before is None]
            if created:
                _count_created(counters.effects, [new for new in created if not new.deleted])
                await time_slice.spend(len(created) // 4)
            for identity, before in some if len(created) < len(some) else ():
                if before is not None:
                    _count(counters.effects, self.touched[identity], before)
                    time_slice.work += properties_work(before[1]) if self._has_long_values else 1
                    if time_slice.is_used_up:
                        await time_slice.yield_now()
        counters.operations.add(self.operations)
        if self._savepoint is not None:
            assert not self._savepoint.earlier_states, "a savepoint covers one statement"
            self._savepoint = self._savepoint._replace(earlier_states=self._before)
        self.last_count, self._before, self.operations = len(self._before), {}, Effects()

    # Undoing a statement.

    def set_savepoint(self) -> None:
        sizes = len(self.touched), len(self.detached), len(self.superseded), len(self.locked)
        self._savepoint = _Savepoint(*sizes, frozenset(self.deleted_hubs), {}, {})

    def since_savepoint(self) -> list[Element]:
        """Return the elements that the finished statement has changed or locked."""
        savepoint = self._savepoint
        assert savepoint is not None
        locked = savepoint.newly_locked.values()
        return [*map(self.touched.__getitem__, savepoint.earlier_states), *locked]

    async def undo_statement(self) -> None:
        """Return to the savepoint. What the finished statement has created counts as deleted."""
        savepoint = self._savepoint
        assert savepoint is not None
        async for states in in_slices(savepoint.earlier_states.items(), CHUNK):
            for identity, state in states:
                element = self.touched[identity]
                element.deleted = state is None
                self._gone.discard(identity)
                if state is not None and element.properties is not None:
                    element.properties = state[1]
                    if isinstance(element, Node):
                        element.labels = state[0]
        for grown, size in (
            (self.touched, savepoint.touched),
            (self.detached, savepoint.detached),
            (self.superseded, savepoint.superseded),
            (self.locked, savepoint.locked),
        ):
            for _ in range(len(grown) - size):
                grown.popitem()
        self.deleted_hubs.intersection_update(savepoint.deleted_hubs)
        self.has_read_locks = False
        self.indexes.clear()


def _without_nulls(maps: PlainMaps) -> PlainMaps:
    """Return copies of ``maps``."""
    has_nulls = None in chain.from_iterable(map(dict.values, maps))
    return list(map(present, map(dict, maps)) if has_nulls else map(dict, maps))


def _weight_of_short(maps: PlainMaps) -> int:
    return sum(map(weight_of_short, maps)) if weight_of_short(max(maps, key=len)) else 0


def _count_created(effects: Effects, elements: list[Element]) -> None:
    labels = [it.labels or () for it in elements if type(it) is Node]
    effects.nodes_created += len(labels)
    effects.relationships_created += len(elements) - len(labels)
    effects.labels_added += sum(map(len, labels))
    effects.properties_set += sum([len(it.properties or ()) for it in elements])


def _count(effects: Effects, element: Element, before: State) -> None:
    if element.deleted:
        effects.nodes_deleted += type(element) is Node
        effects.relationships_deleted += type(element) is not Node
        return
    labels = element.labels or () if isinstance(element, Node) else ()
    old_labels, old_properties = before
    effects.properties_set += len(differences(old_properties, element.properties or {}))
    if labels != old_labels:
        effects.labels_added += len(set(labels).difference(old_labels))
        effects.labels_removed += len(set(old_labels).difference(labels))
