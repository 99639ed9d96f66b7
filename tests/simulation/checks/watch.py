"""Invariant monitor: checks the invariants during a run, and further ones at quiescence."""

from typing import Final

from cluster_core.common.hlc import COUNTER_BITS
from cluster_core.common.types import GroupId
from cluster_core.graph.indexes.definitions import IndexState
from cluster_core.replication.log_store import LogStore
from cluster_core.server.server import Server
from cluster_core.topology.placement.table import GroupTable
from cluster_core.txn.records import RecordState, decode_transaction
from tests.simulation.checks.invariants.cache_coherence import CacheCoherence
from tests.simulation.checks.invariants.clock_bounds import ClockBounds
from tests.simulation.checks.invariants.clock_monotonicity import ClockMonotonicity
from tests.simulation.checks.invariants.closed_timestamps import ClosedTimestampsHold
from tests.simulation.checks.invariants.cluster_versions import ClusterVersions
from tests.simulation.checks.invariants.column_coherence import ColumnCoherence
from tests.simulation.checks.invariants.configuration_chain import ConfigurationChain
from tests.simulation.checks.invariants.constraint_satisfaction import ConstraintSatisfaction
from tests.simulation.checks.invariants.database_life_cycle import DatabaseLifeCycle
from tests.simulation.checks.invariants.election_safety import ElectionSafety
from tests.simulation.checks.invariants.index_consistency import IndexConsistency
from tests.simulation.checks.invariants.journal_completeness import JournalCompleteness
from tests.simulation.checks.invariants.leader_append_only import LeaderAppendOnly
from tests.simulation.checks.invariants.leader_completeness import LeaderCompleteness
from tests.simulation.checks.invariants.log_matching import LogMatching
from tests.simulation.checks.invariants.marked_ingestion import MarkedIngestion
from tests.simulation.checks.invariants.member_lists import MemberLists
from tests.simulation.checks.invariants.no_lost_write import NoLostWrite
from tests.simulation.checks.invariants.own_tables import OwnTables
from tests.simulation.checks.invariants.placement_origin import PlacementOrigin
from tests.simulation.checks.invariants.read_set_stability import ReadSetStability
from tests.simulation.checks.invariants.redundant_quarantine import watch_quarantines
from tests.simulation.checks.invariants.remembered_requests import RememberedRequests
from tests.simulation.checks.invariants.replica_equality import ReplicaEquality
from tests.simulation.checks.invariants.run_retention import RunRetention
from tests.simulation.checks.invariants.segment_atomicity import SegmentAtomicity
from tests.simulation.checks.invariants.settled_placement import SettledPlacement
from tests.simulation.checks.invariants.span_coherence import SpanCoherence
from tests.simulation.checks.invariants.state_machine_safety import StateMachineSafety
from tests.simulation.checks.invariants.transaction_atomicity import TransactionAtomicity
from tests.simulation.checks.invariants.unique_ownership import UniqueOwnership
from tests.simulation.checks.invariants.view import Invariant, Life, ReplicaView, Views
from tests.simulation.checks.invariants.voters_remember import VotersRemember
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import World

__all__ = ["Watch"]

_INTERVAL_S: Final = 0.02
"""Virtual time between two checks of the logs. Election safety is checked after every turn."""
_GROWTH_BYTES: Final = 1_000
"""A change in log size that triggers an early check. Simulated servers retain 3,000 bytes, and
entries that are truncated before a check are never seen.
"""
_JUMP: Final = 10_000 << COUNTER_BITS
"""Only a faulty wall clock puts a timestamp this far ahead."""


