"""Write buffer: a transaction's uncommitted changes, indexed so that it can read its own writes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import EntityId
from cluster_core.coordinator.statements.elements import Elements, identity_of, is_new, weight_of
from cluster_core.cypher.statements import Effects
from cluster_core.cypher.store import Links
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import InvalidRequest, TooLarge
from cluster_core.graph.blocks import encode_content, present
from cluster_core.graph.operations import CreateNode
from cluster_core.graph.ordering import order_key
from cluster_core.graph.validation import check_operation
from cluster_core.graph.values import Value
from cluster_core.scan.plan import Direction

__all__ = ["WriteBuffer", "differences", "values_key"]

_PLAIN: Final = (str, int, bool, float, bytes)
_KEY_BYTES_PER_TURN: Final = 32 << 10


def differences(before: Mapping[str, Value], after: Mapping[str, Value]) -> dict[str, Value]:
    """Return the update that turns ``before`` into ``after``. None removes a property."""
    if before is after:
        return {}
    found: dict[str, Value] = {name: None for name in before if name not in after}
    return found | {name: one for name, one in after.items() if not _is_same(before.get(name), one)}


def _is_same(one: Value, other: Value) -> bool:
    """Compare values as they are stored. Python's ``==`` would equate 1, 1.0 and True."""
    if one is other or type(one) is not type(other):
        return one is other
    return one == other if type(one) in _PLAIN else encode_content(one) == encode_content(other)


def values_key(properties: Mapping[str, Value], names: Sequence[str]) -> bytes:
    """Return a key that is equal for equal values of these properties."""
    return b"".join([order_key(properties.get(name)) for name in names])


class _State(NamedTuple):
    """The labels and properties of an existing element."""

    labels: tuple[str, ...]
    properties: dict[str, Value]


_NOTHING: Final = _State((), {})


def _state_of(element: Element) -> _State:
    labels = element.labels if isinstance(element, Node) else None
    return _State(labels or (), element.properties or {})


class _ValueIndex:
    """Index of changed nodes by property values, which ``MERGE`` queries once per row.

    It is updated lazily from the log of changes.
    """

    def __init__(self, names: tuple[str, ...]) -> None:
        self._names = names
        self._followed = 0
        self._nodes: dict[bytes, dict[Node, None]] = {}
        self._keys: dict[Node, bytes] = {}

    async def follow(self, log: list[Node]) -> None:
        unpaused_bytes = 0
        for node in dict.fromkeys(log[self._followed :]):
            self._leave(node)
            if all(name in (node.properties or ()) for name in self._names):
                key = self._keys[node] = values_key(node.properties or {}, self._names)
                self._nodes.setdefault(key, {})[node] = None
                unpaused_bytes += len(key)
            if unpaused_bytes > _KEY_BYTES_PER_TURN:
                unpaused_bytes = 0
                await asyncio.sleep(0)
        self._followed = len(log)

    def find(self, key: bytes) -> Iterable[Node]:
        return self._nodes.get(key, ())

    def _leave(self, node: Node) -> None:
        if (key := self._keys.pop(node, None)) is not None:
            del self._nodes[key][node]
            if not self._nodes[key]:
                del self._nodes[key]


