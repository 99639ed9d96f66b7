"""Scatter-gather: splits reads by partition, sends them to replicas and combines the results.

Local partitions are read directly. Each other server gets one request, and all run in parallel. A
query keeps using the server that it first chose for a partition.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from itertools import filterfalse
from operator import attrgetter
from typing import Any, Final, cast

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import SMALL_BYTES, MemoryBudget, Reservation
from cluster_core.common.scheduling.time_slice import TimeSlice, in_chunks
from cluster_core.common.types import Digest, EntityId, Name, NodeId
from cluster_core.errors import InternalError
from cluster_core.graph.indexes.unique import UniqueKey, lock_of
from cluster_core.graph.model.entities import Edge, Entity, Vertex
from cluster_core.graph.model.records import EDGE, decode_record, decode_records
from cluster_core.graph.model.values import Value
from cluster_core.graph.model.work import record_slices
from cluster_core.scan.host import QueryHost, ReadAgain, ReadPoint
from cluster_core.scan.local import run_task
from cluster_core.scan.plan import Direction
from cluster_core.scan.task_context import PAUSE_AFTER
from cluster_core.scan.tasks import (
    Adjacency,
    Again,
    Budget,
    ExpandResult,
    ExpandTask,
    LoadResult,
    LoadTask,
    Located,
    LocateResult,
    LocateTask,
    OwnersTask,
    RangesTask,
    Result,
    Stored,
    Task,
    TaskRequest,
    decode_result,
    encode_request,
)

__all__ = [
    "CHUNK",
    "ENTRIES_MAX",
    "LOCATED_MAX",
    "Entries",
    "Expansion",
    "Hop",
    "ScatterGather",
    "as_edge",
    "as_vertex",
    "decode_rows",
    "flip",
    "together",
]

CHUNK: Final = 2_048
"""Entities per request. This keeps its columns below 100 kB and every step short."""
LOCATED_MAX: Final = 32
"""Entities searched for in all partitions at once. At 1 MiB each they fill a whole response."""
ENTRIES_MAX: Final = 8_192
"""Adjacency entries per response, about half a megabyte. A supernode is read in batches."""
PIECE_GROWTH: Final = 4
"""Factor by which the batch size grows when a batch was not enough."""
TASK_STEPS: Final = 20
"""Fixed cost of a task, measured in entries."""
_RECORD_COPIES: Final = 3
"""A record is in memory as stored, as decoded and as rendered."""
_VISITED_BYTES: Final = 200
_PATH_BYTES: Final = 300
"""The memory of a visited vertex, and of an edge or partial path of a weighted search."""

_ID: Final = attrgetter("id")
_TIMESTAMP: Final = attrgetter("timestamp")
_RECORD: Final = attrgetter("record")


class Hop(msgspec.Struct, frozen=True, kw_only=True):
    """The edges to follow in one expansion, and the data to return for them."""

    direction: Direction
    labels: tuple[str, ...] | None = None
    where: bytes = b""
    """A condition on the edge, from ``encode_where``."""
    weight: str | None = None
    labelled: bool = False


class Entries(msgspec.Struct, frozen=True):
    """One batch of a hop's result: entries of one adjacency table, in the order of ``vertices``."""

    vertices: Sequence[EntityId]
    outward: bool
    """True if the vertices are the edges' sources, False if they are the targets."""
    entries: Adjacency

    def new_fars(
        self, seen: set[EntityId], reached: Mapping[EntityId, bytes]
    ) -> dict[EntityId, bytes]:
        """Return the distinct neighbours that are in neither collection, in order.

        Most are new, so the Python loop runs only over the others.
        """
        fars = dict.fromkeys(self.entries.fars, b"")
        for far in (fars.keys() & seen) | (fars.keys() & reached.keys()):
            del fars[far]
        return fars


def flip(direction: Direction) -> Direction:
    """Return the direction that follows the same edges from their other ends."""
    return {"out": "in", "in": "out"}.get(direction, "both")  # type: ignore[return-value]


