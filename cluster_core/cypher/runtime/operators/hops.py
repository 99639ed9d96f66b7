"""Hop specifications and adjacency reads, shared by all expand operators."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from dataclasses import dataclass
from itertools import islice, repeat
from typing import Final, TypeAlias

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.view import GraphView
from cluster_core.common.types import EntityId
from cluster_core.cypher.errors import type_error
from cluster_core.cypher.parser.expressions import PathMode
from cluster_core.cypher.runtime.context import READ_WORK, ExecutionContext, Row, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.vectors import Nodes, Scalar, Vector
from cluster_core.cypher.values import Datum, Node, Relationship, kind_of
from cluster_core.scan.plan import Direction

Hop: TypeAlias = tuple[EntityId, EntityId, str, bool]
"""An adjacency entry: neighbor id, relationship id, type (if requested), and True if outgoing.

No element is created for it until a row needs one.
"""

OPPOSITE: Final[dict[Direction, Direction]] = {"out": "in", "in": "out", "both": "both"}
HOPS_AT_A_TIME: Final = 50_000
_PIECE: Final = 8_192
ID_BYTES_IN_SET: Final = 100


@dataclass(frozen=True, slots=True)
class HopSpec:
    """A link of a pattern, oriented from its bound (*near*) end to its *far* end."""

    near: int
    far: int
    direction: Direction
    types: tuple[str, ...] | None
    slot: int | None
    """The slot for the relationships, or None if they are not needed."""
    others: tuple[int, ...] = ()
    """Slots with relationships, or lists of them, that must not be traversed again."""
    closes: bool = False
    """The far end is also bound."""
    backwards: bool = False
    """The pattern is traversed from right to left."""
    least: int = 1
    most: int | None = 1
    each: tuple[tuple[int, Evaluator], ...] = ()
    mode: PathMode = "trail"

    def walked(self, row: Row) -> set[bytes]:
        """Return the keys of the relationships in ``others``."""
        keys: set[bytes] = set()
        for slot in self.others:
            other = row[slot]
            if type(other) is list:
                keys.update(map(key_of, other))
            else:
                keys.add(other.id + other.source.id)
        return keys

    def walked_at_near(self, row: Row) -> list[Relationship]:
        """Return the relationships in ``others`` that would otherwise match the first hop."""
        near, found = row[self.near].id, []
        for slot in self.others:
            for it in row[slot] if type(row[slot]) is list else (row[slot],):
                leaves = self.direction != "in" and it.source.id == near
                if (leaves or (self.direction != "out" and it.target.id == near)) and (
                    self.types is None or it.type in self.types
                ):
                    found.append(it)
        return found

    def size_of(self, rows: Rows) -> int:
        """Count the rows of a variable-length link, or their relationships if those are more."""
        slot = self.slot
        return max(len(rows), 0 if slot is None else sum(len(row[slot]) for row in rows))

    def rows_with_ends(self, rows: Rows) -> Rows:
        rows = with_nodes(rows, self.near)
        return with_nodes(rows, self.far) if self.closes else rows


def key_of(relationship: Relationship) -> bytes:
    return relationship.id + relationship.source.id


def with_nodes(rows: Rows, slot: int) -> Rows:
    """Return the rows with a node in ``slot``. Null is dropped; other values are errors."""
    return [row for row in rows if type(row[slot]) is Node or refuse_unless_null(row[slot])]


def node_numbers(view: GraphView, vector: Vector) -> Array:
    """Return the number of each node, and 0 for null. Raises a type error for other values."""
    if type(vector) is Nodes:
        return vector.codes
    if type(vector) is Scalar and len(vector) > 1:
        return node_numbers(view, Scalar(vector.value, 1)).repeat(len(vector))
    values = vector.values()
    is_node = [type(it) is Node or refuse_unless_null(it) for it in values]
    numbers = np.zeros(len(values), np.int64)
    numbers[is_node] = view.generation.numbers_of(it.id for it in values if it is not None)
    return numbers


def refuse_unless_null(value: Datum) -> bool:
    if value is not None:
        raise type_error(f"a pattern needs a node here, not {kind_of(value)}")
    return False


def relationship_of(run: ExecutionContext, near: Node, far: Node, hop: Hop) -> Relationship:
    _, edge, type_, outward = hop
    if outward:
        return run.store.relationship(edge, type_, near, far)
    return run.store.relationship(edge, type_, far, near)


async def hops_of(
    run: ExecutionContext,
    nodes: Iterable[EntityId],
    direction: Direction,
    types: tuple[str, ...] | None,
    *,
    typed: bool,
    at_a_time: int = HOPS_AT_A_TIME,
    first: int = _PIECE,
) -> AsyncGenerator[dict[EntityId, list[Hop]]]:
    """Yield the hops by node, in several parts only if there are more than ``at_a_time``."""
    only = types[0] if types is not None and len(types) == 1 else None
    found: dict[EntityId, list[Hop]] = {}
    count = 0
    await run.spend(READ_WORK)
    pieces = run.store.expand(
        nodes, direction, types, typed=typed and only is None, first=min(first, _PIECE)
    )
    async with aclosing(pieces):
        async for links in pieces:
            hops = zip(
                links.fars, links.edges, links.types or repeat(only or ""), repeat(links.outward)
            )
            for node, degree in zip(links.nodes, links.counts, strict=False):
                if degree:
                    found.setdefault(node, []).extend(islice(hops, degree))
            count += len(links.fars)
            await run.spend(len(links.counts) + len(links.fars) // 4)
            if count >= at_a_time:
                yield found
                found, count = {}, 0
    if found:
        yield found
