"""Sharded search: scatter a query to one replica of each partition, and merge the best hits.

A BM25 score depends on statistics of the whole index. A full-text search therefore first adds up
the counts of all partitions, and sends the totals with the query (distributed IDF). Both rounds
read the same snapshot, so different replicas may answer them. The transaction's own writes stay
here: holders only hide the stored rows that those replace.

If a holder is down, builds, lags or lacks a partition, the other replicas are asked, until the
statement times out. The error is ``too_large`` only if the index fits on none of them, and
``unavailable`` if one is down or building. A holder charges a search to its own memory budget. It
pins no rows between requests, so a late page of a stream may need an index of the old snapshot.

A search among candidates sends each holder those of its partitions. If they are too many, or a
holder may be of the previous release, it sends none, and its caller drops the other hits.

Prefixes and patterns have a constant score, and need no statistics. Equal scores are ordered by id,
but which of them make a limit depends on the holders.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

import numpy as np

from cluster_core.columns.primitives.arrays import EMPTY
from cluster_core.columns.shard import Traffic
from cluster_core.common.resources.memory import Reservation
from cluster_core.common.scheduling.deadlines import left_ms
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import ID_BYTES, NodeId, Partition, group_of, name_of
from cluster_core.common.versioning.versions import V0_10_SEARCH_CANDIDATES
from cluster_core.coordinator.derived.search.indexes import SearchIndexes
from cluster_core.coordinator.derived.search.local_index import LocalIndex
from cluster_core.coordinator.derived.search.local_searcher import EXTRA_US, LocalSearcher
from cluster_core.coordinator.derived.search.messages import SEARCH, SearchAnswer, SearchRequest
from cluster_core.coordinator.derived.sharding import CATCH_UP_S
from cluster_core.cypher.store import IndexQuery
from cluster_core.errors import InvalidRequest, OutcomeUnknown, TooLarge, Unavailable
from cluster_core.scan.host import ReadPoint
from cluster_core.search.structure import NO_COUNTS, Counts, Hits, Structure, sum_of

__all__ = ["ShardedSearcher", "serve"]

BUILD_PATIENCE_S: Final = 0.05
"""A holder waits this long for its build. Then it refuses, so that another replica is asked."""
ANSWER_HITS_MAX: Final = 1_000_000
"""The most hits from one server. They take up to 25 MB, and must fit the queue of its link."""
CANDIDATES_MAX: Final = 1_000_000
"""The most candidates that are sent. They take up to 16 MB."""
_CANDIDATES_PER_TURN: Final = 2_000
_CANDIDATE_BYTES: Final = 100
_SENT_COPIES: Final = 3
_HITS_MAX: Final = 1 << 31
_HIT_BYTES: Final = 200
"""A hit in an answer, and its entry in the table of identities."""
_NO_HITS: Final = Hits(EMPTY, np.zeros(0))
_NO_ROWS: Final = np.zeros(0, np.bool_)


class ShardedSearcher:
    """Has the interface of :class:`LocalSearcher`. Rows are numbered as they are first found."""

    def __init__(
        self,
        searches: SearchIndexes,
        index: LocalIndex,
        blank: Structure[Any, Any],
        point: ReadPoint,
        query: IndexQuery,
        deadline: Callable[[], float],
        keep: Callable[[int], None],
        traffic: Traffic,
    ) -> None:
        self.structure: Final = blank
        self._searches = searches
        self._router = searches.router
        self._index = index
        self._point = point
        self._query = query
        self._deadline = deadline
        """Returns the statement's deadline, which moves while its result is streamed."""
        self._keep = keep
        self._traffic = traffic
        self._hidden: Collection[bytes] = ()
        self._among: defaultdict[Partition, bytearray] | None = None
        self._totals: Counts | None = None
        self._suspects: set[NodeId] = set()
        self._rows: dict[bytes, int] = {}
        self._identities: list[bytes] = []

    def begin(self, hidden: Collection[bytes]) -> int:
        self._hidden = sorted(hidden)
        return _HITS_MAX

    async def choose(self, identities: Collection[bytes]) -> None:
        """Ask the holders for hits among these entities only, if that is possible."""
        is_understood = self._router.cluster_version() >= V0_10_SEARCH_CANDIDATES
        if not is_understood or len(identities) > CANDIDATES_MAX:
            return
        width = _width_of(self._index)
        self._keep(_SENT_COPIES * width * len(identities))
        partition_of, self._among = self._router.partitions.of, defaultdict(bytearray)
        async for some in in_slices(identities, _CANDIDATES_PER_TURN):
            for identity in some:
                if len(identity) == width:  # that of an uncommitted element is longer
                    self._among[partition_of(identity[-ID_BYTES:])] += identity

    def identity(self, row: int) -> bytes:
        return self._identities[row]

    async def best(self, query: Any, limit: int, extra: Sequence[Any]) -> Hits:
        workers, extra_us = self._searches.workers, EXTRA_US * len(extra)
        if (totals := self._totals) is None:
            count = partial(self.structure.counts, query, _NO_ROWS, extra)
            if (totals := await workers.search(count, extra_us)).primary:
                answers = await self._scatter(0, NO_COUNTS)
                parts = [Counts(it.counts, it.secondary, it.expansions) for it in answers]
                totals = sum_of([totals, *parts])
            self._totals = totals
        answers, own = await self._scatter(limit, totals), _NO_HITS
        if extra:
            search = partial(self.structure.search, query, limit, _NO_ROWS, extra, totals=totals)
            own = await workers.search(search, extra_us)
        merge = partial(self._merged, answers, own, limit)
        return await workers.foreground(merge, sum(len(answer.scores) for answer in answers))

    def _merged(self, answers: list[SearchAnswer], own: Hits, limit: int) -> Hits:
        """Select the best hits. Equal scores are ordered by id, wherever they were found."""
        width = _width_of(self._index)
        identities = b"".join(answer.identities for answer in answers)
        ids = np.frombuffer(identities, ">u8")[:: width // ID_BYTES]
        ties = np.concatenate([np.arange(len(own.rows), dtype=np.uint64), ids])
        scores = np.concatenate([own.scores, *(answer.scores for answer in answers)])
        order = np.lexsort((ties, -scores))[:limit]
        rows = [
            self._row_of(identities[at * width : (at + 1) * width]) if at >= 0 else own.rows[at]
            for at in (order - len(own.rows)).tolist()
        ]
        return Hits(np.array(rows, np.int64), scores.take(order))

    def _row_of(self, identity: bytes) -> int:
        if (row := self._rows.setdefault(identity, len(self._rows))) == len(self._identities):
            self._identities.append(identity)
        return row

    async def _scatter(self, limit: int, totals: Counts) -> list[SearchAnswer]:
        """Return answers that cover each partition once. Waits for builds until the deadline."""
        partitions, deadline = self._router.partitions, self._deadline()
        answers, missing = list[SearchAnswer](), set(partitions)
        too_large = defaultdict[Partition, set[NodeId]](set)

        async def ask(server: NodeId, assigned: list[Partition]) -> None:
            # Once the index is dropped, no holder will ever have it.
            if self._index.is_closed or not (wanted := sorted(missing.intersection(assigned))):
                return
            try:
                request = self._request(wanted, limit, totals, deadline)
                answer = await self._router.rpc.call(server, SEARCH, request, deadline)
            except TooLarge as error:
                raise self._refusal(error, server, wanted, too_large) from None
            if not missing.issuperset(answer.partitions):
                raise Unavailable(f"another replica has answered before {server}")
            self._keep(_HIT_BYTES * len(answer.scores))
            self._traffic.count(server, len(answer.scores), answer.size_bytes)
            answers.append(answer)
            missing.difference_update(answer.partitions)
            if not missing.isdisjoint(wanted):
                raise Unavailable(f"{server} has not yet indexed a replica that has moved to it")

        try:
            await self._searches.sharding.scatter(
                partitions, ask, deadline=deadline, suspects=self._suspects
            )
        except Unavailable as error:
            if not (servers := {server for it in missing for server in too_large[it]}):
                raise
            detail = f"{error.detail}; the index does not fit on {_names(servers)}"
            raise Unavailable(detail) from None
        if missing:
            raise self._index.closed()
        return answers

    def _refusal(
        self,
        error: TooLarge,
        server: NodeId,
        wanted: list[Partition],
        too_large: defaultdict[Partition, set[NodeId]],
    ) -> TooLarge | Unavailable:
        """Note a holder's refusal. It is final only if no replica of some partition can help."""
        detail, is_shortage = f"on {name_of(server)}, {error.detail}", "name" in error.extra
        for partition in wanted:
            servers, group = too_large[partition], group_of(partition)
            # The limit on hits has no name. A replica that is down would exceed it too.
            if not is_shortage and server in servers:
                return error
            servers.add(server)
            if is_shortage and servers.issuperset(self._router.nodes_of(group)):
                title = self._router.partitions.title_of(group)
                detail = f"no replica of {title} has room ({_names(servers)}): {detail}"
                return TooLarge(detail, **error.extra)
        return Unavailable(detail)

    def _request(
        self, wanted: list[Partition], limit: int, totals: Counts, deadline: float
    ) -> SearchRequest:
        partition_of, chosen, among = self._router.partitions.of, set(wanted), self._among
        query = self._query.query
        if isinstance(query, str):  # no message can have a lone surrogate
            query = query.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
        return SearchRequest(
            self._index.definition.id,
            self._point,
            wanted,
            query,
            self._query.analyzer,
            [identity for identity in self._hidden if partition_of(identity[-ID_BYTES:]) in chosen],
            limit,
            totals.primary,
            left_ms(deadline) + 1,  # a holder that gave up first would have other replicas asked
            list(self._query.where),
            totals.secondary,
            totals.expansions,
            None if among is None or not limit else b"".join(among[it] for it in wanted),
        )


def _width_of(index: LocalIndex) -> int:
    return ID_BYTES * (1 + index.definition.for_relationships)


def _names(servers: Collection[NodeId]) -> str:
    return ", ".join(sorted(map(name_of, servers)))


async def serve(
    searches: SearchIndexes, memory: Reservation, request: SearchRequest
) -> SearchAnswer:
    """Answer for the requested partitions that this server's index has. Raises a KotobaError."""
    point = request.point
    if point.skip_intents or point.applied.keys() != set(searches.router.partitions):
        raise InvalidRequest("a search needs a snapshot of all partitions")

    def keep(more_bytes: int) -> None:
        memory.resize(memory.size_bytes + more_bytes)

    try:
        async with asyncio.timeout(request.timeout_ms / 1000):
            async with asyncio.timeout(CATCH_UP_S + searches.router.host.slack_s):
                content = await searches.by_id(request.index).at(point, BUILD_PATIENCE_S)
            chosen = [it for it in request.partitions if it in content.cursor.states]
            with content.rows.pinned(point.timestamp):
                searcher = LocalSearcher(content, point.timestamp, searches.workers, keep)
                if request.among is not None:
                    keep(_CANDIDATE_BYTES * len(request.among) // ID_BYTES)
                return await _answer(searches, searcher, chosen, request)
    except TimeoutError:
        raise OutcomeUnknown("a replica has not finished a search in time") from None
    finally:
        memory.release()


async def _split(joined: bytes, width: int) -> set[bytes]:
    identities = set[bytes]()
    async for starts in in_slices(range(0, len(joined), width), _CANDIDATES_PER_TURN):
        identities.update([joined[at : at + width] for at in starts])
    return identities


async def _answer(
    searches: SearchIndexes,
    searcher: LocalSearcher,
    chosen: list[Partition],
    request: SearchRequest,
) -> SearchAnswer:
    if not (chosen and (most := searcher.begin(request.hidden))):
        return SearchAnswer(chosen)
    searcher.restrict(chosen, searches.router.partitions)
    query = searcher.structure.parse(request.query, request.analyzer, request.where)
    if not request.limit:
        primary, secondary, expansions = await searcher.counts(query)
        return SearchAnswer(chosen, primary, secondary=secondary, expansions=expansions)
    if request.among is not None:
        await searcher.choose(await _split(request.among, _width_of(searches.by_id(request.index))))
    totals = Counts(request.totals, request.secondary, request.expansions)
    rows, scores = await searcher.best(query, min(request.limit, most), (), totals)
    if len(rows) > ANSWER_HITS_MAX:
        detail = f"a sharded search takes at most {ANSWER_HITS_MAX:,} hits from one server"
        raise TooLarge(detail, limit=ANSWER_HITS_MAX)
    join = partial(b"".join, map(searcher.identity, rows.tolist()))
    identities = await searches.workers.foreground(join, len(rows))
    return SearchAnswer(chosen, [], identities, scores.tolist())