class Watch:
    """Ends the run with an AssertionError as soon as an invariant is found violated."""

    def __init__(self, world: World, *, beside: bool = False):
        """With ``beside``, the watch of another cluster on the same loop keeps running."""
        self._world = world
        self._views = Views(world)
        watch_quarantines(world)
        self._elections = ElectionSafety()
        self.closed = ClosedTimestampsHold(world.partitions.groups[0])
        safety = StateMachineSafety()
        self.chain = ConfigurationChain()
        self.columns = ColumnCoherence(world)
        self.segments = SegmentAtomicity()
        self.read_sets = ReadSetStability(world)
        self._logs: list[Invariant] = [
            LogMatching(),
            LeaderAppendOnly(),
            safety,
            LeaderCompleteness(safety),
            ClockMonotonicity(),
            ClockBounds(world.loop.time),
            self.closed,
            self.chain,
            self.segments,
            self.read_sets,
            VotersRemember(self.chain),
            MemberLists(),
            PlacementOrigin(),
            ClusterVersions(world),
            OwnTables(),
            RunRetention(),
            MarkedIngestion(world),
            CacheCoherence(),
            SpanCoherence(),
            self.columns,
        ]
        self.life_cycle = DatabaseLifeCycle()
        self._others: dict[int, _OtherDatabase] = {}
        self._sorted: tuple[object, dict[int, list[ReplicaView]]] = (None, {})
        self._next = 0.0
        self._sizes: dict[Life, int] = {}
        """The size of each log at the last check."""
        self._bounded: list[ReplicaView] = []
        self._bounds: list[tuple[LogStore, int, int]] = []
        """For the replicas in ``_bounded``, the log sizes within which no check is due."""
        self._leaders_noted = 0
        self._before = world.loop.after_turn if beside else None
        world.loop.after_turn = self._after_turn

    def _after_turn(self) -> None:
        if self._before is not None:
            self._before()
        replicas = self._views()
        databases = self._by_database(replicas)
        self._elections.check(databases[0])
        for database, other in self._others.items():
            other.elections.check(databases[database])
        self._note_leaders()
        if self._world.loop.time() >= self._next or self._have_grown(replicas):
            self._next = self._world.loop.time() + _INTERVAL_S
            self._sizes = {view.life: view.replica.log.size for view in replicas}
            self._bounded, self._bounds = [], []
            for invariant in self._logs:
                invariant.check(databases[0])
            self.life_cycle.check(replicas)
            for database, other in self._others.items():
                other.check(databases[database], databases[0])

    def _by_database(self, replicas: list[ReplicaView]) -> dict[int, list[ReplicaView]]:
        if replicas is not self._sorted[0]:
            databases: dict[int, list[ReplicaView]] = {0: [], **{key: [] for key in self._others}}
            for view in replicas:
                key = self._key_of(view)
                if key not in databases:
                    self._others[key] = _OtherDatabase(view.database)
                databases.setdefault(key, []).append(view)
            self._sorted = replicas, databases
        return self._sorted[1]

    def _key_of(self, view: ReplicaView) -> int:
        """Return 0 for the meta group and the workloads' database, which get all checks."""
        if not view.group or view.database == self._world.database:
            return 0
        return view.database or -1

    def _have_grown(self, replicas: list[ReplicaView]) -> bool:
        if replicas is not self._bounded:
            sizes = ((view.replica.log, self._sizes.get(view.life, 0)) for view in replicas)
            self._bounds = [(log, n - _GROWTH_BYTES, n + _GROWTH_BYTES) for log, n in sizes]
            self._bounded = replicas
        for log, low, high in self._bounds:  # noqa: SIM110 (a generator is slower)
            if not low <= log.size <= high:
                return True
        return False

    def _note_leaders(self) -> None:
        leaders = self._elections.leaders
        if len(leaders) > self._leaders_noted:
            for (group, term), node in list(leaders.items())[self._leaders_noted :]:
                self._world.note(f"{node} leads group {group} in term {term}")
            self._leaders_noted = len(leaders)

    def is_level(self) -> bool:
        """Return True if all replicas have caught up.

        In each group, all have applied the same, entire log. No replica is being replaced by a
        snapshot, no intent is unresolved, and every claim has ended.
        """
        if any(
            node.founded is not None and node.founded.host.is_renewing for node in self._world.nodes
        ):
            return False
        groups: dict[GroupId, set[int]] = {}
        for view in self._views():
            groups.setdefault(view.group, set()).update((view.applied, view.last_written))
            if len(view.replica.intents) or view.replica.scope.claims.holders:
                return False
        return all(len(positions) == 1 for positions in groups.values())

    def is_finished(self) -> bool:
        """Return True if all replicas have caught up, and only ABORTED transaction records remain.

        Recovery leaves a record alone until it is old, which a clock jump may put off for a minute.
        """
        return self.is_level() and all(
            record.state is RecordState.ABORTED or view.founded.clock.ahead(record.begin) > _JUMP
            for view in self._views()
            for record in map(decode_transaction, view.replica.records.values())
        )

    def at_rest(self, history: History) -> None:
        """Check the invariants that need quiescence: no faults, requests or lagging replicas."""
        replicas = self._views()
        self.life_cycle.at_rest(replicas)
        SettledPlacement().check(replicas)
        JournalCompleteness().check(replicas)
        databases = self._by_database(replicas)
        for database in self._others:
            ReplicaEquality().check(databases[database])
        replicas = databases[0]
        self.read_sets.at_rest(replicas)
        answers = [result for _, result in history.acknowledged]
        for invariant in (
            ReplicaEquality(),
            CacheCoherence(),
            SpanCoherence(),
            TransactionAtomicity(),
            NoLostWrite(answers, self._world.partitions),
            IndexConsistency(),
            UniqueOwnership(),
            ConstraintSatisfaction(),
            RememberedRequests(),
        ):
            invariant.check(replicas)

    def moves_are_settled(self) -> bool:
        """Return True if every server sees all replica moves as finished and has done its part."""
        founded = [node.founded for node in self._world.nodes]
        return all(
            node is not None
            and all(_is_settled(node, group, table) for group, table in node.tables.items())
            for node in founded
        )

    def indexes_are_settled(self) -> bool:
        """Return True if every index that any server knows is READY."""
        databases = [node.database for node in self._world.nodes]
        known = [one for database in databases if database for one in database.indexes.known()]
        return all(one.state is IndexState.READY for one in known)


class _OtherDatabase:
    """The invariants of Raft for a database besides the default one, whose groups may be reused."""

    def __init__(self, database: int) -> None:
        self._database = database
        self.elections = ElectionSafety()
        safety, chain = StateMachineSafety(), ConfigurationChain()
        self._voters = VotersRemember(chain)
        self._logs: list[Invariant] = [
            LogMatching(),
            LeaderAppendOnly(),
            safety,
            LeaderCompleteness(safety),
            chain,
            SpanCoherence(),
        ]

    def check(self, replicas: list[ReplicaView], default: list[ReplicaView]) -> None:
        for invariant in self._logs:
            invariant.check(replicas)
        if replicas:
            metas = [view for view in default if not view.group and self._is_live_at(view.founded)]
            self._voters.check([*replicas, *metas])

    def _is_live_at(self, server: Server) -> bool:
        row = server.placements.databases.rows.get(self._database)
        return not self._database or (row is not None and row.info.is_live)


def _is_settled(node: Server, group: GroupId, table: GroupTable) -> bool:
    replica, wanted = node.host.replicas.get(group), table.replica_at(node.node_id)
    if replica is None:
        return table.settled and wanted is None
    members = replica.raft.configuration.members
    return table.settled and replica.id == wanted and set(members) == set(table.wanted)
