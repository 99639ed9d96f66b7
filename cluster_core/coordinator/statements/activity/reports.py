"""Cluster-wide statement statistics: collects the servers' tables, merges them, and ranks advice.

As in ``SHOW TRANSACTIONS``, an admin sees and resets the statements of all clients, and any other
client only its own.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.common.hlc import first_of_ms, rfc3339
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.statement_statistics import (
    IndexAdvice,
    StatementStatistics,
    StatementSummary,
)
from cluster_core.common.reports.statement_usage import IndexCandidate, MergeKey
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import NodeId, name_of
from cluster_core.common.wire import UNREADABLE
from cluster_core.coordinator.statements.activity.cluster import ClusterActivity
from cluster_core.coordinator.statements.activity.statistics import Entry, Miss, upper_bound_s
from cluster_core.graph.indexes.definitions import (
    IndexState,
    has_node_keys,
    has_rule,
    is_constraint,
    properties_of,
)
from cluster_core.replication.messaging.methods import EMPTY, Method
from cluster_core.replication.messaging.rpc import PeerRpc

__all__ = ["StatementReports"]

_SUMMARIES_PER_TURN: Final = 100
_ADVICE_S_MAX: Final = 1.5
_MERGE_CALLS_MIN: Final = 100
"""A statement that has succeeded so often is worth a constraint for its ``MERGE``."""


class _Selection(msgspec.Struct, array_like=True, frozen=True):
    database: str | None
    """None asks for the entries with advice, of all databases and without plans."""
    key_id: str | None


class _Table(msgspec.Struct, array_like=True, frozen=True):
    entries: list[Entry]
    total_s: dict[str, float]
    """The time of all selected statements, by database."""


_READ: Final = Method("statements.read", _Selection, _Table)
_RESET: Final = Method("statements.reset", _Selection, EMPTY)


class StatementReports:
    """Asks all servers for their statement statistics, and answers for this one."""

    def __init__(self, activity: ClusterActivity, rpc: PeerRpc) -> None:
        self._activity = activity
        self._local = activity.local.statements
        rpc.serve(_READ, self._serve_read)
        rpc.serve(_RESET, self._serve_reset)

    async def report(
        self, client: ClientInfo, database: str, indexes: IndexTable, limit: int | None = None
    ) -> StatementStatistics:
        """Report on ``database``, whose ``indexes`` decide which advice still holds."""
        selection = _selection(client, database)
        tables, unreachable = await self._activity.ask_peers(_READ, selection)
        tables.append(self._read(selection))
        groups: defaultdict[str, list[Entry]] = defaultdict(list)
        for table in tables:
            for entry in table.entries:
                groups[entry.fingerprint].append(entry)
        ranked = sorted(groups.values(), key=lambda group: -sum(entry.total_s for entry in group))
        summaries: list[StatementSummary] = []
        async for some in in_slices(ranked[:limit], _SUMMARIES_PER_TURN):
            summaries += (_summary(group, indexes) for group in some)
        return StatementStatistics(
            statements=summaries,
            statement_count=len(ranked),
            total_ms=_ms(sum(table.total_s.get(database, 0) for table in tables)),
            advice=_advice([entry for group in ranked for entry in group], indexes)
            + _constraint_advice(ranked, indexes),
            unreachable=list(map(name_of, unreachable)),
        )

    async def advice(
        self, indexes_of: Callable[[str], IndexTable | None]
    ) -> dict[str, tuple[list[IndexAdvice], float]]:
        """Return each database's advice, and the milliseconds of all its statements, without
        the scans for which an index has been declared since.
        """
        selection = _Selection(None, None)
        tables, _ = await self._activity.ask_peers(_READ, selection, _ADVICE_S_MAX)
        tables.append(self._read(selection))
        entries: defaultdict[str, list[Entry]] = defaultdict(list)
        for table in tables:
            for entry in table.entries:
                entries[entry.database].append(entry)
        found = {}
        for name, own in sorted(entries.items()):
            if (indexes := indexes_of(name)) is not None:
                advice = _advice(own, indexes)
                scans_s = sum(miss.saved_s for entry in own for miss in entry.misses)
                other_s = sum(table.total_s.get(name, 0) for table in tables) - scans_s
                found[name] = advice, _ms(other_s) + sum(each.saved_ms for each in advice)
        return found

    async def reset(self, client: ClientInfo, database: str) -> list[str]:
        """Forget the statements that ``client`` may see. Return the servers that did not answer."""
        selection = _selection(client, database)
        self._local.reset(database, selection.key_id)
        _, unreachable = await self._activity.ask_peers(_RESET, selection)
        return list(map(name_of, unreachable))

    async def _serve_read(self, peer: NodeId, selection: _Selection) -> _Table:
        return self._read(selection)

    async def _serve_reset(self, peer: NodeId, selection: _Selection) -> None:
        self._local.reset(selection.database, selection.key_id)

    def _read(self, selection: _Selection) -> _Table:
        entries = list(self._local.entries(selection.database, selection.key_id))
        total_s: defaultdict[str, float] = defaultdict(float)
        for entry in entries:
            total_s[entry.database] += entry.total_s
        if selection.database is None:
            entries = [replace(entry, plan=b"") for entry in entries if entry.misses]
        return _Table(entries, total_s)


def _selection(client: ClientInfo, database: str) -> _Selection:
    return _Selection(database, None if client.is_admin else client.owner)


def _ms(seconds: float) -> float:
    return round(1000.0 * seconds, 3)


def _summary(group: Sequence[Entry], indexes: IndexTable) -> StatementSummary:
    """Merge the entries of one fingerprint."""
    calls, total_s = sum(entry.calls for entry in group), sum(entry.total_s for entry in group)
    planned = max(group, key=lambda entry: (bool(entry.plan), entry.last_run_ms))
    missing = _advice(group, indexes) + _constraint_advice([group], indexes)
    return StatementSummary(
        statement=group[0].fingerprint,
        calls=calls,
        total_ms=_ms(total_s),
        mean_ms=_ms(total_s / max(calls, 1)),
        p99_ms=_ms(_p99_s(group)),
        wait_ms=_ms(sum(entry.wait_s for entry in group)),
        rows_read=sum(entry.rows_read for entry in group),
        rows_returned=sum(entry.rows_returned for entry in group),
        retries=sum(entry.retries for entry in group),
        errors=sum(entry.errors for entry in group),
        last_run_at=rfc3339(first_of_ms(max(entry.last_run_ms for entry in group))),
        advice=[advice.command for advice in missing],
        plan=_decoded(planned.plan),
    )


def _decoded(plan: bytes) -> dict[str, Any] | None:
    try:
        return msgspec.msgpack.decode(plan, type=dict[str, Any]) if plan else None
    except UNREADABLE:
        return None


def _p99_s(group: Sequence[Entry]) -> float:
    histogram: Counter[int] = Counter()
    for entry in group:
        histogram.update(entry.histogram)
    buckets, rank = sorted(histogram), 0.99 * histogram.total()
    reached = zip(buckets, accumulate(map(histogram.__getitem__, buckets)), strict=True)
    bucket = next((bucket for bucket, calls in reached if calls >= rank), 0)
    return min(upper_bound_s(bucket), max(entry.longest_s for entry in group))


def _advice(entries: Iterable[Entry], indexes: IndexTable) -> list[IndexAdvice]:
    """Rank the indexes that ``entries`` lack, and that nobody has declared since."""
    by_command: defaultdict[str, list[tuple[str, Miss]]] = defaultdict(list)
    for entry in entries:
        for miss in entry.misses:
            if not _is_declared(miss.candidate, indexes):
                by_command[miss.candidate.command].append((entry.fingerprint, miss))
    advice = [
        IndexAdvice(
            command=command,
            index=_name_of(misses[0][1].candidate),
            saved_rows=sum(miss.saved_rows for _, miss in misses),
            saved_ms=_ms(sum(miss.saved_s for _, miss in misses)),
            statements=len({fingerprint for fingerprint, _ in misses}),
        )
        for command, misses in by_command.items()
    ]
    return sorted(advice, key=lambda each: (-each.saved_rows, each.command))


def _constraint_advice(groups: Iterable[Sequence[Entry]], indexes: IndexTable) -> list[IndexAdvice]:
    """Rank the uniqueness constraints for frequent statements, given as their entries.

    A miss in a plain index is read and validated in every partition, a unique key only in one.
    """
    calls_by_key: defaultdict[MergeKey, list[int]] = defaultdict(list)
    for group in groups:
        if (calls := sum(entry.calls - entry.errors for entry in group)) >= _MERGE_CALLS_MIN:
            for key in {key for entry in group for key in entry.merge_keys}:
                calls_by_key[key].append(calls)
    advice = [
        IndexAdvice(
            command=key.command,
            index=_name_of(key),
            saved_rows=0,
            saved_ms=0.0,
            statements=len(counts),
            merge_calls=sum(counts),
        )
        for key, counts in calls_by_key.items()
        if _has_only_plain_index(key, indexes)
    ]
    return sorted(advice, key=lambda each: (-each.merge_calls, each.command))


def _has_only_plain_index(key: MergeKey, indexes: IndexTable) -> bool:
    declared = [
        index for index in indexes.cache().on([key.label]) if index.state < IndexState.DROPPING
    ]
    if any(has_node_keys(index) and set(index.unique) <= set(key.properties) for index in declared):
        return False
    return any(not is_constraint(index) and index.property in key.properties for index in declared)


def _name_of(candidate: IndexCandidate | MergeKey) -> str:
    first, *others = names = candidate.properties
    return f"{candidate.label}.({', '.join(names)})" if others else f"{candidate.label}.{first}"


def _is_declared(candidate: IndexCandidate, indexes: IndexTable) -> bool:
    """Return True if an index serves the candidate's scans, or will once it is built."""
    wanted = candidate.properties
    for index in indexes.cache().on([candidate.label]):
        names = properties_of(index)
        if index.state >= IndexState.DROPPING:
            continue
        if index.unique:
            is_keyed = not (index.for_relationships or candidate.for_relationships)
            if is_keyed and set(names) <= set(candidate.equal):
                return True  # a constraint serves only equalities, and only on nodes
        elif not has_rule(index) and set(names[: len(wanted)]) == set(wanted):
            return True
    return False
