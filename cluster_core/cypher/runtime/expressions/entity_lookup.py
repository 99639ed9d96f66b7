"""Entity lookup: finds unloaded elements in the column cache, so that no record is read for them.

The cache has the properties of a relationship, but not its CID and timestamps. It therefore cannot
load one, only serve the expressions that read its properties.
"""

import numpy as np

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.traversal import edge_numbers
from cluster_core.columns.reads.view import GraphView
from cluster_core.cypher.runtime.vectors import Entities, Nodes, Objects, Relationships, Vector
from cluster_core.cypher.values import Node, Relationship

__all__ = ["entities_of"]


async def entities_of(view: GraphView, vector: Vector) -> Entities | None:
    """Convert unloaded nodes, or unloaded relationships, if the view has all of them."""
    items = vector.items if type(vector) is Objects else []
    kinds = set(map(type, items))
    if kinds not in ({Node}, {Relationship}) or any(it.properties is not None for it in items):
        return None
    await view.spend(len(items) // 2)
    found: Entities
    if Node in kinds:
        found = Nodes(view.generation.numbers_of(it.id for it in items), view)
    else:
        found = Relationships(await _edge_numbers(view, items), view)
    return found if view.exist(found.table, found.codes).all() else None


async def _edge_numbers(view: GraphView, relationships: list[Relationship]) -> Array:
    sources = view.generation.numbers_of(it.source.id for it in relationships)
    targets = view.generation.numbers_of(it.target.id for it in relationships)
    ids = np.frombuffer(b"".join(it.id for it in relationships), ">u8")
    types = tuple(sorted({it.type for it in relationships}))
    return await edge_numbers(view, types, ids, sources, targets)
