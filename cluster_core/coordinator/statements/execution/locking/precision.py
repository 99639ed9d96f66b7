"""The Cypher side of precision locks (``replication/locking/precision_locks.py``).

A coordinator builds the lock from a transaction's reads and statements. A leader turns the
statements into a filter of written entities. Whatever exceeds a bound here counts as a match.
"""

from collections.abc import Sequence
from contextlib import closing
from functools import cache, lru_cache, partial
from typing import Final

from cluster_core.common.types import EntityId
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.store import SnapshotStore
from cluster_core.coordinator.statements.reads.read_tracker import ReadTracker
from cluster_core.coordinator.statements.results import load_record
from cluster_core.coordinator.statements.writes.elements import is_new
from cluster_core.cypher.fragments import decode_parameters, encode_values
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.parser.clauses import Query
from cluster_core.cypher.parser.parser import parse
from cluster_core.cypher.planner.element_filters import (
    ElementFilters,
    WrittenNode,
    WrittenRelationship,
)
from cluster_core.cypher.runtime.context import ExecutionContext
from cluster_core.cypher.semantics.sizes import limiting_values
from cluster_core.cypher.statements import Statement
from cluster_core.cypher.values import Element, Node, Relationship
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.evaluation.read_set import PredicateRead, ReadSet
from cluster_core.graph.model.records import EDGE, VERTEX, decode_record
from cluster_core.replication.locking.claims import read_set_of
from cluster_core.replication.locking.precision_locks import (
    Candidate,
    EdgeCandidate,
    LockedStatement,
    NodeCandidate,
    PrecisionLock,
    ReadDetails,
)
from cluster_core.storage import keys

__all__ = ["PrecisionLockBuilder", "StatementFilter", "details_of"]

KEYS_MAX: Final = 2_000
"""More entities, or more adjacency lists, stand for all. The statements still narrow them."""
STATEMENTS_MAX: Final = 128
CHARACTERS_MAX: Final = 8_000
"""Of all distinct texts, which a leader parses without yielding."""
PARAMETER_BYTES_MAX: Final = 64 << 10
"""Of all statements together."""
WORK_MAX: Final = 20_000
"""The test of one write, in microseconds. A filter that has exceeded it is not run again."""
_CACHED_TEXTS_MAX: Final = 128
_ALL_LABELS: Final = NodeUsage(labels=None)


class PrecisionLockBuilder:
    """Builds the locks of one transaction. Each replaces the one before."""

    def __init__(self) -> None:
        self._encoded: list[LockedStatement] = []
        self._bytes_left = PARAMETER_BYTES_MAX

    def build(self, store: SnapshotStore, statements: Sequence[Statement]) -> PrecisionLock:
        """``statements`` are all that have run on ``store``."""
        if store.is_restricted:  # a leader would run their conditions on hidden values
            return PrecisionLock(_reads_of(store), None)
        return self.with_reads(_reads_of(store), statements)

    def with_reads(self, reads: ReadSet, statements: Sequence[Statement]) -> PrecisionLock:
        reading = [statement for statement in statements if statement.program.traits.reads_graph]
        texts = {statement.text for statement in reading}
        if len(reading) > STATEMENTS_MAX or sum(map(len, texts)) > CHARACTERS_MAX:
            return PrecisionLock(reads, None)
        self._encoded += map(self._encode, reading[len(self._encoded) :])
        return PrecisionLock(reads, list(dict.fromkeys(self._encoded)))

    def _encode(self, statement: Statement) -> LockedStatement:
        fitting = {}
        for name, value in statement.parameters.items():
            encoded = encode_values({name: value})
            if encoded is not None and len(encoded) <= self._bytes_left:
                fitting[name] = value
                self._bytes_left -= len(encoded)
        parameters = encode_values(fitting)
        assert parameters is not None
        text = statement.text.encode(errors="replace").decode()  # without lone surrogates
        return LockedStatement(text, parameters, statement.now_ms, statement.integer_ids)


def _reads_of(store: SnapshotStore) -> ReadSet:
    tracker = store.snapshot_reader.read_tracker
    assert tracker is not None
    return _bounded_reads(tracker, len(store.changes.touched), store.node_usage)