class ScatterGather:
    """Dispatches the read tasks of one query, and accounts for their cost."""

    counts_dead = False
    """True if deleted entries use up the budget of local tasks."""

    def __init__(
        self, host: QueryHost, point: ReadPoint, limits: LimitConfig, deadline: float
    ) -> None:
        self.host = host
        self.point = point
        self.limits = limits
        self.scanned = 0
        self.bound: str | None = None
        """The first budget that truncated a read: scanned, or visited if the caller sets it."""
        self.index: str | None = None
        """The index that was used, set by the caller."""
        self.memory: MemoryBudget | None = None
        """The budget for the records in flight, set by the caller."""
        self._reservation: Reservation | None = None
        self._deadline = deadline
        self._time_slice = TimeSlice(PAUSE_AFTER)
        self._serving: dict[int, NodeId] = {}

    @property
    def partitions(self) -> int:
        """The number of partitions read."""
        return len(self._serving)

    @property
    def cluster_nodes(self) -> int:
        return len(set(self._serving.values()))

    @property
    def exhausted(self) -> bool:
        return self.scanned >= self.limits.query_scanned_max

    async def spend(self, steps: int) -> None:
        """Account for work, and yield after a time slice. A small query never yields here."""
        await self._time_slice.spend(steps)

    def hold(self, *, record_bytes: int = 0, visited: int = 0, paths: int = 0) -> None:
        """Reserve memory for the largest state so far. Raises Overloaded or TooLarge."""
        size = _RECORD_COPIES * record_bytes + _VISITED_BYTES * visited + _PATH_BYTES * paths
        if size > SMALL_BYTES and self.memory is not None:
            held = self._reservation = self._reservation or self.memory.reserve("queries")
            if size > held.size_bytes:
                held.resize(size + SMALL_BYTES)

    def hold_records(self, size_bytes: int) -> None:
        self.hold(record_bytes=size_bytes)

    def release(self) -> None:
        if self._reservation is not None:
            self._reservation.release()

    def home(self, name: Name) -> int:
        """Return the partition of the vertex ``name``."""
        return self.host.partitions.of(name)

    def homes(self, names: Iterable[Name]) -> list[int]:
        return self.host.partitions.of_each(names)

    def by_node(self, partitions: Sequence[int]) -> dict[NodeId, list[int]]:
        """Group ``partitions`` by the server that serves them."""
        nodes: dict[NodeId, list[int]] = {}
        serving = self._choose(partitions)
        for partition in partitions:
            nodes.setdefault(serving[partition], []).append(partition)
        return nodes

    def _choose(self, partitions: Iterable[int]) -> dict[int, NodeId]:
        """Return the server of each partition read so far, now including ``partitions``."""
        serving = self._serving
        if new := dict.fromkeys(filterfalse(serving.__contains__, partitions)):
            serving |= self.host.serving_nodes(new, self.point)
        return serving

    def vertices_by_server(self, vertices: list[EntityId]) -> dict[NodeId, list[EntityId]]:
        """Group ``vertices`` by the server that serves them."""
        places = self.homes(vertices)
        if (server := self._only_server(places)) is not None:
            return {server: vertices}
        nodes: dict[NodeId, list[EntityId]] = {}
        for vertex, partition in zip(vertices, places, strict=True):
            nodes.setdefault(self.node_of(partition), []).append(vertex)
        return nodes

    def _only_server(self, partitions: Sequence[int]) -> NodeId | None:
        """Return the server that serves all ``partitions``, if one does."""
        servers = set(map(self._choose(partitions).__getitem__, partitions))
        return servers.pop() if len(servers) == 1 else None

    def every_partition(self) -> dict[NodeId, list[int]]:
        return self.by_node(list(self.host.partitions))

    def node_of(self, partition: int) -> NodeId:
        return self._serving.get(partition) or self._choose((partition,))[partition]

    async def ask[R](
        self,
        node: NodeId,
        task: Task,
        kind: type[R],
        bytes_left: int = 0,
        scanned_max: int = 0,
    ) -> R:
        """Run ``task`` on the server ``node``, which must serve all its partitions.

        ``scanned_max`` limits the pairs it examines, and defaults to the query's remaining budget.
        """
        scanned_left = max(1, self.limits.query_scanned_max - self.scanned)
        scanned = min(scanned_left, scanned_max or scanned_left)
        budget = Budget(scanned, bytes_left or self.limits.query_bytes_max)
        if node == self.host.node_id:
            result: Result | Again = await run_task(
                task, self.host, self.point, budget, self.hold_records, counts_dead=self.counts_dead
            )
        else:
            result = await self._ask_remote(node, task, budget)
        if isinstance(result, Again):
            raise ReadAgain(result.timestamp)
        if not isinstance(result, kind):
            raise InternalError(f"{node} returned the wrong result type for {type(task).__name__}")
        looked_at: int = cast("Any", result).scanned
        self.scanned += looked_at
        await self.spend(TASK_STEPS + looked_at)
        return result

    async def _ask_remote(self, node: NodeId, task: Task, budget: Budget) -> Result | Again:
        assert not isinstance(task, RangesTask)
        left = self._deadline - asyncio.get_running_loop().time()
        if left <= 0:
            raise TimeoutError
        request = TaskRequest(task, self.point, budget, max(1, int(left * 1000)))
        result: Result | Again = decode_result(
            await self.host.run_remote(node, encode_request(request))
        )
        return result

    async def ask_each[R](
        self, tasks: Mapping[NodeId, Task], kind: type[R], bytes_left: int = 0
    ) -> list[tuple[NodeId, R]]:
        """Run one task per server in parallel. Results are ordered by server name."""
        nodes = sorted(tasks)
        results = await together([self.ask(node, tasks[node], kind, bytes_left) for node in nodes])
        return list(zip(nodes, results, strict=True))

    # Entities

    async def records(
        self,
        names: Sequence[Name],
        *,
        kind: int | None = None,
        partitions: Sequence[int] | None = None,
        bytes_left: int = 0,
        exact: bool = False,
    ) -> list[Stored | None]:
        """Load the records of entities, or with ``exact`` of versions.

        A vertex's partition follows from its name. The result is shorter than ``names`` if
        ``bytes_left``, by default the query's whole byte budget, runs out.
        """
        places = self._places(names, partitions)
        left = limit = bytes_left or self.limits.query_bytes_max
        records: list[Stored | None] = []
        for at in range(0, len(names), CHUNK):
            some = list(names[at : at + CHUNK]), list(places[at : at + CHUNK])
            column, cut = await self._load_chunk(*some, LoadTask([], [], kind, exact=exact), left)
            for record in column:
                if left <= 0:
                    cut = True
                    break
                records.append(record)
                left -= 0 if record is None else len(record.record)
            self.hold(record_bytes=limit - left)
            if cut:
                return records
        return records

    async def marks(self, names: Sequence[Name], kind: int, where: bytes = b"") -> list[bool]:
        """Return for each vertex whether it exists and satisfies ``where``."""
        return await self._columns(
            names, self._places(names, None), LoadTask([], [], kind, where, "marks")
        )

    async def digests(
        self, edges: Sequence[EntityId], partitions: Sequence[int]
    ) -> list[Digest | None]:
        """Load the digests of edges, since adjacency entries hold only their ids."""
        return await self._columns(edges, partitions, LoadTask([], [], EDGE, want="digests"))

    def _places(self, names: Sequence[Name], partitions: Sequence[int] | None) -> Sequence[int]:
        return self.homes(names) if partitions is None else partitions

    async def _columns(
        self, names: Sequence[Name], places: Sequence[int], task: LoadTask
    ) -> list[Any]:
        whole: list[Any] = []
        for at in range(0, len(names), CHUNK):
            some = list(names[at : at + CHUNK]), list(places[at : at + CHUNK])
            column, _ = await self._load_chunk(*some, task, 0)
            whole += column
        return whole

    async def _load_chunk(
        self, names: list[Name], places: list[int], task: LoadTask, bytes_left: int
    ) -> tuple[list[Any], bool]:
        """Return one column for ``names``, and True if a server's budget truncated it."""
        if (server := self._only_server(places)) is not None:
            task = msgspec.structs.replace(task, names=names, partitions=places)
            found = getattr(await self.ask(server, task, LoadResult, bytes_left), task.want)
            return found, len(found) < len(names)
        indexes: dict[NodeId, list[int]] = {}
        for index, partition in enumerate(places):
            indexes.setdefault(self.node_of(partition), []).append(index)
        tasks: dict[NodeId, Task] = {
            node: msgspec.structs.replace(
                task,
                names=[names[index] for index in mine],
                partitions=[places[index] for index in mine],
            )
            for node, mine in indexes.items()
        }
        column: list[Any] = [None] * len(names)
        whole = len(names)
        for node, result in await self.ask_each(tasks, LoadResult, bytes_left):
            mine = indexes[node]
            part: list[Any] = getattr(result, task.want)
            for index, item in zip(mine, part, strict=False):
                column[index] = item
            if len(part) < len(mine):
                whole = min(whole, mine[len(part)])
        return column[:whole], whole < len(names)

    async def owners(
        self, wanted: Sequence[UniqueKey], records: dict[EntityId, Stored] | None = None
    ) -> list[Digest | None]:
        """Return the owner of each unique key.

        ``records`` receives those of the owning vertices that the same requests can deliver.
        """
        places, with_records = self.homes(map(lock_of, wanted)), records is not None
        if (server := self._only_server(places)) is not None:
            task = OwnersTask(places, list(wanted), with_records)
            results = [await self.ask(server, task, LoadResult)]
            found = results[0].digests
        else:
            mine: dict[NodeId, list[int]] = {}
            for index, partition in enumerate(places):
                mine.setdefault(self.node_of(partition), []).append(index)
            tasks: dict[NodeId, Task] = {
                node: OwnersTask(
                    [places[it] for it in ones], [wanted[it] for it in ones], with_records
                )
                for node, ones in mine.items()
            }
            results, found = [], [None] * len(wanted)
            for node, result in await self.ask_each(tasks, LoadResult):
                results.append(result)
                for index, owner in zip(mine[node], result.digests, strict=True):
                    found[index] = owner
        if records is not None:
            records |= {it.id: it for result in results for it in result.records if it is not None}
        return found

    async def locate(
        self, digests: Sequence[Digest], *, exact: bool = False
    ) -> tuple[dict[Digest, Located], bool]:
        """Find entities and versions by any of their CIDs, in all partitions.

        The flag is False if the matches filled the byte budget and the rest was not searched.
        """
        found: dict[Digest, Located] = {}
        size = 0
        for chunk in in_chunks(digests, LOCATED_MAX):
            if size >= self.limits.query_bytes_max:
                return found, False
            for located in await self._locate_chunk(chunk, exact):
                found[located.asked] = located
                size += len(located.version.record)
        return found, True

    async def _locate_chunk(self, digests: Sequence[Digest], exact: bool) -> list[Located]:
        found: list[Located] = []
        missing = list(digests)
        for thorough in (False,) if self.point.skip_intents else (False, True):
            if not missing:
                break
            tasks: dict[NodeId, Task] = {
                node: LocateTask(partitions, missing, exact, thorough)
                for node, partitions in self.every_partition().items()
            }
            for _, result in await self.ask_each(tasks, LocateResult):
                found += result.found
            known = {located.asked for located in found}
            missing = [digest for digest in missing if digest not in known]
        return found

    # Edges

    async def expand(
        self, vertices: Iterable[EntityId], hop: Hop, consume: Callable[[Entries], None]
    ) -> None:
        """Pass the edges of ``vertices`` to ``consume`` in unordered batches, within the budget."""
        expansion = Expansion(self, vertices, hop, consume, ENTRIES_MAX)
        while await expansion.read():
            pass

    async def prefetch_edges(
        self, vertices: list[EntityId], hop: Hop, limit: int
    ) -> list[tuple[list[EntityId], ExpandResult]]:
        """Prefetch one batch from each server, examining and returning at most ``limit`` edges.

        Truncation does not mark the query as truncated, because these reads are speculative.
        """
        nodes = self.vertices_by_server(vertices)
        results = await together(
            [self.expand_some(node, ones, hop, limit, b"", limit) for node, ones in nodes.items()]
        )
        return list(zip(nodes.values(), results, strict=True))

    async def expand_some(
        self,
        node: NodeId,
        vertices: list[EntityId],
        hop: Hop,
        limit: int,
        after: bytes,
        scanned_max: int = 0,
    ) -> ExpandResult:
        """Read up to ``limit`` edges of ``vertices`` from the server ``node``."""
        task = ExpandTask(
            self.homes(vertices),
            vertices,
            hop.direction != "out",
            hop.direction != "in",
            None if hop.labels is None else list(hop.labels),
            limit,
            after,
            hop.where,
            hop.weight,
            hop.labelled,
        )
        result = await self.ask(node, task, ExpandResult, scanned_max=scanned_max)
        if result.ins.edges and (hop.where or hop.weight is not None):
            result.ins = await self._read_in_records(result.ins, hop)
        return result

    async def _read_in_records(self, ins: Adjacency, hop: Hop) -> Adjacency:
        """Apply filter and weight to incoming edges, whose records are with their sources."""
        places = self.homes(ins.fars)
        marks = await self._columns(ins.edges, places, LoadTask([], [], EDGE, hop.where, "marks"))
        weights: list[Value] = []
        if hop.weight is not None:
            task = LoadTask([], [], EDGE, hop.where, "weights", hop.weight)
            weights = await self._columns(ins.edges, places, task)
        return _only_marked(ins, marks, weights)


