"""Fragment operators: the scatter on the coordinator, and the scan and the answer of a piece.

An answer is bounded. A piece that exceeds the bound is split, by partition and then by id, and its
parts are asked for only when their rows are needed. The coordinator runs a piece itself, gathering
the properties, if no server can or if it remains too large.
"""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from itertools import compress, zip_longest
from typing import Final

import numpy as np
from msgspec.structs import replace

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.view import GraphView
from cluster_core.cypher.fragments import (
    Answered,
    Failure,
    FragmentAnswer,
    FragmentRequest,
    Piece,
    decode_batch,
    encode_values,
)
from cluster_core.cypher.runtime.batches import Batch, ColumnBatch, RowBatch
from cluster_core.cypher.runtime.cached.scans import CachedScan, Lookup
from cluster_core.cypher.runtime.context import BATCH, ExecutionContext, PieceUsage, ResourceUsage
from cluster_core.cypher.runtime.expressions.entity_lookup import entities_of
from cluster_core.cypher.runtime.pipeline import Batches, BatchStage, Pipeline, flow_batches
from cluster_core.cypher.runtime.vectors import Vector, typed_values
from cluster_core.cypher.semantics.sizes import ITEM_BYTES
from cluster_core.cypher.store import Search
from cluster_core.cypher.values import Datum, Element, Node
from cluster_core.scan.plan import Comparison

__all__ = ["AnchorScan", "Scatter", "answer_of"]

ANSWER_BYTES_MAX: Final = 2 << 20
"""The limit on the rows of one answer."""
PARAMETER_BYTES_MAX: Final = 1 << 20
"""A statement with larger parameters, which every request would repeat, is not scattered."""
_ANSWER_MEMORY_SHARE: Final = 64
"""An answer takes at most the memory limit divided by this, since each server sends one."""
_SPLIT_FACTOR: Final = 8
_BUCKETS_MAX: Final = _SPLIT_FACTOR**3
"""A piece that is too large even then probably has a single anchor with many rows."""
_BYTES_PER_WORK: Final = 64


@dataclass
class AnchorScan(CachedScan):
    """The first scan of a fragment. It finds only the anchors of the piece that is running."""

    def __post_init__(self) -> None:
        super().__post_init__()
        assert self.run.piece is not None
        self.piece = self.run.piece
        self.partitions = self.piece.partitions

    def _in_partitions(self, numbers: Array) -> Array:
        return self.run.graph.within(self.table, numbers, self.piece.partitions)

    def _in_bucket(self, numbers: Array) -> Array:
        ids = self.table.id.take(numbers)
        mask: Array = (ids >> 32) % self.piece.buckets == self.piece.bucket
        return mask

    def listed(self, found: Iterator[tuple[Array, Array]]) -> Iterator[Array]:
        return (numbers[self._in_partitions(numbers)] for _, numbers in found)

    def product(self, rows: ColumnBatch, numbers: Array) -> Iterator[ColumnBatch]:
        if self.piece.buckets > 1:
            numbers = numbers[self._in_bucket(numbers)]
        return super().product(rows, numbers) if len(numbers) else iter(())

    async def _from_store(
        self, search: Search, comparisons: list[Comparison], lookup: Lookup | None
    ) -> list[Element] | None:
        if search.of != "nodes":
            return None
        if not (nodes := await super()._from_store(search, comparisons, lookup)):
            return nodes
        numbers = self.run.graph.generation.numbers_of(node.id for node in nodes)
        is_inside = self._in_partitions(numbers) & self._in_bucket(numbers)
        return list(compress(nodes, is_inside.tolist()))

    async def _has_lost_index(self, search: Search, lookup: Lookup | None) -> bool:
        return False  # the piece is then scanned

    async def _is_exact(self, search: Search, lookup: Lookup | None) -> bool:
        """A scan that replaces a lost index needs the filter."""
        if lookup is None or not await self.index(lookup[0]):
            return False
        return await super()._is_exact(search, lookup)