class WriteBuffer:
    """The uncommitted changes of one transaction. Without ``allowed`` it rejects every change."""

    def __init__(self, elements: Elements, limits: LimitConfig, *, allowed: bool) -> None:
        self.touched: Final[dict[bytes, Element]] = {}
        """Created, changed and deleted elements by identity, in order of their first change."""
        self.detached: Final[dict[bytes, Relationship]] = {}
        """Relationships that are deleted with an endpoint, and need no operation of their own."""
        self._elements = elements
        self._limits = limits
        self._is_allowed = allowed
        self._before: dict[bytes, _State | None] = {}
        """The state of each element before the current statement changed it, or None if it is
        new.
        """
        self._log: list[Node] = []
        self._by_value: dict[tuple[str, ...], _ValueIndex] = {}
        self._from: dict[EntityId, dict[EntityId, list[Relationship]]] = {}
        """New relationships by source and target. ``_to`` is the reverse."""
        self._to: dict[EntityId, dict[EntityId, list[Relationship]]] = {}
        self._gone: set[bytes] = set()
        """Deleted relationships of the snapshot."""

    # Writing.

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node:
        node = Node(self._new_id(), *self._checked(labels, properties))
        self._touch(node, is_created=True)
        return self._elements.keep_node(node)

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        for end in (source, target):
            if end.deleted:
                end.current_properties()  # raises
        checked = self._checked((type,), properties).properties
        made = Relationship(self._new_id(), type, source, target, checked)
        self._touch(made, is_created=True)
        self._from.setdefault(source.id, {}).setdefault(target.id, []).append(made)
        self._to.setdefault(target.id, {}).setdefault(source.id, []).append(made)
        return self._elements.keep_relationship(made)

    def set_properties(
        self, element: Element, properties: Mapping[str, Value], *, replace: bool = False
    ) -> None:
        current = element.current_properties()
        checked = self._checked((), properties if replace else {**current, **properties})
        self._touch(element)
        self._elements.weigh(weight_of(checked.properties) - weight_of(current))
        element.properties = checked.properties

    def set_labels(self, node: Node, add: Iterable[str], remove: Iterable[str]) -> None:
        checked = self._checked({*node.current_labels(), *add}.difference(remove), {})
        self._touch(node)
        node.labels = checked.labels

    def delete(self, element: Element, *, detached: bool = False) -> None:
        if element.deleted:
            return
        if isinstance(element, Relationship) and not is_new(element):
            self._gone.add(identity_of(element))
            if detached:
                self._detach(element)
        self._touch(element)
        element.deleted = True

    def _new_id(self) -> EntityId:
        """Return a temporary id, which differs in length from a stored entity's id."""
        return len(self.touched).to_bytes(4, "big")

    def _checked(self, labels: Iterable[str], properties: Mapping[str, Value]) -> _State:
        state = _State(tuple(sorted(set(labels))), present(dict(properties)))
        check_operation(CreateNode(*state), self._limits)
        return state

    def _touch(self, element: Element, *, is_created: bool = False) -> None:
        if not self._is_allowed:
            raise InvalidRequest("nothing may be written before CALL { … } IN TRANSACTIONS")
        identity = identity_of(element)
        if identity not in self._before:
            self._before[identity] = None if is_created else _state_of(element)
            self.touched[identity] = element
            if len(self.touched) - len(self.detached) > self._limits.statement_changes_max:
                what = "changes more than {:,} nodes and relationships"
                raise self._too_many("statement_changes_max", what)
        if self._by_value and isinstance(element, Node):
            self._log.append(element)

    def _detach(self, relationship: Relationship) -> None:
        self.detached[identity_of(relationship)] = relationship
        if len(self.detached) > self._limits.statement_detach_edges_max:
            what = "deletes more than {:,} relationships with their nodes"
            raise self._too_many("statement_detach_edges_max", what)

    def _too_many(self, name: str, what: str) -> TooLarge:
        most = getattr(self._limits, name)
        detail = f"This transaction {what.format(most)}. Use CALL {{ … }} IN TRANSACTIONS."
        return TooLarge.beyond(name, most, detail)

    # Reading own writes.

    async def nodes_by(self, names: tuple[str, ...]) -> Callable[[bytes], Iterable[Node]]:
        """Return a lookup of changed nodes by :func:`values_key`, valid until the next change."""
        if not self._by_value:
            self._log = [one for one in self.touched.values() if isinstance(one, Node)]
        if names not in self._by_value:
            self._by_value[names] = _ValueIndex(names)
        await self._by_value[names].follow(self._log)
        return self._by_value[names].find

    def new_between(self, source: Node, target: Node) -> Sequence[Relationship]:
        return self._from.get(source.id, {}).get(target.id, ())

    def new_links(
        self, nodes: Sequence[EntityId], direction: Direction, types: tuple[str, ...] | None
    ) -> list[Links]:
        """Return the new relationships of ``nodes`` in the form of :meth:`Store.expand`."""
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
        if not self._gone:
            return links
        counts: list[int] = []
        kept: list[int] = []
        at = 0
        for node, count in zip(links.nodes, links.counts, strict=False):
            places = [
                place
                for place in range(at, at + count)
                if links.edges[place] + (node if links.outward else links.fars[place])
                not in self._gone
            ]
            counts.append(len(places))
            kept += places
            at += count
        fars, edges = [links.fars[at] for at in kept], [links.edges[at] for at in kept]
        types = [links.types[at] for at in kept] if links.types else ()
        return Links(links.nodes, counts, links.outward, fars, edges, types)

    # The end of a statement.

    def changed_nodes(self) -> list[Node]:
        """The nodes that the current statement has created or changed, and not deleted."""
        changed = map(self.touched.__getitem__, self._before)
        return [one for one in changed if isinstance(one, Node) and not one.deleted]

    def take_effects(self) -> Effects:
        """Return the effects of the changes since the last call."""
        effects = Effects()
        for identity, before in self._before.items():
            _count(effects, self.touched[identity], before)
        self._before = {}
        return effects


def _count(effects: Effects, element: Element, before: _State | None) -> None:
    is_created, is_deleted = before is None, element.deleted
    if isinstance(element, Node):
        effects.nodes_created += is_created and not is_deleted
        effects.nodes_deleted += is_deleted and not is_created
    else:
        effects.relationships_created += is_created and not is_deleted
        effects.relationships_deleted += is_deleted and not is_created
    if not is_deleted:
        old, new = before or _NOTHING, _state_of(element)
        effects.properties_set += len(differences(old.properties, new.properties))
        effects.labels_added += len(set(new.labels).difference(old.labels))
        effects.labels_removed += len(set(old.labels).difference(new.labels))