class Expansion:
    """Reads the edges of a set of vertices in rounds, one batch per server and round.

    The caller can stop when it has enough, without reading all the edges of a supernode.
    """

    def __init__(
        self,
        gather: ScatterGather,
        vertices: Iterable[EntityId],
        hop: Hop,
        consume: Callable[[Entries], None],
        piece: int,
    ) -> None:
        """``piece`` is the size of each server's first batch; later ones are larger."""
        self._gather = gather
        self._hop = hop
        self._consume = consume
        self._piece = min(piece, ENTRIES_MAX)
        self._chunks = in_chunks(vertices, CHUNK)
        self._left = self._next_chunk()
        """For each server, its unread vertices of the current chunk and the resume position."""

    def _next_chunk(self) -> dict[NodeId, tuple[list[EntityId], bytes]]:
        served = self._gather.vertices_by_server(next(self._chunks, []))
        return {node: (vertices, b"") for node, vertices in served.items()}

    async def read(self) -> bool:
        """Read one round. Return False when nothing is left or a query budget is spent."""
        left = sorted(self._left.items())
        results = await together(
            [
                self._gather.expand_some(node, vertices, self._hop, self._piece, after)
                for node, (vertices, after) in left
            ]
        )
        for (node, (vertices, _)), result in zip(left, results, strict=True):
            self._take(node, vertices, result)
        self._piece = min(PIECE_GROWTH * self._piece, ENTRIES_MAX)
        self._left = self._left or self._next_chunk()
        return bool(self._left) and self._gather.bound is None

    def _take(self, node: NodeId, vertices: list[EntityId], result: ExpandResult) -> None:
        if result.ins.edges:
            self._consume(Entries(vertices, False, result.ins))
        if result.outs.edges:
            self._consume(Entries(vertices, True, result.outs))
        if result.next is None:
            del self._left[node]
            return
        self._left[node] = (vertices[result.next :], result.after)
        if result.bound is not None or self._gather.exhausted:
            self._gather.bound = "scanned"


