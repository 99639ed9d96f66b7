"""What an expression can be worth.

Null, booleans, numbers, strings, bytes, lists and maps are Python's own, of exactly those types and
never changed once made. Links and temporal values are those of properties. Nodes, relationships and
paths are here. Python's ``==`` is not Cypher's ``=``: see :mod:`cluster_core.cypher.comparison`.
"""

from __future__ import annotations

from enum import Flag, auto
from types import NoneType
from typing import Any, Final, TypeAlias

from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import CypherError
from cluster_core.graph.entities import Edge, Vertex
from cluster_core.graph.temporal import Date, DateTime, Duration, LocalDateTime, LocalTime, Time
from cluster_core.graph.values import Link, Value

__all__ = [
    "KINDS",
    "Datum",
    "Element",
    "Kind",
    "Node",
    "NotLoaded",
    "Path",
    "Relationship",
    "kind_of",
]

Datum: TypeAlias = Any
"""Any value of Cypher. Its type is known at run time only, and looked at with ``type(x) is``."""


class NotLoaded(Exception):
    """The record of ``element`` is needed and was not read: who evaluates reads it, and tries
    again. No fault of the statement, and never an answer."""

    def __init__(self, element: Element) -> None:
        super().__init__(element)
        self.element: Final = element


class Element:
    """A node or a relationship as one statement sees it.

    What the statement changes is changed here, so one that writes keeps one object for each.
    """

    __slots__ = ("deleted", "id", "properties")

    record: Vertex | Edge | None
    """As the snapshot has it. None while it is unread, and for a new one until it is committed."""

    def __init__(self, id: EntityId, properties: dict[str, Value] | None) -> None:
        self.id: Final = id
        """What names it in keys; for a new one anything of another length, given only once."""
        self.properties = properties
        """As they are now, without nulls; None while it is unread. Replaced, never changed."""
        self.deleted = False

    def current_properties(self) -> dict[str, Value]:
        """Raises :class:`NotLoaded`, and EntityNotFound for one that this statement has deleted."""
        if self.deleted:
            raise self._gone()
        if self.properties is None:
            raise NotLoaded(self)
        return self.properties

    def _gone(self) -> CypherError:
        sentence = f"this {type(self).__name__.lower()} was deleted earlier in the statement"
        return CypherError("EntityNotFound", "DeletedEntityAccess", sentence)


class Node(Element):
    """``Node(id)`` is unread; ``Node(id, labels, properties)`` is new."""

    __slots__ = ("labels", "record")

    record: Vertex | None

    def __init__(
        self,
        id: EntityId,
        labels: tuple[str, ...] | None = None,
        properties: dict[str, Value] | None = None,
    ) -> None:
        super().__init__(id, properties)
        self.labels = labels
        self.record = None

    def read(self, record: Vertex) -> None:
        """Take what the snapshot has."""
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
    """Type and ends are known without its record, and after its deletion."""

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
        super().__init__(id, properties)
        self.type: Final = type
        self.source: Final = source
        self.target: Final = target
        self.record = None

    def read(self, record: Edge) -> None:
        """Take what the snapshot has."""
        self.record, self.properties = record, record.properties

    def __eq__(self, other: object) -> bool:
        # An id names an edge only in the partition of its source.
        return type(other) is Relationship and self.id == other.id and self.source == other.source

    def __hash__(self) -> int:
        return hash(self.id)

    def __repr__(self) -> str:
        return f"Relationship({self.id.hex()})"


class Path:
    """In the order walked: relationship *i* joins nodes *i* and *i* + 1, in either direction."""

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
        """Nodes and relationships together."""
        return len(self.nodes) + len(self.relationships)

    def __repr__(self) -> str:
        return f"Path({self.nodes}, {self.relationships})"


class Kind(Flag):
    """A set of types: what an expression may be, or a function takes. Null goes for any of them,
    so two fit unless ``not one & other``."""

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

    NUMBER = INTEGER | FLOAT
    ELEMENT = NODE | RELATIONSHIP
    INSTANT = DATE | LOCAL_TIME | TIME | LOCAL_DATETIME | DATETIME
    TEMPORAL = INSTANT | DURATION
    ANY = BOOLEAN | NUMBER | STRING | BYTES | LINK | LIST | MAP | ELEMENT | PATH | TEMPORAL

    def __str__(self) -> str:
        """For a sentence: ``an integer or a float``."""
        if self is Kind.ANY:
            return "any value"
        *others, last = (_NOUNS.get(kind) or f"a {kind.name}".lower() for kind in self)
        return (f"{', '.join(others)} or {last}" if others else last).replace("_", " ")


_NOUNS: Final = {Kind.INTEGER: "an integer", Kind.BYTES: "bytes"}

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
}


def kind_of(value: Datum) -> Kind:
    """The type of ``value``; null is of any."""
    return KINDS[type(value)]
