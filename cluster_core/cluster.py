"""KotobaCluster: one node of the database, for people who embed it in their own asyncio program.

    from cluster_core import CreateNode, KotobaCluster

    cluster = KotobaCluster("node-1", data_dir=Path("data"), transport=transport)
    await cluster.start("127.0.0.1:8080")
    await cluster.ready()
    result = await cluster.execute_operation(CreateNode(labels=("Person",), properties={...}))
    await cluster.stop()

Without a transport it is a database of one node, in this process only.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from cluster_core.catalog.api_keys import ApiKey, Role
from cluster_core.common.config import ClusterConfig
from cluster_core.common.deadlines import in_ms
from cluster_core.common.metrics import ServerMetrics
from cluster_core.common.ports import Clock, Engine, OtherCluster, Random, Target, Transport, Volume
from cluster_core.common.status import (
    BackupJobStatus,
    ClusterStatus,
    FollowStatus,
    HealthStatus,
    IndexStatus,
    ListedMember,
    MembersStatus,
    Obstacle,
    PartitionStatus,
    PinStatus,
    ReadyStatus,
    RebalancingStatus,
    RestoreStatus,
)
from cluster_core.common.types import (
    NODE_ID_PATTERN,
    VIRTUAL_NODES_MAX,
    ZONE_PATTERN,
    ZONE_RULE,
    Consistency,
    Digest,
    NodeId,
    NodeName,
    Timestamp,
    group_of,
    partition_of,
)
from cluster_core.coordinator.changefeed.bus import Subscription
from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.point_reads import ReadCallback
from cluster_core.coordinator.statements.delete_all import Cleared
from cluster_core.errors import (
    InvalidRequest,
    KotobaError,
    OutcomeUnknown,
    RetryError,
    Unavailable,
)
from cluster_core.graph.keyed_operations import FindingOperation, MergeEdge, MergeNode
from cluster_core.graph.operations import (
    BatchOperation,
    Operation,
    OperationResult,
    TransactionResult,
)
from cluster_core.jobs.backup.backups import ArchivePage
from cluster_core.jobs.backup.jobs import BackupRequest
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.access_path import Explanation
from cluster_core.scan.plan import FindEdges, FindNodes, Query
from cluster_core.scan.results import QueryResult
from cluster_core.server.diagnostics import Issue, Surroundings, issues_in
from cluster_core.server.health import (
    ServerView,
    cautions_of,
    distribution_of,
    health_of,
    members_status,
    partition_status,
    readiness_of,
    status_of,
)
from cluster_core.server.lifecycle import Lifecycle
from cluster_core.server.metrics import measures_of
from cluster_core.server.server import Server
from cluster_core.topology.membership.members import Member
from cluster_core.topology.placement.distribution import DistributionStats
from cluster_core.topology.placement.zones import is_within

if TYPE_CHECKING:
    from cluster_core.cypher.statements import Access, CypherResult, CypherTransaction
    from cluster_core.cypher.values import Datum

__all__ = ["KotobaCluster"]

log = logging.getLogger("kotoba.cluster")


class KotobaCluster:
    """See the module.

    ``data_dir`` holds the node's RocksDB; without it (and without ``open_engine``) everything is in
    memory and gone with the process. ``peers`` are the addresses of the others with whom it
    founds a cluster, or of any members of the one that it is to join.
    ``advertise`` is where others reach this node, when that is not the address it listens at;
    ``peer_address`` is where its peers do, when they have a way of their own, and
    ``bolt_address`` where drivers of Bolt do, when your program serves them.
    ``surroundings`` is asked by :meth:`issues` for what only your program knows of this node.
    The remaining arguments replace the ports of :mod:`cluster_core.common.ports`; ``open_engine`` is
    called at the start, and again after a write that found no space, once there is room
    (then all Raft state is rebuilt from the disk). After any other failure of the disk the node
    stays without replicas until the process starts again: it passes on what clients ask.
    ``volume`` replaces ``data_dir``; only with one of the two is a damaged store repaired.
    """

    def __init__(
        self,
        node_id: NodeName,
        config: ClusterConfig | None = None,
        *,
        data_dir: Path | None = None,
        peers: Sequence[str] = (),
        advertise: str | None = None,
        peer_address: str | None = None,
        bolt_address: str | None = None,
        transport: Transport | None = None,
        clock: Clock | None = None,
        open_engine: Callable[[], Engine] | None = None,
        volume: Volume | None = None,
        random: Random | None = None,
        open_target: Callable[[str], Target] | None = None,
        other_cluster: OtherCluster | None = None,
        surroundings: Callable[[], Surroundings] = Surroundings,
    ) -> None:
        if not re.match(NODE_ID_PATTERN, node_id):
            raise InvalidRequest(f"{node_id!r} is no name for a node")
        self.node_id = node_id
        self.config = config or ClusterConfig()
        _check_zone(self.config.zone)
        self.lifecycle = Lifecycle(
            node_id,
            self.config,
            data_dir=data_dir,
            peers=peers,
            advertise=advertise,
            peer_address=peer_address,
            bolt_address=bolt_address,
            transport=transport,
            clock=clock,
            open_engine=open_engine,
            volume=volume,
            random=random,
            open_target=open_target,
            other_cluster=other_cluster,
            surroundings=surroundings,
        )

    # Life.

    async def start(self, address: str) -> None:
        """Open the store, listen at ``address`` (``host:port``) and begin to form or to recover.

        Returns when this node listens; :meth:`ready` waits for the cluster. With a full disk it
        listens, says so in its status, and goes on when there is room. Raises StorageFailed,
        InvalidRequest, or what the transport raises when it cannot listen.
        """
        await self.lifecycle.start(address)

    async def stop(self) -> None:
        """Hand leaderships over, finish what is in flight, close the store."""
        await self.lifecycle.stop()

    async def ready(self, timeout: float = 30.0) -> None:
        """Wait until this node has joined, and most partitions have a leader that it can reach.

        Raises Unavailable with what is missing.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        while True:
            readiness = await self.readiness()
            if readiness.is_ready:
                return
            if loop.time() >= deadline:
                raise Unavailable(f"not ready after {timeout:g} s: {'; '.join(readiness.missing)}")
            await asyncio.sleep(0.02)

    # Writing and reading.

    async def execute_operation(
        self,
        operation: Operation | MergeNode | MergeEdge | FindingOperation,
        *,
        consistency: Literal["strong", "eventual"] = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        nonce: bytes | None = None,
        forward: bool = True,
        timeout_ms: int | None = None,
    ) -> OperationResult:
        """Execute one operation, wherever its partition is led.

        ``strong`` returns when a majority has it on its disks; ``eventual`` when the leader has.
        With ``forward=False`` raises NotLeader (``leader``: node id and address; ``nonce``: of a
        creation) instead of asking another node, but for operations that find before they write.
        ``timeout_ms`` is at most the configured limit.
        """
        eventual = consistency == "eventual"
        if isinstance(operation, MergeNode | MergeEdge):
            operation = FindingOperation(operation)
        if isinstance(operation, FindingOperation):
            return await self.node.writes.finding(
                operation,
                eventual=eventual,
                idempotency_key=idempotency_key,
                principal=principal,
                deadline=self._deadline(timeout_ms),
            )
        return await self.node.writes.operation(
            operation,
            eventual=eventual,
            idempotency_key=idempotency_key,
            principal=principal,
            nonce=nonce,
            forward=forward,
            deadline=self._deadline(timeout_ms),
        )

    async def execute_batch(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        consistency: Literal["strong", "eventual"] = "strong",
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> list[OperationResult | KotobaError]:
        """Execute operations, each for itself; results in order, an error in place of a failure."""
        return await self.node.writes.batch(
            operations,
            eventual=consistency == "eventual",
            idempotency_key=idempotency_key,
            principal=principal,
            deadline=self._deadline(timeout_ms),
        )

    async def execute_transaction(
        self,
        operations: Sequence[BatchOperation | FindingOperation],
        *,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
    ) -> TransactionResult:
        """Execute all of ``operations`` or none, over any partitions, at one timestamp.

        Each sees what those before it do. Raises the error of the first operation that failed, with
        its ``index``, and Conflict when it lost against other transactions until its time was over.
        """
        return await self.node.writes.transaction(
            operations,
            idempotency_key=idempotency_key,
            principal=principal,
            deadline=self._deadline(timeout_ms),
        )

    async def delete_nodes(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared:
        """Delete up to ``limit`` nodes with ``label``, or of all, and their edges.

        Ask again with the ``cursor`` of the answer, at any node, until there is none: then all are
        gone that there were at the first time. What is written meanwhile stays.
        """
        labels = () if label is None else (label,)
        return await self._clear(FindNodes(labels=labels, limit=limit), cursor, timeout_ms)

    async def delete_edges(
        self,
        label: str | None = None,
        *,
        cursor: str | None = None,
        limit: int = 1_000,
        timeout_ms: int | None = None,
    ) -> Cleared:
        """As :meth:`delete_nodes`, edges alone."""
        return await self._clear(FindEdges(label=label, limit=limit), cursor, timeout_ms)

    async def _clear(
        self, find: FindNodes | FindEdges, cursor: str | None, timeout_ms: int | None
    ) -> Cleared:
        return await self.node.clearing.step(find, cursor, self._deadline(timeout_ms))

    async def execute_query(
        self,
        query: Query | KeyedQuery,
        *,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
    ) -> QueryResult:
        """Run a query on one snapshot: the present (``strong``), what this node has
        (``eventual``), or a past moment (``as_of``).

        ``read_your_writes`` sees all up to ``session``: the latest ``timestamp`` of your writes or
        ``session`` of your reads, which need not be the last one. ``eventual`` does as well when it
        is given, and is no older than ``max_staleness_ms``. Both are served here when this node has
        what they ask for, else as a strong read: the statistics of the answer say which was given.
        """
        deadline = self._deadline(timeout_ms)
        return await self.lifecycle.retry_read(
            deadline,
            lambda node: node.queries.run(
                query,
                consistency=consistency,
                as_of=as_of,
                deadline=deadline,
                session=session,
                max_staleness_ms=max_staleness_ms,
            ),
        )

    def read_promptly(self, digest: Digest, timeout_ms: int, tell: ReadCallback) -> bool:
        """Try a strong read of one vertex without a task. ``tell`` hears of it, or None where
        :meth:`execute_query` has to be asked; after False it hears nothing. Never raises."""
        try:
            return self.node.queries.promptly(digest, self._deadline(timeout_ms), tell)
        except Exception:
            return False

    async def explain_query(
        self, query: Query | KeyedQuery, *, as_of: Timestamp | None = None
    ) -> Explanation:
        """How :meth:`execute_query` would find what ``query`` asks for."""
        return await self.node.queries.explain(query, as_of, self._deadline(None))

    # Cypher.

    async def cypher_access(self, statement: str) -> Access:
        """What ``statement`` may do, before anything runs. Raises what is wrong with its text."""
        prepared = await self.lifecycle.retry_read(
            self._deadline(None), lambda node: node.statements.prepare(statement, None)
        )
        return prepared.program.access

    async def execute_cypher(
        self,
        statement: str,
        parameters: Mapping[str, Datum] | None = None,
        *,
        consistency: Consistency | None = None,
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        idempotency_key: str | None = None,
        principal: str = "",
        timeout_ms: int | None = None,
        integer_ids: bool = False,
    ) -> CypherResult:
        """Run a statement. One that reads sees one snapshot, chosen as by :meth:`execute_query`.

        One that writes is one strictly serializable transaction, and runs again where it loses
        against another: Conflict says that it did so until its time was over.

        With ``integer_ids``, ``id()`` returns an integer, as over Bolt, instead of the CID.
        """
        deadline = self._deadline(timeout_ms)
        prepared = await self.lifecycle.retry_read(
            deadline,
            lambda node: node.statements.prepare(statement, parameters, integer_ids=integer_ids),
        )
        freshness = Freshness(consistency or "strong", session, max_staleness_ms)

        def run(node: Server) -> Awaitable[CypherResult]:
            return node.statements.run(
                prepared, freshness, as_of, idempotency_key, principal, deadline
            )

        is_read = prepared.program.access == "read"
        return await (self.lifecycle.retry_read(deadline, run) if is_read else run(self.node))

    def begin_cypher(
        self,
        *,
        read_only: bool = False,
        consistency: Consistency = "strong",
        session: Timestamp | None = None,
        timeout_ms: int | None = None,
        eager_constraints: bool = False,
        integer_ids: bool = False,
    ) -> CypherTransaction:
        """A transaction of several statements; ``consistency`` counts where it is ``read_only``.

        ``timeout_ms`` is for all of it. Without that it may last as long as a request at most, and
        each statement as long as a request does by default. With ``eager_constraints`` a statement
        that leaves a duplicate unique key fails, instead of the commit. ``integer_ids`` is as for
        :meth:`execute_cypher`.
        """
        self._deadline(timeout_ms)  # raises for one that is too long
        freshness = Freshness(consistency, session)
        return self.node.statements.begin(
            freshness,
            read_only=read_only,
            timeout_ms=timeout_ms,
            eager_constraints=eager_constraints,
            integer_ids=integer_ids,
        )

    # Indexes.

    async def declare_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> tuple[IndexStatus, bool]:
        """Declare an index on the property ``names`` of what has ``label``, vertices and edges.

        ``unique``: of the vertices with the label no two may have the same value there, or, with
        several names, the same values. Where two do the index is ``conflicted``, and names some.

        Returns when that is decided; it is built while writes go on, and queries use it once its
        state is ``ready``. The second value says whether it is new.
        """
        deadline = self._deadline(timeout_ms)
        status, existing = await self.node.indexes.declare(label, names, deadline, unique=unique)
        return status, existing is None

    async def drop_index(
        self, label: str, *names: str, unique: bool = False, timeout_ms: int | None = None
    ) -> IndexStatus:
        """Drop an index; one that is unique and one that is not are two. Raises NotFound."""
        return await self.node.indexes.drop(label, names, self._deadline(timeout_ms), unique=unique)

    async def indexes(self, *, timeout_ms: int | None = None) -> list[IndexStatus]:
        """The declared indexes, and how far they are."""
        return await self.node.indexes.statuses(self._deadline(timeout_ms))

    # API keys.

    def identify(self, digest: Digest | None, *, may_be_old: bool = False) -> ApiKey | None:
        """Whose key has this SHA-256 (None: there was none); see :meth:`ApiKeys.identify`.

        Before there is a cluster, only the key with which it is to be founded is known.
        """
        return self.lifecycle.identify(digest, may_be_old=may_be_old)

    async def create_key(
        self,
        name: str,
        role: Role,
        digest: Digest,
        *,
        expires_at: Timestamp | None = None,
        timeout_ms: int | None = None,
    ) -> ApiKey:
        """Let in who has the API key with this SHA-256; make it of 256 random bits.

        From the first one on everybody needs a key; it must be an admin's, and not expire.
        """
        deadline = self._deadline(timeout_ms)
        return await self.node.api_keys.create(name, role, digest, expires_at, deadline)

    async def revoke_key(self, id: str, *, timeout_ms: int | None = None) -> ApiKey:
        """Returns when it is decided; all nodes in reach refuse the key within a second. Raises
        NotFound, and InvalidRequest for the last admin key that does not expire."""
        return await self.node.api_keys.revoke(id, self._deadline(timeout_ms))

    async def keys(self, *, timeout_ms: int | None = None) -> Sequence[ApiKey]:
        """All API keys that were not revoked."""
        return await self.node.api_keys.list(self._deadline(timeout_ms))

    def _deadline(self, timeout_ms: int | None) -> float:
        limits = self.config.limits
        wanted = limits.timeout_ms if timeout_ms is None else timeout_ms
        if not 1 <= wanted <= limits.timeout_ms_max:
            raise _invalid("timeout_ms", f"must be 1 to {limits.timeout_ms_max}")
        return in_ms(wanted)

    # Restoring.

    async def restore(
        self,
        target: str,
        *,
        cluster: str | None = None,
        as_of: Timestamp | None = None,
        with_keys: bool = False,
        forget_keys: bool = False,
    ) -> RestoreStatus:
        """Give this cluster, which has no data, the graph that the backups in ``target`` have of
        ``as_of``, or of their last moment; of ``cluster``, where they are of several.

        Returns when that is decided: until :meth:`restoring` says ``done`` nothing is read or
        written. ``with_keys``: API keys of then are valid here too. ``forget_keys``: it does not
        wait for Idempotency-Keys to expire that retries would not find here. Raises AlreadyExists
        where there is data, NotFound for a moment that no whole chain has, InvalidRequest.
        """
        return await self.node.restores.restore(
            target,
            cluster=cluster,
            as_of=as_of,
            with_keys=with_keys,
            forget_keys=forget_keys,
            deadline=lambda: self._deadline(None),
        )

    async def restoring(self) -> RestoreStatus:
        """How far the last restore or first load is. Raises NotFound."""
        return await self.node.restores.status(self._deadline(None))

    async def insist_on_restore(self, state: Obstacle) -> RestoreStatus:
        """Let a restore pass what is in its way in ``state``: damaged pages, a graph that differs,
        Idempotency-Keys. Raises InvalidRequest where it is in another one."""
        return await self.node.restores.insist(state, self._deadline(None))

    async def give_up_restore(self) -> RestoreStatus:
        """Take away what was restored so far, and open. Raises InvalidRequest where it is done."""
        return await self.node.restores.give_up(self._deadline(None))

    async def begin_load(self, initial: str) -> RestoreStatus:
        """Begin a first load, which you call ``initial``: a restore whose pages you bring."""
        return await self.node.restores.load(initial, self._deadline(None))

    async def load_page(self, initial: str, page: bytes) -> int:
        """Load an encoded page (``jobs/archive/segments.py``) of first versions that are written at the
        load's ``as_of``; how many rows it has. Again is harmless. Raises BackupDamaged."""
        return await self.node.restores.add_page(initial, page, self._deadline(None))

    async def finish_load(self, initial: str, total: int) -> RestoreStatus:
        """That was all, with the sum ``total`` (``archive/rows.py``): it opens once checked."""
        return await self.node.restores.finish(initial, total, self._deadline(None))

    # Following another cluster.

    async def follow(self, source: str) -> FollowStatus:
        """Let this cluster, which has no data, copy the one at ``source``, an address of the port
        ``other_cluster``, and then take its changes. From now on it takes no writes, and lets in
        who has an API key of that one. Raises AlreadyExists, InvalidRequest."""
        return await self.node.following.follow(source, lambda: self._deadline(None))

    async def following(self) -> FollowStatus:
        """How far that is, or what has become of it. Raises NotFound."""
        return await self.node.following.wish("show", self._deadline(None))

    async def switch(self) -> FollowStatus:
        """Change places with the source, and lose nothing. Returns when that is decided; it is done
        when :meth:`following` says ``open``. Raises InvalidRequest."""
        return await self.node.following.wish("switch", self._deadline(None))

    async def promote(self) -> FollowStatus:
        """Open without the source, with what it had at ``applied``; it is fenced once it is
        reached, unless the following was stopped before. Raises InvalidRequest."""
        return await self.node.following.wish("promote", self._deadline(None))

    async def stop_following(self, *, empty: bool = False) -> FollowStatus:
        """A follower stays read-only; a source takes back a switch. With ``empty`` a follower, or a
        cluster that a promotion has fenced, opens without data. Raises InvalidRequest."""
        return await self.node.following.wish("empty" if empty else "stop", self._deadline(None))

    async def answer_follower(self, question: bytes) -> bytes:
        """For the port ``other_cluster`` of a cluster that follows this one."""
        return await self.node.following.source.answer(question)

    # Members.

    async def members(self, *, removed: bool = False) -> MembersStatus:
        """The members as this node knows them; with ``removed``, also those that there were."""
        return members_status(self.node, removed=removed)

    def addresses(self) -> list[str]:
        """Where clients reach the members; none while there is no cluster."""
        node = self.founded
        return [] if node is None else node.member_directory.addresses()

    def bolt_addresses(self) -> list[str]:
        """Where drivers of Bolt reach the active members that this node hears."""
        return self.node.member_directory.bolt_addresses()

    async def remove_member(
        self, node_id: NodeName, *, force: bool = False, timeout_ms: int | None = None
    ) -> ListedMember:
        """Let a node go: what it has moves to others, then it is removed, and serves nothing more.

        With ``force`` it is forced out, which is for one that is dead or has lost its disk.
        Its name is free then: who starts under it with an empty folder joins as another member.
        Returns when that is decided. Raises NotFound, and InvalidRequest where the others have no
        places for what it has, or to force out a node that is well.
        """
        deadline = self._deadline(timeout_ms)
        member = await self.node.members.leave(node_id, force=force, deadline=deadline)
        return await self._listed(member, deadline)

    async def keep_member(
        self, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> ListedMember:
        """Take :meth:`remove_member` back, as long as the node is not removed. Raises NotFound, and
        AlreadyExists where another one has its name by now."""
        deadline = self._deadline(timeout_ms)
        return await self._listed(await self.node.members.keep(node_id, deadline), deadline)

    async def change_member(
        self,
        node_id: NodeName,
        *,
        zone: str | None = None,
        role: Literal["voter", "witness"] | None = None,
        virtual_nodes: int | None = None,
        given_up: bool | None = None,
        timeout_ms: int | None = None,
    ) -> ListedMember:
        """Say where a node stands (empty: in no zone), whether it votes, as how many it counts, or
        that it is dead (:meth:`handle_node_failure`); None leaves as it is.

        Replicas follow. Raises NotFound, and InvalidRequest where the others have no places for the
        votes of a new witness, or of who is dead.
        """
        if virtual_nodes is not None and not 1 <= virtual_nodes <= VIRTUAL_NODES_MAX:
            raise _invalid("virtual_nodes", f"must be 1 to {VIRTUAL_NODES_MAX}")
        _check_zone(zone)
        deadline = self._deadline(timeout_ms)
        member = await self.node.members.describe(
            node_id,
            zone=zone,
            role=role,
            virtual_nodes=virtual_nodes,
            given_up=given_up,
            deadline=deadline,
        )
        return await self._listed(member, deadline)

    async def _listed(self, member: Member, deadline: float) -> ListedMember:
        """``member``, of whom something was decided: as whoever asks this node next is told."""
        with _decided():
            await self.node.placements.bring_up_to_date(deadline)
            members = members_status(self.node, removed=True).members
        return next(one for one in members if one.member_id == member.node_id)

    # Placement.

    async def rebalancing(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Which replicas move, how far they are, and how many have yet to. Raises NoLeader."""
        return await self.node.progress.status(self._deadline(timeout_ms))

    async def change_rebalancing(
        self,
        *,
        paused: bool | None = None,
        leader_zones: Sequence[str] | None = None,
        timeout_ms: int | None = None,
    ) -> RebalancingStatus:
        """Pause the moving of replicas, or let it go on: what moves already arrives all the same.

        Leaders are to stand in the first of ``leader_zones``, zones or regions, that has a voter.
        None leaves as it is. Raises InvalidRequest for a zone in which there is nobody.
        """
        deadline = self._deadline(timeout_ms)
        for zone in leader_zones or ():
            self._require_zone(zone)
        await self.node.rebalancer.change(
            paused=paused, leader_zones=leader_zones, deadline=deadline
        )
        with _decided():
            return await self.node.progress.status(deadline)

    def _require_zone(self, place: str) -> None:
        zones = {member.zone for member in self.node.member_directory.members if member.zone}
        if not any(is_within(zone, place) for zone in zones):
            known = ", ".join(sorted(zones)) or "none"
            why = f"there is no node in the zone {place}; zones with nodes: {known}"
            raise InvalidRequest(why, errors=[{"where": "leader_zones", "why": why}])

    async def move_partition(
        self, partition: int, source: NodeName, target: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Move the replica of ``partition`` at ``source`` to ``target``.

        Returns when that is decided; the moving follows, and a PartitionMoved when it is done.
        Raises NotFound where there is no such replica or node, AlreadyExists where ``target`` has
        one.
        """
        here, there = self._id_of(source), self._id_of(target)
        await self.node.placements.move(partition, here, there, self._deadline(timeout_ms))
        return partition_status(self.node, partition)

    async def change_replicas(
        self, partition: int, nodes: Sequence[NodeName], *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Let ``nodes`` have the voters of ``partition``, in this order of preference to lead.

        Returns when that is decided, as :meth:`move_partition` does. Raises NotFound, and
        InvalidRequest for fewer voters than there are and the replication factor asks for.
        """
        ids = [self._id_of(node) for node in nodes]
        await self.node.placements.place(partition, ids, self._deadline(timeout_ms))
        return partition_status(self.node, partition)

    async def transfer_leadership(
        self, partition: int, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> PartitionStatus:
        """Let ``node_id``, which has a vote in ``partition``, lead it, and be preferred to lead it
        from now on. Returns when it leads. Raises NotFound, InvalidRequest, OutcomeUnknown."""
        deadline, node = self._deadline(timeout_ms), self._id_of(node_id)
        await self.node.placements.prefer(partition, node, deadline)
        await self.node.leaderships.lead_at(group_of(partition), node, deadline)
        return partition_status(self.node, partition)

    def _id_of(self, name: NodeName) -> NodeId:
        """Raises NotFound."""
        return self.node.members.applied.named(name).node_id

    # Sharing out.

    async def add_node(
        self, node_id: NodeName, virtual_nodes: int = 100, *, timeout_ms: int | None = None
    ) -> DistributionStats:
        """Let a member have replicas and leaderships in proportion to ``virtual_nodes``.

        A node joins by itself, when it is started with the address of any member, and asks for what
        its ``ClusterConfig`` says; this changes it. Returns when that is decided; the moving
        follows. Raises NotFound for a node that has not joined, and InvalidRequest.
        """
        await self.change_member(node_id, virtual_nodes=virtual_nodes, timeout_ms=timeout_ms)
        return distribution_of(self.node)

    async def get_distribution_stats(self) -> DistributionStats:
        """How evenly replicas and leaderships are shared out, as this node sees it."""
        return distribution_of(self.node)

    async def get_nodes_for_key(self, key: Digest, n: int | None = None) -> list[NodeName]:
        """The nodes that are to have the entity with this first digest, or the first ``n`` of them.
        They are in the order in which they are to lead its partition; witnesses come last."""
        return (await self.partition_of(key)).preferred[:n]

    async def is_node_responsible(self, node_id: NodeName, key: Digest) -> bool:
        """Whether ``node_id`` is one of :meth:`get_nodes_for_key`. Raises NotFound."""
        self._id_of(node_id)
        return node_id in await self.get_nodes_for_key(key)

    async def rebalance(self, *, timeout_ms: int | None = None) -> RebalancingStatus:
        """Let replicas move where they belong, also if that was paused, and begin at once.

        They do so by themselves: it is looked after twice a second. Returns what moves now.
        """
        return await self.change_rebalancing(paused=False, timeout_ms=timeout_ms)

    async def handle_node_failure(
        self, node_id: NodeName, *, timeout_ms: int | None = None
    ) -> RebalancingStatus:
        """Say that a node is dead: others replace what it has now, and not only after
        ``node_failure_timeout_ms``. Returns what moves now.

        It stays a member, and gets its share anew when it comes back. Raises NotFound, and
        InvalidRequest for a node that is well, or where there are no others to replace it.
        """
        await self.change_member(node_id, given_up=True, timeout_ms=timeout_ms)
        return await self.change_rebalancing(timeout_ms=timeout_ms)

    # Backups.

    async def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        after: Timestamp | None = None,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
    ) -> BackupJobStatus:
        """Let the cluster write a backup to ``target``, a folder or a bucket that its settings
        allow: an increment where it can go on from its last one there, else a ``full`` one; or
        what has changed ``after`` a time. With ``every_s`` again and again.

        Returns when that is decided: it is the first of the job's ``backups``. Raises
        InvalidRequest; TargetFailed for a new target that is not there; and AlreadyExists while
        another one that was asked for is not over.
        """
        wish = BackupRequest(target, full, after, every_s, full_every_s, share)
        return await self.node.backups.ask(wish, lambda: self._deadline(None))

    async def backup_jobs(self) -> list[BackupJobStatus]:
        """One for each target."""
        return await self.node.backups.all(self._deadline(None))

    async def stop_backup_job(self, id: str) -> BackupJobStatus:
        """End its schedule, its pin, and what it is at; what it has written stays. Raises
        NotFound."""
        return await self.node.backups.stop(id, self._deadline(None))

    async def pins(self) -> list[PinStatus]:
        return await self.node.backups.pins.all(self._deadline(None))

    async def put_pin(
        self, name: str, timestamp: Timestamp | None = None, *, lease_s: int | None = None
    ) -> PinStatus:
        """Keep history from ``timestamp`` on, or from now on, for ``lease_s`` or a day; or move
        that pin forward. Raises InvalidRequest, and HistoryCollected where it is too late."""
        return await self.node.backups.pins.put(name, timestamp, lease_s, self._deadline(None))

    async def remove_pin(self, name: str) -> PinStatus:
        """Raises NotFound."""
        return await self.node.backups.pins.remove(name, self._deadline(None))

    async def archive_page(
        self,
        partition: int,
        *,
        after: Timestamp | None = None,
        upto: Timestamp | None = None,
        cursor: bytes = b"",
    ) -> ArchivePage:
        """A page of what ``partition`` had at ``upto``, or of its changes ``after`` a time until
        then. ``upto`` must be closed in all partitions, and is by default the latest that is.
        Raises NotFound, InvalidRequest, HistoryCollected, Unavailable."""
        return await self.node.backups.page(partition, after, upto, cursor, self._deadline(None))

    # Observing.

    async def get_status(self) -> ClusterStatus:
        """The cluster as this node sees it."""
        return status_of(self.observed)

    async def check_health(self) -> HealthStatus:
        """Whether the cluster is healthy, and whether this node can serve."""
        return health_of(self.observed)

    async def issues(self) -> list[Issue]:
        """What is wrong with the cluster, the worst first, and what to do about it.

        All nodes in reach are asked, for two seconds at most.
        """
        return issues_in(await self.lifecycle.examine())

    def cautions(self) -> list[str]:
        """What whoever runs this cluster should know while all is well, in sentences."""
        return cautions_of(self.observed)

    async def readiness(self) -> ReadyStatus:
        """Whether this node has joined, its disk works, and most partitions have a leader."""
        return readiness_of(self.observed)

    async def measure(self) -> ServerMetrics:
        """What this node has counted and timed. Raises Unavailable while there is no cluster."""
        return measures_of(self.node)

    async def partitions(self) -> list[PartitionStatus]:
        count = self.node.initial_cluster.partition_count
        return [partition_status(self.node, partition) for partition in range(count)]

    async def partition(self, partition: int) -> PartitionStatus:
        """Raises NotFound."""
        return partition_status(self.node, partition)

    async def partition_of(self, digest: Digest) -> PartitionStatus:
        """The partition that is responsible for the entity with this first digest."""
        count = self.node.initial_cluster.partition_count
        return partition_status(self.node, partition_of(digest, count))

    def subscribe_events(
        self,
        types: Collection[str] | None = None,
        *,
        labels: Collection[str] | None = None,
        partitions: Collection[int] | None = None,
        changes: bool = True,
        entities: bool = False,
        since: Timestamp | None = None,
    ) -> Subscription:
        """Cluster events from now on, and changes of the graph from now on or behind ``since``, the
        timestamp of a Resolved; an asynchronous iterator. With ``entities`` each change but a
        deletion has its ``entity``: the node or edge as it was at that version.

        Changes come complete and in the order of their timestamps. Iterating raises SlowReader, or
        HistoryCollected where changes after ``since`` are not kept any more. Raises InvalidRequest
        when ``since`` is in the future, and HistoryLost where some before it were lost. Ends when
        this node stops, or is removed.
        """
        bus = self.lifecycle.bus()
        feed = None if since is None else self.node.feed
        subscription = bus.subscribe(
            types,
            labels=labels,
            partitions=partitions,
            changes=changes,
            entities=entities,
            since=since,
        )
        if feed is not None:
            try:
                feed.resume(subscription)
            except KotobaError:
                subscription.close()
                raise
        return subscription

    def report_certificate(self) -> None:
        """Tell subscribers that this node was given a new certificate that it cannot use."""
        if self.founded is not None:
            self.founded.report_certificate()

    def now(self) -> Timestamp:
        """A reading of this node's clock, above every timestamp that it has seen."""
        return self.node.clock.now()

    @property
    def address(self) -> str:
        """Where others reach this node; empty until it starts."""
        return self.lifecycle.address

    @property
    def node(self) -> Server:
        """The founded node. Raises Unavailable while there is no cluster yet, and StorageFull
        while there is no room to open the store."""
        return self.lifecycle.node

    @property
    def founded(self) -> Server | None:
        """This node as a part of its cluster, also while it joins; None while there is none."""
        return self.lifecycle.founded

    @property
    def engine(self) -> Engine | None:
        """The store of this node, while it is open."""
        return self.lifecycle.engine

    @property
    def observed(self) -> ServerView:
        """What :mod:`cluster_core.server.health` looks at."""
        return self.lifecycle.observed


def _invalid(where: str, why: str) -> InvalidRequest:
    return InvalidRequest(f"{where} {why}", errors=[{"where": where, "why": why}])


def _check_zone(zone: str | None) -> None:
    """Raise InvalidRequest for what is no zone; empty says that there is none."""
    if zone and not re.fullmatch(ZONE_PATTERN, zone):
        raise _invalid("zone", ZONE_RULE)


@contextmanager
def _decided() -> Iterator[None]:
    """Something was decided already: what fails in here must not say that nothing was."""
    try:
        yield
    except RetryError as error:
        raise OutcomeUnknown(f"it was decided, but not heard here: {error.detail}") from None