def _only_marked(entries: Adjacency, marks: list[bool], weights: list[Value]) -> Adjacency:
    kept = Adjacency([], [], [], [])
    at = 0
    for count in entries.counts:
        places = [place for place in range(at, at + count) if marks[place]]
        kept.counts.append(len(places))
        kept.fars += [entries.fars[place] for place in places]
        kept.edges += [entries.edges[place] for place in places]
        if weights:
            kept.weights += [weights[place] for place in places]
        at += count
    return kept


async def decode_rows(
    versions: Iterable[Stored], decoded: Sequence[dict[str, Value]] = ()
) -> list[Entity]:
    """Decode records, yielding to the event loop after each full time slice.

    ``decoded`` has the properties of the leading versions, if they are known.
    """
    entities, time_slice = list[Entity](), TimeSlice(PAUSE_AFTER)
    for chunk in in_chunks(versions, PAUSE_AFTER):
        records = list(map(_RECORD, chunk))
        known = decoded[len(entities) : len(entities) + len(chunk)]
        for run, work in record_slices(records):
            entities += _decode_run(chunk[run], records[run], known[run])
            await time_slice.spend(work)
    return entities


def _decode_run(
    versions: list[Stored], records: list[bytes], decoded: Sequence[dict[str, Value]]
) -> list[Entity]:
    ids, timestamps = map(_ID, versions), map(_TIMESTAMP, versions)
    if len(decoded) == len(versions):
        return list(map(decode_record, ids, timestamps, records, decoded))
    return decode_records(ids, timestamps, records)


def as_vertex(stored: Stored) -> Vertex:
    entity = decode_record(stored.id, stored.timestamp, stored.record)
    assert isinstance(entity, Vertex)
    return entity


def as_edge(stored: Stored) -> Edge:
    entity = decode_record(stored.id, stored.timestamp, stored.record)
    assert isinstance(entity, Edge)
    return entity


async def together[R](calls: Sequence[Coroutine[Any, Any, R]]) -> list[R]:
    """Run ``calls`` concurrently. On failure, cancel the rest and raise the most relevant error."""
    if len(calls) <= 1:
        return [await call for call in calls]
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        if unfinished := [task for task in tasks if task.cancel()]:
            await asyncio.wait(unfinished)
        errors = [error for task in tasks if not task.cancelled() and (error := task.exception())]
    if errors:
        raise _most_relevant(errors)
    return [task.result() for task in tasks]


def _most_relevant(errors: Sequence[BaseException]) -> BaseException:
    """Prefer the ReadAgain with the latest timestamp, which covers the others; else the first."""
    again = [error for error in errors if isinstance(error, ReadAgain)]
    return max(again, key=lambda error: error.timestamp) if again else errors[0]
