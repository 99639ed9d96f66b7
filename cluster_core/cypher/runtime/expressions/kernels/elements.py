"""Kernels on nodes, relationships, paths and maps."""

from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from itertools import islice
from typing import Final

import numpy as np

from cluster_core.columns.primitives.arrays import Array, gather
from cluster_core.columns.primitives.dense_ids import DenseIds
from cluster_core.columns.reads.key_lists import key_lists
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.runtime.expressions.kernels.limits import reserve
from cluster_core.cypher.runtime.expressions.kernels.lists import lists_of
from cluster_core.cypher.runtime.expressions.kernels.operands import (
    Table,
)
from cluster_core.cypher.runtime.vectors import (
    Entities,
    Maps,
    Nodes,
    Numbers,
    Objects,
    Paths,
    Relationships,
    Scalar,
    Strings,
    Vector,
    scattered,
    typed_values,
)
from cluster_core.cypher.semantics.ids import integer_id_of_words
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import record_entity

__all__ = ["TABLE"]

_CID_BYTES: Final = 200
"""The string, and its entries in a dictionary."""
_BYTES_PER_WORK: Final = 1_000


async def _labels(run: ExecutionContext, vector: Vector) -> Vector | None:
    if type(vector) is not Nodes:
        return None
    kinds = gather(vector.table.kind, vector.rows())
    return await _names(run, kinds, vector.table.kinds.names)


async def _keys(run: ExecutionContext, vector: Vector) -> Vector | None:
    if type(vector) is Maps:
        codes = np.ones(len(vector), np.int64) if vector.mask is None else 1 - vector.mask
        return await _names(run, codes, [(), tuple(vector.entries)])
    if not isinstance(vector, Entities) or (stored := vector.in_snapshot()) is None:
        return None
    return await _names(run, *await key_lists(stored.view, stored.table, stored.rows()))


async def _names(
    run: ExecutionContext, codes: Array, names: Sequence[tuple[str, ...]]
) -> Vector | None:
    """Return the list of names that each code stands for, and null for 0."""
    ids, firsts = DenseIds().assign(codes)
    distinct = codes.take(firsts)
    lists = await lists_of(run, Objects([[*names[it]] if it else None for it in distinct.tolist()]))
    return None if lists is None else lists.take(ids)


def _type(vector: Vector) -> Vector | None:
    if type(vector) is not Relationships:
        return None
    kinds = vector.table.kinds
    return Strings(vector.table.kind.take(vector.codes).astype(np.int64), *kinds.dictionary())


def _end(sources: bool, vector: Vector) -> Vector | None:
    return vector.ends(sources=sources) if type(vector) is Relationships else None


async def _cid(run: ExecutionContext, vector: Vector) -> Vector | None:
    """Read the digests from the heads of the records, which need not be decoded for that."""
    if type(vector) is not Nodes or (stored := vector.in_snapshot(keys=())) is None:
        return None
    view, table = stored.view, stored.table
    numbers, places = np.unique(vector.codes, return_inverse=True)
    if not view.exist(table, present := numbers[numbers != 0]).all():
        return None
    run.take(passing=_CID_BYTES * len(numbers))
    view.scanned += len(present)
    ids, cids = iter(table.ids(present)), list[str | None]([None] * (len(numbers) - len(present)))
    async with aclosing(table.stripped_payloads(view.rows(table, present))) as runs:
        async for _, records in runs:
            cids += map(cid_text, map(record_entity, islice(ids, len(records)), records))
            await run.spend(2 * len(records) + sum(map(len, records)) // _BYTES_PER_WORK)
    return Strings.of(cids).take(places)


async def _id(run: ExecutionContext, vector: Vector) -> Vector | None:
    if not run.function_context.integer_ids:
        return await _cid(run, vector)
    if not isinstance(vector, Entities) or (vector.codes >= vector.table.shared.capacity).any():
        return None  # a new element has only a temporary id
    homes = vector.ends(sources=True) if type(vector) is Relationships else vector
    ids = integer_id_of_words(vector.table.id.take(vector.codes), homes.table.id.take(homes.codes))
    return Numbers(ids.astype(np.int64), vector.nulls())


async def _id_of(kind: type, run: ExecutionContext, vector: Vector) -> Vector | None:
    return await _id(run, vector) if type(vector) is kind else None


def _has_label(nodes: Vector, label: Vector) -> Vector | None:
    if type(nodes) is not Nodes or type(label) is not Scalar or type(label.value) is not str:
        return None
    has_it = np.array([False, *(label.value in names for names in nodes.table.kinds.names[1:])])
    return Numbers(has_it.take(gather(nodes.table.kind, nodes.rows())))


def _entry(maps: Vector, key: Vector) -> Vector | None:
    if type(key) is not Scalar or type(name := key.value) is not str:
        return None
    if type(maps) is Objects and {dict}.issuperset(map(type, maps.items)):
        return typed_values([it.get(name) for it in maps.items])
    if type(maps) is not Maps:
        return None
    if (entry := maps.entries.get(name)) is None:
        return Scalar(None, len(maps))
    if maps.mask is None:
        return entry
    return scattered(entry.take((~maps.mask).nonzero()[0]), ~maps.mask)


async def _nodes(run: ExecutionContext, paths: Vector) -> Vector | None:
    if type(paths) is not Paths:
        return None
    count = len(paths) + int(paths.relationships.sizes.sum())
    return paths.nodes() if await reserve(run, len(paths), count) else None


def _relationships(paths: Vector) -> Vector | None:
    return paths.relationships if type(paths) is Paths else None


def _length(paths: Vector) -> Vector | None:
    return Numbers(paths.relationships.sizes, paths.nulls()) if type(paths) is Paths else None


TABLE: Final[Table] = {
    ".": _entry,
    "[]": _entry,
    "labels": _labels,
    "keys": _keys,
    "nodes": _nodes,
    "relationships": _relationships,
    "length": _length,
    "id": _id,
    "elementid": _cid,
    "type": _type,
    "startnode": partial(_end, True),
    "endnode": partial(_end, False),
    "apoc.label.exists": _has_label,
    "apoc.node.id": partial(_id_of, Nodes),
    "apoc.node.labels": _labels,
    "apoc.rel.id": partial(_id_of, Relationships),
    "apoc.rel.type": _type,
    "apoc.rel.startnode": partial(_end, True),
    "apoc.rel.endnode": partial(_end, False),
}
