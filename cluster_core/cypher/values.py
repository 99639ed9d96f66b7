"""Cypher values and types: nodes, relationships, paths, and their Python representation.

Null, booleans, numbers, strings, bytes, lists and maps are exactly Python's built-in types, and are
never mutated. The other scalars use the classes of stored properties. Python's
``==`` is not Cypher's ``=``: see :mod:`cluster_core.cypher.semantics.comparison`.
"""

from collections.abc import Callable
from enum import Flag, auto
from types import NoneType
from typing import Any, Final, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    LocalDateTime,
    LocalTime,
    Time,
)
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import Link, Value
from cluster_core.graph.model.vectors import VectorValue

__all__ = [
    "KINDS",
    "NESTED",
    "Datum",
    "Element",
    "Kind",
    "Node",
    "NotLoaded",
    "Path",
    "Relationship",
    "identity_of",
    "kind_of",
    "lacks_properties",
    "with_elements",
]

Datum: TypeAlias = Any
"""Any Cypher value. Its type is known only at run time, and is tested with ``type(x) is``."""


class NotLoaded(Exception):
    """Signals that the record of ``element`` is needed but not loaded.

    The evaluator loads it and retries. This is control flow, and never reaches a client.
    """

    within: Datum = None
    """A value that is being read in full. Loading all of it saves a retry for each element."""

    def __init__(self, element: Element) -> None:
        super().__init__(element)
        self.element: Final = element


class Element:
    """A node or a relationship as one statement sees it.

    Changes are made in place, so a statement that writes keeps one object per element.
    """

    __slots__ = ("deleted", "id", "is_retained", "properties")

    record: Vertex | Edge | None
    """The snapshot's record. None while the element is unloaded, or new and not yet committed."""

    # The subclasses set these themselves, because calling a shared constructor slows scans.
    id: EntityId
    """The id in storage keys. A new element has a unique temporary id of another length."""
    properties: dict[str, Value] | None
    """The current properties, without nulls; None if unloaded. Replaced, never mutated."""
    deleted: bool
    is_retained: bool
    """An operator holds the element, so loading it adds to the statement's memory."""

    def current_properties(self) -> dict[str, Value]:
        """Raises :class:`NotLoaded`, or EntityNotFound if this statement deleted the element."""
        if self.deleted:
            raise self._gone()
        if self.properties is None:
            raise NotLoaded(self)
        return self.properties

    def remaining_properties(self) -> dict[str, Value]:
        """Like :meth:`current_properties`, but a deleted element has none."""
        return {} if self.deleted else self.current_properties()

    def _gone(self) -> CypherError:
        message = f"this {type(self).__name__.lower()} was deleted earlier in the statement"
        return CypherError("EntityNotFound", "DeletedEntityAccess", message)


class Node(Element):
    """A graph node. ``Node(id)`` is unloaded; ``Node(id, labels, properties)`` is new."""

    __slots__ = ("labels", "record")

    record: Vertex | None

    def __init__(
        self,
        id: EntityId,
        labels: tuple[str, ...] | None = None,
        properties: dict[str, Value] | None = None,
    ) -> None:
        self.id = id
        self.properties = properties
        self.deleted = self.is_retained = False
        self.labels = labels
        self.record = None

    def read(self, record: Vertex) -> None:
        """Load the node from the snapshot's record."""
        self.record, self.labels, self.properties = record, record.labels, record.properties

    def current_labels(self) -> tuple[str, ...]:
        """Raises as :meth:`current_properties` does."""
        if self.deleted:
            raise self._gone()
        if self.labels is None:
            raise NotLoaded(self)
        return self.labels

    def __eq__(self, other: object) -> bool:
        return type(other) is Node and self.id == other.id

    def __hash__(self) -> int:
        return hash(self.id)

    def __repr__(self) -> str:
        return f"Node({self.id.hex()})"


class Relationship(Element):
    """A relationship. Its type and ends are known even if it is unloaded or deleted."""

    __slots__ = ("record", "source", "target", "type")

    record: Edge | None

    def __init__(
        self,
        id: EntityId,
        type: str,
        source: Node,
        target: Node,
        properties: dict[str, Value] | None = None,
    ) -> None:
        self.id = id
        self.properties = properties
        self.deleted = self.is_retained = False
        self.type: Final = type
        self.source: Final = source
        self.target: Final = target
        self.record = None

    def read(self, record: Edge) -> None:
        """Load the relationship from the snapshot's record."""
        self.record, self.properties = record, record.properties

    def __eq__(self, other: object) -> bool:
        # An edge id is unique only within the partition of its source.
        return type(other) is Relationship and self.id == other.id and self.source == other.source

    def __hash__(self) -> int:
        return hash(self.id)

    def __repr__(self) -> str:
        return f"Relationship({self.id.hex()})"


