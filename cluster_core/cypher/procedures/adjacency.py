"""Adjacency reads for procedures, as a stream of single relationships."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import chain, islice, repeat
from typing import Final, NamedTuple

from cluster_core.common.types import EntityId
from cluster_core.cypher.procedures.signatures import Invocation
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Relationship
from cluster_core.scan.plan import Direction

__all__ = ["ELEMENT_BYTES", "Adjacent", "adjacent"]

ELEMENT_BYTES: Final = 250
"""The memory of an unloaded element, or of an id, that a procedure holds in a collection."""
_PAGE: Final = 1_000


class Adjacent(NamedTuple):
    """A relationship as seen from its end ``near``."""

    near: EntityId
    far: EntityId
    edge: EntityId
    type: str
    outward: bool

    @property
    def key(self) -> bytes:
        """Identifies the relationship. Its id is unique only together with that of its source."""
        return self.edge + (self.near if self.outward else self.far)

    def relationship(self, store: Store) -> Relationship:
        source, target = (self.near, self.far) if self.outward else (self.far, self.near)
        return store.relationship(self.edge, self.type, store.node(source), store.node(target))


async def adjacent(
    call: Invocation,
    nodes: Iterable[EntityId],
    direction: Direction,
    types: tuple[str, ...] | None = None,
) -> AsyncGenerator[list[Adjacent]]:
    """Yield the relationships of distinct ``nodes`` in short, unordered pages."""
    async with aclosing(call.store.expand(nodes, direction, types, typed=True)) as pieces:
        async for links in pieces:
            nears = chain.from_iterable(map(repeat, links.nodes, links.counts))
            entries = map(
                Adjacent, nears, links.fars, links.edges, links.types, repeat(links.outward)
            )
            while page := list(islice(entries, _PAGE)):
                await call.spend(2 * len(page))
                yield page