def details_of(store: SnapshotStore) -> ReadDetails | None:
    """Return the details of all statements that have run to their end on ``store``, if known."""
    procedures, touched = store.snapshot_reader.procedure_reads, store.changes.touched
    if len(touched) > KEYS_MAX or (tracker := procedures.tracker()) is None:
        return None
    nodes = [node for node in touched.values() if type(node) is Node and not is_new(node)]
    links = [link for link in touched.values() if type(link) is Relationship and is_new(link)]
    ends = (end for link in links for end in (link.source, link.target))
    deleted = [
        prefix(procedures.partitions.group_of(node.id), node.id)
        for node in nodes
        if node.deleted
        for prefix in (keys.out_prefix, keys.in_prefix)
    ]
    return ReadDetails(
        reads=_reads_of(store),
        procedure_reads=_bounded_reads(tracker, 0, None),
        procedure_lookups=list(procedures.elements),
        structure=ReadSet(0, [], deleted, list(procedures.counts.values()), _ALL_LABELS),
        changed=[node.id for node in nodes],
        linked=list(dict.fromkeys(end.id for end in ends if not is_new(end))),
    )


def _bounded_reads(tracker: ReadTracker, changes: int, usage: NodeUsage | None) -> ReadSet:
    searches = tracker.bounded(changes)
    reads = read_set_of(0, list(tracker.listed()), searches, usage)
    for kind, listed in ((VERTEX, reads.entries), (EDGE, reads.lists)):
        if len(listed) > KEYS_MAX:
            listed.clear()
            searches.append(PredicateRead(kind))
    return reads


class StatementFilter:
    """Tests whether the statements of a lock may match any of some entities."""

    def __init__(self, context: StatementContext, statements: list[LockedStatement]) -> None:
        self._context = context
        self._statements = statements
        self._has_failed = False

    def __call__(self, candidates: list[Candidate], are_procedures_tested: bool) -> bool:
        if self._has_failed:
            return True
        context = self._context
        store = SnapshotStore(context, context.snapshot_reader(track_reads=False), context.origin)
        try:
            with store.account, limiting_values(context.limits):
                return self._matches(candidates, store, are_procedures_tested)
        except KotobaError, ValueError:  # too much work, or a statement of another release
            self._has_failed = True
            return True

    def _matches(
        self, candidates: list[Candidate], store: SnapshotStore, are_procedures_tested: bool
    ) -> bool:
        context, work = self._context, 0
        elements = list(map(_written, candidates))
        for statement in self._statements:
            parameters = decode_parameters(statement.parameters)
            if (filters := _filters_of(statement.text, frozenset(parameters))) is None:
                continue
            functions = FunctionContext(
                statement.now_ms,
                context.random,
                store.digest_of,
                statement.integer_ids,
                context.database,
            )
            run = ExecutionContext(store, parameters, functions, context.governor, context.limits)
            run.work, run.unpaused_max = work, WORK_MAX
            with closing(run):
                for element, candidate in zip(elements, candidates, strict=True):
                    if isinstance(candidate, NodeCandidate) and not filters.can_tell_apart(
                        candidate.before, candidate.after
                    ):
                        continue
                    if not are_procedures_tested and filters.may_pass_to_procedure(element):
                        return True
                    if filters.may_match(element, run):
                        return True
            work = run.work
        return False


def _written(candidate: Candidate) -> WrittenNode | WrittenRelationship:
    if isinstance(candidate, EdgeCandidate):
        edge = candidate.edge
        source, target = map(_node_of, (edge.source, edge.target), candidate.end_records)
        relationship = Relationship(edge.id, edge.label, source, target)
        _load(relationship, candidate.record)
        return WrittenRelationship(
            relationship, candidate.is_update, candidate.half, candidate.read_by
        )
    before, after = (
        _node_of(candidate.id, record) if record else None
        for record in (candidate.before, candidate.after)
    )
    return WrittenNode(
        before,
        after,
        candidate.is_isolated,
        candidate.searches,
        cache(partial(_hops_of, candidate)),
        candidate.is_read,
    )


def _hops_of(candidate: NodeCandidate) -> list[tuple[str, bool, Node]] | None:
    if (hops := candidate.read_hops()) is None:
        return None
    return [(label, is_outgoing, _node_of(far, record)) for label, is_outgoing, far, record in hops]


def _node_of(entity: EntityId, record: bytes) -> Node:
    _load(node := Node(entity), record)
    return node


def _load(element: Element, record: bytes) -> None:
    """An element without a record stays unloaded, and passes every condition on its content."""
    if record:
        load_record(element, decode_record(element.id, 0, record))


@lru_cache(maxsize=_CACHED_TEXTS_MAX)
def _filters_of(text: str, parameters: frozenset[str]) -> ElementFilters | None:
    body = parse(text, CHARACTERS_MAX).body
    return ElementFilters(body, parameters) if isinstance(body, Query) else None
