"""The port through which a statement reads and changes the graph.

A store shows one snapshot, and over it what was changed through it. Nothing reaches the cluster
before the statement, or its transaction, has ended: then the net effect is committed, if all that
was read is still so. Else the statement runs again with another store, so it must leave no trace
but in this one.

Whatever reads takes many things at a time, pauses by itself, and raises TooLarge rather than tell
less than there is. An iterator shows the changes that were made before its first item was asked
for. Elements may be *unread*; in a statement that writes each has one object, changed in place.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Literal, NamedTuple, Protocol, TypeVar

from cluster_core.common.types import Digest, EntityId
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.graph.values import Value
from cluster_core.scan.plan import Direction, OrderBy, Where

__all__ = ["Cardinality", "GraphStatistics", "Index", "Links", "Of", "Search", "Store"]

T = TypeVar("T")

Of = Literal["nodes", "edges"]


class Search(NamedTuple):
    """All nodes with ``labels``, or relationships with that one type, that satisfy ``where`` as
    :mod:`cluster_core.scan.plan` means it. The narrower it is, the fewer writers are in the way
    of a statement that writes."""

    of: Of
    labels: tuple[str, ...] = ()
    where: Where | None = None


class Links(NamedTuple):
    """Relationships as columns of ids: the first ``counts[0]`` are those of ``nodes[0]``, and so
    on. A node may be in several pieces, and ``counts`` may end before ``nodes``."""

    nodes: Sequence[EntityId]
    counts: Sequence[int]
    outward: bool
    """The nodes are the sources; else the targets."""
    fars: Sequence[EntityId]
    edges: Sequence[EntityId]
    """Such an id tells one relationship from another only together with that of its source."""
    types: Sequence[str]
    """Empty unless they were asked for."""


class Index(NamedTuple):
    """A declared index; ``unique`` makes it a constraint on nodes."""

    label: str
    properties: tuple[str, ...]
    unique: bool = False
    name: str = ""
    state: str = "ready"
    """As in :class:`~cluster_core.common.status.IndexStatus`."""
    for_relationships: bool = False
    """It was declared for a relationship type. It serves nodes and relationships either way."""


class Cardinality(Protocol):
    """About what there is with one label, or of all: guessed from a sample, and some seconds old.
    Good for choosing a plan, never for an answer."""

    @property
    def count(self) -> float: ...

    def matching(self, where: Where) -> float:
        """How many satisfy ``where``."""
        ...

    def per_value(self, name: str) -> float:
        """How many have any one value of this property, on average."""
        ...


class GraphStatistics(NamedTuple):
    """What the optimizer knows. The key None stands for all nodes, or all relationships."""

    nodes: Mapping[str | None, Cardinality]
    edges: Mapping[str | None, Cardinality]
    indexes: Sequence[Index]
    """Those that are ready."""


class Store(Protocol):
    """See the module."""

    @property
    def scanned(self) -> int:
        """How many stored entries this statement has looked at so far."""
        ...

    async def graph_stats(self, labels: Iterable[str], types: Iterable[str]) -> GraphStatistics:
        """Of these, and of all. Mostly at hand; else some milliseconds for each."""
        ...

    # Finding. What is found is read.

    def scan(
        self, search: Search, *, first: int = 1_000, order: OrderBy | None = None
    ) -> AsyncGenerator[Sequence[Element], None]:
        """Page by page, none of them empty; the first has about ``first`` and later ones grow.
        Uses the index that fits, a unique one too. ``order`` is the store's, not Cypher's."""
        ...

    async def count(self, search: Search) -> int:
        """Without reading records, where an index can tell."""
        ...

    async def count_by_label(self, of: Of) -> dict[str, int]:
        """The labels, or the types, that something has."""
        ...

    async def seek(
        self, labels: tuple[str, ...], names: tuple[str, ...], wanted: Sequence[Sequence[Datum]]
    ) -> list[list[Node]]:
        """For each of ``wanted``, the nodes with ``labels`` whose properties ``names`` equal its
        values: by unique keys, else by one scan for many. A statement that writes remembers what
        the snapshot answered: ``MERGE`` asks for all its rows first, then for each in its turn.
        The lists may be shared, and are not to be changed."""
        ...

    async def by_digest(self, of: Of, digests: Sequence[Digest]) -> list[Element | None]:
        """Those that have these CIDs."""
        ...

    async def by_integer_id(self, of: Of, ids: Sequence[int]) -> list[list[Element]]:
        """For each integer id (:mod:`cluster_core.cypher.ids`), the elements that have it."""
        ...

    # Following relationships.

    def expand(
        self,
        nodes: Iterable[EntityId],
        direction: Direction,
        types: tuple[str, ...] | None,
        *,
        typed: bool = False,
        first: int = 8_192,
    ) -> AsyncGenerator[Links, None]:
        """The relationships of ``nodes``, which must differ, piece by piece in any order; no record
        is read and no object made. With "both" a loop comes once. ``typed``: tell their types."""
        ...

    async def between(
        self, pairs: Sequence[tuple[Node, Node]], types: tuple[str, ...] | None
    ) -> list[list[Relationship]]:
        """For each pair those from its first node to its second, unread. With types no hub is read
        through. Remembered as :meth:`seek` is."""
        ...

    def node(self, id: EntityId) -> Node:
        """The node that :class:`Links` names; it may be unread."""
        ...

    def relationship(self, id: EntityId, type: str, source: Node, target: Node) -> Relationship:
        """As :meth:`node`."""
        ...

    async def load(self, elements: Iterable[Element]) -> None:
        """Read those that are unread."""
        ...

    def digest_of(self, element: Element) -> Digest:
        """Its CID; raises Unread. That of a new one is the hash of what it has now, and stays
        whatever is changed afterwards."""
        ...

    # Changing. Values must be such as can be stored; None removes, or is nothing. All raise
    # EntityNotFound for what is deleted, Unread, and TooLarge for too many changes.

    def create_node(self, labels: Iterable[str], properties: Mapping[str, Value]) -> Node: ...

    def create_relationship(
        self, type: str, source: Node, target: Node, properties: Mapping[str, Value]
    ) -> Relationship:
        """Its ends may be unread."""
        ...

    def set_properties(
        self, element: Element, properties: Mapping[str, Value], *, replace: bool = False
    ) -> None:
        """``replace``: all others are removed."""
        ...

    def set_labels(
        self, node: Node, *, add: Iterable[str] = (), remove: Iterable[str] = ()
    ) -> None: ...

    async def delete(self, elements: Iterable[Element], *, detach: bool = False) -> None:
        """They may be unread, or deleted already. Without ``detach`` the statement fails at its end
        where a deleted node still has relationships."""
        ...

    # CALL { … } IN TRANSACTIONS.

    async def in_transaction(self, work: Callable[[Store], Awaitable[T]]) -> T:
        """Run ``work`` with a store of its own and commit that, again where it loses against
        others. This store goes on showing its snapshot, and must have no changes."""
        ...

    def renew(self) -> None:
        """Show the present from now on. Elements from before have to be adopted."""
        ...

    def adopt(self, value: Datum) -> Datum:
        """``value``, with this store's elements in the place of another's; they may be unread, and
        turn out to be deleted."""
        ...

    # Indexes and constraints; they take effect at once.

    async def indexes(self) -> list[Index]:
        """All that are declared."""
        ...

    async def create_index(self, index: Index) -> Index | None:
        """Returns None if it was created, else the existing index with the same target or name.
        Waits until a unique index is built, and creates none if nodes have duplicate values."""
        ...

    async def drop_index(self, index: Index) -> bool:
        """One of :meth:`indexes`; False where it is gone."""
        ...