async def answer_of(
    pipeline: Pipeline, run: ExecutionContext, width: int, outputs: Sequence[int], bytes_max: int
) -> FragmentAnswer:
    """Run ``run.piece`` of a fragment, and encode its rows."""
    encoded, rows = list[bytes](), 0
    async with aclosing(flow_batches(pipeline, run, RowBatch([[None] * width]))) as batches:
        async for batch in batches:
            for part in batch.slices(BATCH):
                columns = [part.column(slot).values() for slot in outputs]
                if (data := encode_values([len(part), columns])) is None:
                    return FragmentAnswer("declined")
                if (bytes_max := bytes_max - len(data)) < 0:
                    return FragmentAnswer("too large")
                encoded.append(data)
                rows += len(part)
                run.take(kept=len(data))
                await run.spend(len(part) + len(data) // _BYTES_PER_WORK)
    return FragmentAnswer("rows", encoded, rows, has_unstable_page=run.has_unstable_page)


@dataclass
class Scatter(BatchStage):
    """Yields the rows of all pieces of a fragment, each piece exactly once."""

    by_row = False

    text: str
    parameter_names: Sequence[str]
    anchor: int
    outputs: Sequence[int]
    pipeline: Pipeline
    """The fragment, for the pieces that run here."""

    async def accept(self, batch: Batch) -> Batches:
        servers = self.run.store.fragment_servers()
        pending = [Piece(servers.partitions)]
        request = self._request(pending[0])
        while pending:
            piece = pending.pop()
            if request is None:
                here = [piece]
            else:
                answers = await servers.scatter(replace(request, piece=piece))
                later, here = _unfinished(answers)
                pending += later
                async with aclosing(self._received(answers)) as outputs:
                    async for output in outputs:
                        yield output
            for piece in here:
                self.run.piece = piece
                async with aclosing(flow_batches(self.pipeline, self.run, batch.copy())) as own:
                    async for output in own:
                        yield output

    def _request(self, piece: Piece) -> FragmentRequest | None:
        """Return None if the statement cannot be sent."""
        run, functions = self.run, self.run.function_context
        parameters = encode_values({name: run.parameters[name] for name in self.parameter_names})
        if parameters is None or len(parameters) > PARAMETER_BYTES_MAX:
            return None
        if encode_values(self.text) is None:
            return None
        bytes_max = run.limits.cypher_memory_bytes_max // _ANSWER_MEMORY_SHARE
        return FragmentRequest(
            self.text,
            parameters,
            self.anchor,
            piece,
            functions.now_ms,
            functions.integer_ids,
            run.store_cost,
            min(bytes_max, ANSWER_BYTES_MAX),
            run.profile is not None,
        )

    async def _received(self, answers: list[Answered]) -> Batches:
        run = self.run
        sizes = [sum(map(len, it.answer.batches)) for it in answers]
        self.keep(sum(sizes))
        for (server, piece, answer), size in zip(answers, sizes, strict=True):
            if isinstance(answer.outcome, Failure):
                raise answer.outcome.error()
            run.graph.scanned += answer.scanned
            run.has_unstable_page |= answer.has_unstable_page
            if run.profile is not None:
                usage = PieceUsage(server, len(piece.partitions), size, replace(answer, batches=[]))
                run.profile.setdefault(self.pipeline[0], ResourceUsage()).pieces.append(usage)
        for data in (data for it in answers for data in it.answer.batches):
            count, columns = decode_batch(data)
            self.keep(decoded_bytes := len(data) + ITEM_BYTES * count * len(columns))
            await run.spend(count + len(data) // _BYTES_PER_WORK)
            vectors = [await _vector_of(run.graph, values) for values in columns]
            yield ColumnBatch(count, len(self.seed), dict(zip(self.outputs, vectors, strict=True)))
            self.keep(-decoded_bytes)
        self.release()


async def _vector_of(view: GraphView, values: list[Datum]) -> Vector:
    """Turn nodes into numbers, which take little memory to group or sort."""
    if type(next((it for it in values if it is not None), None)) is Node:
        places = [at for at, value in enumerate(values) if value is not None]
        if nodes := await entities_of(view, typed_values([values[at] for at in places])):
            numbers = np.zeros(len(values), np.int64)
            numbers[places] = nodes.codes
            return nodes.with_codes(numbers)
    return typed_values(values)


def _unfinished(answers: list[Answered]) -> tuple[list[Piece], list[Piece]]:
    """Return the parts of the pieces that have no rows yet: those to ask for, and to run here.

    A new piece has one partition of each of those servers, so they all work on it.
    """
    here = [it.piece for it in answers if it.answer.outcome == "declined"]
    large = [it.piece for it in answers if it.answer.outcome == "too large"]
    if not large:
        return [], here
    several = (it.partitions for it in large if len(it.partitions) > 1)
    later = [
        replace(large[0], partitions=tuple(it for it in some if it is not None))
        for some in zip_longest(*several)
    ]
    if single := tuple(it.partitions[0] for it in large if len(it.partitions) == 1):
        buckets, bucket = large[0].buckets, large[0].bucket
        if buckets >= _BUCKETS_MAX:
            here.append(Piece(single, buckets, bucket))
        else:
            finer = buckets * _SPLIT_FACTOR
            later += (Piece(single, finer, it) for it in range(bucket, finer, buckets))
    return later, here