class Path:
    """A path in traversal order. Relationship *i* joins nodes *i* and *i* + 1, either way."""

    __slots__ = ("nodes", "relationships")

    def __init__(self, nodes: list[Node], relationships: list[Relationship]) -> None:
        assert len(nodes) == len(relationships) + 1
        self.nodes: Final = nodes
        self.relationships: Final = relationships

    def __eq__(self, other: object) -> bool:
        return (
            type(other) is Path
            and self.nodes[0] == other.nodes[0]
            and self.relationships == other.relationships
        )

    def __hash__(self) -> int:
        return hash((self.nodes[0], *self.relationships))

    def __len__(self) -> int:
        """Return the number of nodes plus the number of relationships."""
        return len(self.nodes) + len(self.relationships)

    def __repr__(self) -> str:
        return f"Path({self.nodes}, {self.relationships})"


class Kind(Flag):
    """A set of Cypher types: those that an expression may have or a function accepts.

    Null belongs to every type. Two sets are compatible if they intersect.
    """

    BOOLEAN = auto()
    INTEGER = auto()
    FLOAT = auto()
    STRING = auto()
    BYTES = auto()
    LINK = auto()
    LIST = auto()
    MAP = auto()
    NODE = auto()
    RELATIONSHIP = auto()
    PATH = auto()
    DATE = auto()
    LOCAL_TIME = auto()
    TIME = auto()
    LOCAL_DATETIME = auto()
    DATETIME = auto()
    DURATION = auto()
    POINT = auto()
    VECTOR = auto()
    UUID = auto()

    NUMBER = INTEGER | FLOAT
    ELEMENT = NODE | RELATIONSHIP
    INSTANT = DATE | LOCAL_TIME | TIME | LOCAL_DATETIME | DATETIME
    TEMPORAL = INSTANT | DURATION
    SCALAR = BOOLEAN | NUMBER | STRING | BYTES | LINK | TEMPORAL | POINT | VECTOR | UUID
    ANY = SCALAR | LIST | MAP | ELEMENT | PATH

    def __str__(self) -> str:
        """Format for a message: ``an integer or a float``."""
        if self is Kind.ANY:
            return "any value"
        *others, last = (_NOUNS.get(kind) or f"a {kind.name}".lower() for kind in self)
        return (f"{', '.join(others)} or {last}" if others else last).replace("_", " ")


_NOUNS: Final = {Kind.INTEGER: "an integer", Kind.BYTES: "bytes", Kind.UUID: "a UUID"}

KINDS: Final[dict[type, Kind]] = {
    NoneType: Kind.ANY,
    bool: Kind.BOOLEAN,
    int: Kind.INTEGER,
    float: Kind.FLOAT,
    str: Kind.STRING,
    bytes: Kind.BYTES,
    Link: Kind.LINK,
    list: Kind.LIST,
    dict: Kind.MAP,
    Node: Kind.NODE,
    Relationship: Kind.RELATIONSHIP,
    Path: Kind.PATH,
    Date: Kind.DATE,
    LocalTime: Kind.LOCAL_TIME,
    Time: Kind.TIME,
    LocalDateTime: Kind.LOCAL_DATETIME,
    DateTime: Kind.DATETIME,
    Duration: Kind.DURATION,
    Point: Kind.POINT,
    VectorValue: Kind.VECTOR,
    UuidValue: Kind.UUID,
}


def identity_of(element: Element) -> bytes:
    """Return a unique key for the element that hashes faster than the element itself."""
    return element.id + element.source.id if type(element) is Relationship else element.id


def lacks_properties(kind: Kind) -> str:
    """Return the message for a property access on a value that has none."""
    if kind is not Kind.LIST:
        return f"{kind} has no properties"
    return (
        "a list has no properties: read those of its items, as in [x IN list | x.key]. A variable "
        "of a repeated pattern is a list, and so is a row of LOAD CSV without WITH HEADERS"
    )


def kind_of(value: Datum) -> Kind:
    """Return the type of ``value``; for null, ``Kind.ANY``."""
    return KINDS[type(value)]


NESTED: Final = frozenset((list, dict, Node, Relationship, Path))
"""The types of the values that may be or contain elements."""


def with_elements(
    value: Datum, other: Callable[[Any], Datum], path: Callable[[Any, Any], Datum] = Path
) -> Datum:
    """Return ``value`` with each element replaced by the result of ``other``."""
    kind = type(value)
    if kind not in NESTED:
        return value
    if kind is list:
        if NESTED.isdisjoint(map(type, value)):
            return value
        return [with_elements(item, other, path) for item in value]
    if kind is dict:
        return {key: with_elements(item, other, path) for key, item in value.items()}
    if kind is Path:
        return path(list(map(other, value.nodes)), list(map(other, value.relationships)))
    return other(value)
