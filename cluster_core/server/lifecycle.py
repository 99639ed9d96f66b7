"""Server lifecycle: opens the store, bootstraps or joins a cluster, and stops.

It also reopens the store after a full disk, and replaces a damaged one (``server/repair.py``).

A *composition* is a ``Server`` (``server/server.py``) over one open store. At most one exists at a
time. There is none before bootstrap, while a full store is being reopened, and after the server has
been removed from its cluster.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from cluster_core.catalog.access.password_hasher import PasswordHasher
from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import EXCHANGE_MEMBERS, Endpoints
from cluster_core.columns.files.folder import DiskFolder, Folder, MemoryFolder
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import HybridClock, first_of_ms
from cluster_core.common.ports import (
    Clock,
    Engine,
    Hello,
    HttpGet,
    Keyring,
    OtherCluster,
    Random,
    Target,
    Transport,
    Volume,
)
from cluster_core.common.reports.deployment import Setting
from cluster_core.common.reports.usage import ClusterUsage
from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.scheduler import scheduler
from cluster_core.common.scheduling.shielding import shielded
from cluster_core.common.scheduling.supervision import Supervisor, spawn
from cluster_core.common.security.randomness import ServerRandom
from cluster_core.common.types import NodeId, NodeName, Timestamp, name_of
from cluster_core.common.versioning.data_format import format_of, raise_format
from cluster_core.common.wire import UNREADABLE
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.errors import (
    InvalidRequest,
    KotobaError,
    OutcomeUnknown,
    Refused,
    RetryError,
    StorageDamaged,
    StorageFailed,
    StorageFull,
    Unavailable,
)
from cluster_core.jobs.archive.targets import Targets, open_store
from cluster_core.migrations import migrate, migrate_store
from cluster_core.migrations.ignored_credentials import refuse_ignored_credentials
from cluster_core.replication.clock_skew import VerifiedWallClock
from cluster_core.replication.router import RETRY_DELAY_S
from cluster_core.replication.snapshots import SNAPSHOT
from cluster_core.search.workers import SearchRuntime
from cluster_core.server.authentication import Authentication
from cluster_core.server.bootstrap import JOIN, admit, enter, require_open
from cluster_core.server.diagnose import Diagnostics
from cluster_core.server.diagnostics import Facts, Surroundings
from cluster_core.server.forwarding import Forwarding
from cluster_core.server.health import ServerView, availability_of, catch_up_of
from cluster_core.server.local_ports import NoOtherCluster, NoTransport, SystemClock
from cluster_core.server.local_store import LocalStore
from cluster_core.server.quorum_guard import QuorumGuard
from cluster_core.server.refusals import Refusals
from cluster_core.server.repair import REPLACE, StoreRepair
from cluster_core.server.server import Server
from cluster_core.topology.membership.bootstrap import (
    BOOTSTRAP,
    Bootstrap,
    InitialCluster,
    Profile,
    Report,
    encode_report,
)
from cluster_core.topology.membership.handshake import SPOKEN

__all__ = ["Lifecycle"]

log = logging.getLogger("kotoba.cluster")


REMOVED: Final = (
    "this server was removed from its cluster and no longer serves; to rejoin, start it with an "
    "empty data folder, --peers of any member, and the secret or a certificate of a secured cluster"
)
"""The command line of every release recognizes this error by its first seven words."""
STOP_S: Final = 25.0
"""The time from the beginning of a stop for its requests in flight, and then for saving indexes."""


class Lifecycle:
    """Owns the store and the current composition, from process start to stop.

    It takes the arguments of :class:`~cluster_core.cluster.KotobaCluster`, and is the transport's
    :class:`~cluster_core.common.ports.Receiver`.
    """

    def __init__(
        self,
        node_id: NodeName,
        config: ClusterConfig,
        *,
        data_dir: Path | None,
        peers: Sequence[str],
        advertise: str | None,
        peer_address: str | None,
        bolt_address: str | None,
        transport: Transport | None,
        clock: Clock | None,
        open_engine: Callable[[], Engine] | None,
        volume: Volume | None,
        random: Random | None,
        open_target: Callable[[str], Target] | None,
        other_cluster: OtherCluster | None,
        surroundings: Callable[[], Surroundings],
        refusals: Callable[[], Sequence[str]],
        http_get: HttpGet | None = None,
        settings: Callable[[], Sequence[Setting]] = tuple,
    ) -> None:
        self.node_id = node_id
        self.config = config
        self.memory: Final = MemoryBudget(config.memory_bytes_max)
        self.address = ""
        self.protocols = SPOKEN
        self.raise_format: Callable[[int], None] = self._raise_format
        """Closes the data folder to releases before a cluster version; replaced in simulation."""
        self._folder = data_dir if open_engine is None else None
        self.search_runtime = SearchRuntime(self._folder and Path(self._folder) / "search")
        """Replaced in simulation."""
        self._peers = list(peers)
        self._advertise = advertise
        self._peer_address = peer_address
        self._bolt_address = bolt_address
        self._transport: Transport = transport or NoTransport()
        self.supervisor: Supervisor = getattr(transport, "supervisor", None) or Supervisor()
        """Shared with a transport that has tasks of its own, to report their failures too."""
        self._keyring: Keyring | None = getattr(transport, "keyring", None)
        self._wall: Clock = clock or SystemClock()
        self._store = LocalStore(
            config, self.memory, open_engine=open_engine, volume=volume, data_dir=data_dir
        )
        self._repair = StoreRepair(node_id, self._store.volume, self._transport, self._peers)
        self._repairing: asyncio.Task[None] | None = None
        self._random: Random = random or ServerRandom()
        self._targets = Targets(config.backup.targets, open_target or open_store)
        self._other_cluster: OtherCluster = other_cluster or NoOtherCluster()
        self._http_get = http_get
        self._bus = EventBus(config.limits.event_queue_max, config.limits.event_queue_bytes_max)
        self._identity: Identity | None = None
        self._node: Server | None = None
        self._bootstrap_task: asyncio.Task[None] | None = None
        self._bootstrap: Bootstrap | None = None
        self._trouble: str | None = None
        self._reopening: asyncio.Task[None] | None = None
        self._leaving: asyncio.Task[None] | None = None
        self._ending: asyncio.Task[None] | None = None
        """The stop of a composition, which must finish before the store is closed."""
        self._stop_deadline: float | None = None
        self._was_full = False
        """True if this process reported a full disk and has reopened its store since."""
        self._surroundings = surroundings
        self._refusals = partial(
            Refusals,
            causes=refusals,
            is_available=self._can_substitute,
        )
        self._settings = settings
        self._diagnostics: Diagnostics | None = None
        self._started_s = 0.0
        self._quorum_guard: QuorumGuard | None = None
        self.authentication: Final = Authentication(
            config, self._repair, is_serving=lambda: self._is_serving, trouble=lambda: self._trouble
        )
        self.forwarding: Final = Forwarding()
        self._first_number = 0
        self._latest: Timestamp = 0

    @cached_property
    def column_folder(self) -> Folder:
        """The files of the column cache; replaced in simulation."""
        return DiskFolder(Path(self._folder) / "columns") if self._folder else MemoryFolder()

    async def start(self, address: str) -> None:
        """See :meth:`~cluster_core.cluster.KotobaCluster.start`."""
        assert not self.address, "a cluster object is started once"
        self.address = self._advertise or address
        scheduler().steady_s = self._wall.steady_s
        self._started_s = self._wall.steady_s()
        if self._folder is not None:
            folder = Path(self._folder)
            migrate(folder)
            refuse_ignored_credentials(folder, self.config.keys)
            if self._keyring is not None:
                self._keyring.load(folder)
        damage = None
        try:
            await self._open()
        except StorageFull as error:
            self._note_trouble(error)
        except StorageDamaged as error:
            damage = error
        try:
            await self._transport.listen(address, self)
        except BaseException:
            self._store.close()
            raise
        if damage is not None:
            self._on_damage(damage)
        elif self._store.engine is None:
            self._reopen_when_there_is_room()
        else:
            self._join()
        if (refusal := self._repair.refusal) is not None:
            await self.stop()
            raise StorageDamaged(refusal)

    def _raise_format(self, cluster_version: int) -> None:
        if self._folder is not None:
            raise_format(self._folder, format_of(cluster_version))

    async def _open(self) -> None:
        """Open the store and load this server's identity. Leaves nothing open on failure."""
        engine = self._store.open_engine()
        try:
            migrate_store(engine)
            self._identity = await Identity.load(engine, self.node_id, self._random)
        except BaseException:
            self._store.close_engine()
            raise

    def _join(self) -> None:
        if self._own.initial_cluster is None:
            self._bootstrap_task = self.supervisor.start_once("cluster formation", self._form())
        elif self._own.own is not None and self._own.own.damage is not None:
            self._on_identity_change()
        elif self._was_removed:
            self._note_trouble(REMOVED)
        else:
            self._begin(self._own.initial_cluster)

    async def wait_until_dispensable(self, seconds: float) -> None:
        """Become unready, and wait up to ``seconds`` until no majority needs this server."""
        if self._node is not None and self._quorum_guard is not None:
            await self._quorum_guard.wait(seconds)

    def _can_substitute(self) -> bool:
        view = self.observed
        return availability_of(view).is_ready and catch_up_of(view).is_ready

    def _is_broken(self, node: Server) -> bool:
        has_failed = node.host.storage_error is not None or bool(self.observed.fatal_failures)
        return has_failed or node is not self._node

    async def hand_over(self) -> None:
        """Become unready and transfer the leaderships, as the first step of a stop."""
        self._stop_deadline = self._stop_deadline or within(STOP_S)
        if self._node is not None:
            await self._node.hand_over()

    def abort_transactions(self) -> None:
        """Roll back the Cypher transactions that have not begun to commit."""
        if self._node is not None:
            self._node.activity.local.terminate_for_shutdown()

    async def stop(self) -> None:
        """Transfer leaderships, finish the requests in flight, save, and close the store."""
        for task in (self._repairing, self._reopening, self._bootstrap_task, self._leaving):
            if task is not None:
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
        if self._ending is not None:
            await self._ending
        await self.hand_over()
        self._bus.close()
        await self._transport.drain()
        if self._node is not None:
            assert self._stop_deadline is not None
            await self._node.databases.save_search_indexes(self._stop_deadline)
            await self._node.stop()
        await self._transport.close()
        self._store.close()

    def _on_storage_error(self, error: KotobaError) -> None:
        if isinstance(error, StorageFull):
            self._reopen_when_there_is_room()
        elif isinstance(error, StorageDamaged):
            self._store.mark_damaged(error.detail)
            self._on_damage(error)

    # A damaged store.

    def _on_identity_change(self) -> None:
        self._repair.track(self._own)
        own = self._own.own
        if own is not None and own.damage is not None:  # an earlier process asked for the repair
            self._on_damage(StorageDamaged(own.damage.cause))

    def _on_damage(self, error: StorageDamaged) -> None:
        if self._repair.is_pending:
            return
        if self._repairing is not None:
            self._repairing.cancel()  # it only waits for the store that is damaged now
        if self._repair.begin(error.detail, self._identity):
            self._repairing = self.supervisor.start_once("store repair", self._replace_store())

    async def _replace_store(self) -> None:
        """Until the cluster agrees, a composition without replicas keeps forwarding requests."""
        if self._node is not None and self._node.host.storage_error is None:
            await self._end_composition()
        await self._repair.approval()
        self.authentication.retain()
        await self._end_composition()
        self._store.close_engine()
        self._identity = self._bootstrap = self._trouble = None
        await self._until_it_succeeds(self._quarantine)
        await self._until_it_succeeds(self._open)
        self._trouble = None
        self._join()
        while not self._is_serving:  # noqa: ASYNC110 (joining has no event to wait for)
            await asyncio.sleep(RETRY_DELAY_S)
        self.authentication.release()
        self._repair.finish()

    async def _quarantine(self) -> None:
        self._repair.quarantine()

    async def _until_it_succeeds(self, step: Callable[[], Awaitable[None]]) -> None:
        """Repeat a step of the repair while the disk refuses it, for example because it is full."""
        while True:
            try:
                return await step()
            except (StorageFailed, StorageFull) as error:
                self._note_trouble(error, "the store cannot be replaced yet: %s")
            await asyncio.sleep(self.config.storage.reopen_after_ms / 1000)

    async def retry_read[T](self, deadline: float, read: Callable[[Server], Awaitable[T]]) -> T:
        """Run ``read``, and again if it meets damage or the store is being replaced: other replicas
        serve it then."""
        while True:
            node = self._node
            try:
                return await read(self.node)
            except StorageDamaged:
                assert node is not None
                node.host.check_storage()
                if node.host.storage_error is None or _is_over(deadline):
                    raise
            except RetryError, OutcomeUnknown:
                is_same = self._is_serving and self._node is node
                if not self.authentication.is_retaining or is_same or _is_over(deadline):
                    raise
            await asyncio.sleep(RETRY_DELAY_S)

    # A full disk.

    def _reopen_when_there_is_room(self) -> None:
        if self._reopening is None or self._reopening.done():
            self._store.note_full()
            self._reopening = self.supervisor.start_once("store reopening", self._reopen())

    async def _reopen(self) -> None:
        """Reopen the store once a full disk has room again.

        Until then the server runs without replicas. The engine and the composition are recreated,
        so no failed write survives in memory.
        """
        delay_ms = self.config.storage.reopen_after_ms
        pause_ms = DoublingPause(delay_ms, 10 * delay_ms)
        while True:
            await asyncio.sleep(pause_ms.take() / 1000)
            if self._store.lacks_room():
                continue
            await self._end_composition()
            self._store.close_engine()
            try:
                await self._open()
            except StorageFull as error:
                self._note_trouble(error)
                continue
            except StorageDamaged as error:
                self._on_damage(error)
                return
            except StorageFailed as error:
                self._note_trouble(error)
                log.error("the store cannot be opened again: %s", error)
                return
            log.warning("the disk has room: the store was opened again")
            self._trouble = None
            self._was_full = True
            self._join()
            return

    async def _end_composition(self) -> None:
        """Stop the composition, and keep the numbers that the next one must not reuse.

        The peer streams close with it, so that no peer waits for a lost response.
        """
        if self._bootstrap_task is not None:
            self._bootstrap_task.cancel()
            await asyncio.gather(self._bootstrap_task, return_exceptions=True)
            self._bootstrap_task = None
        node, self._node = self._node, None
        if node is not None:
            self._transport.set_peers({})
            self._ending = spawn(node.stop())
            await shielded(self._ending)
            self._first_number = node.rpc.last_request
            self._latest = node.clock.latest

    async def _form(self) -> None:
        """Bootstrap a cluster with the peers, adopt one that lists this server, or join one."""
        identity = self._own
        own = Profile(
            node_id=self.node_id,
            store_id=identity.store_id,
            address=self.address,
            zone=self.config.zone,
            role=self.config.role,
            peer_address=self._peer_address,
            virtual_nodes=self.config.virtual_nodes,
        )
        own, peers = self._repair.rejoin_as(own)
        self._bootstrap = Bootstrap(own, peers, self.config, identity.proposed, self.protocols)
        if isinstance(self._transport, NoTransport):
            self._bootstrap.on_silence()
        try:
            initial_cluster = await enter(
                self._bootstrap,
                own,
                identity=identity,
                config=self.config,
                transport=self._transport,
                is_anonymous=self._keyring is not None and self._keyring.lacks_secret,
                on_problem=lambda problem: self._note_trouble(problem, "not in a cluster yet: %s"),
                raise_format=self.raise_format,
                hash_password=PasswordHasher(has_threads=self.search_runtime.has_threads).hash,
            )
        except StorageFull as error:
            self._note_trouble(error)
            self._reopen_when_there_is_room()
            return
        except KotobaError as error:
            self._note_trouble(error)
            log.error("this server cannot join its cluster: %s", error)
            return
        self._trouble = None
        self._begin(initial_cluster)

    def _begin(self, initial_cluster: InitialCluster) -> None:
        self._repair.track(self._own)
        self._own.on_change = self._on_identity_change
        try:
            self._compose(initial_cluster)
        except StorageDamaged as error:
            self._on_damage(error)

    def _compose(self, initial_cluster: InitialCluster) -> None:
        assert self._store.engine is not None
        wall = VerifiedWallClock(self._wall)
        clock = self._own.clock(wall, self.config.replication.clock_ceiling_ahead_ms)
        clock.resume(self._latest)
        first_number = self._above_earlier_numbers(clock)
        self._node = Server(
            identity=self._own,
            initial_cluster=initial_cluster,
            place=Endpoints(self._own.start, self.address, self._peer_address, self._bolt_address),
            dial=self._peers,
            protocols=self.protocols,
            raise_format=self.raise_format,
            engine=self._store.engine,
            clock=clock,
            wall=wall,
            transport=self._transport,
            keyring=self._keyring,
            config=self.config,
            random=self._random,
            targets=self._targets,
            other_cluster=self._other_cluster,
            bus=self._bus,
            supervisor=self.supervisor,
            on_storage_error=self._on_storage_error,
            storage_was_full=self._was_full,
            first_number=first_number,
            on_removed=self._leave,
            is_ready=lambda: availability_of(self.observed).is_ready,
            refusals=self._refusals,
            http_get=self._http_get,
            settings=self._settings,
            search_runtime=self.search_runtime,
            column_folder=self.column_folder,
            memory=self.memory,
        )
        self.authentication.adopt(self._node.api_keys, self._node.users.logins)
        self._diagnostics = Diagnostics(
            self._node, self._wall, self._surroundings, lambda: self._repair.status, self._started_s
        )
        self._quorum_guard = QuorumGuard(self._node, partial(self._is_broken, self._node))
        self.forwarding.attach(self._node.rpc)
        self._node.start()

    def _leave(self) -> None:
        """Stop serving after removal from the cluster. The data folder is kept, and subscribers
        must reconnect to another server.
        """
        if self._leaving is None and not self._repair.is_pending:
            self._note_trouble(REMOVED)
            self._bus.close()
            self._leaving = spawn(self._end_composition())

    def _above_earlier_numbers(self, clock: HybridClock) -> int:
        """Return a number above all request, table and heartbeat numbers of earlier compositions
        and processes, which a peer may still be handling or may have seen.

        Numbers grow much more slowly than timestamps. A process that ended before its first sync
        may have begun at the same timestamp, so the start counter, which is synced earlier, is
        added.
        """
        wall = first_of_ms(self._wall.wall_ms())  # the clock of a new store starts at zero
        return max(self._first_number, clock.latest, wall) + first_of_ms(self._own.start)

    # Transport callbacks (ports.Receiver).

    def on_hello(self, hello: Hello, *, certified: NodeName | None = None) -> int:
        if self._node is None:
            # A cluster may be looking for a member that used to be at this address.
            if name_of(hello.seeks) == self.node_id:
                self._repair.on_search(hello.peer_address or hello.address)
                if self._bootstrap is not None:
                    self._bootstrap.on_search(hello.peer_address or hello.address)
            raise Unavailable(self._trouble or "this server is not (yet) a member of a cluster")
        return self._node.member_directory.on_hello(hello, certified)

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        if self._node is not None:
            self._node.relay.on_frames(peer, frames)

    def on_peer_up(self, peer: NodeId) -> None:
        if self._node is not None:
            self._node.relay.on_peer_up(peer)

    def on_peer_down(self, peer: NodeId) -> None:
        if self._node is not None:
            self._node.relay.on_peer_down(peer)

    async def on_call(
        self,
        method: str,
        body: bytes,
        *,
        certified: NodeName | None = None,
        is_anonymous: bool = False,
    ) -> bytes:
        if method == JOIN and is_anonymous:
            assert self._keyring is not None
            await require_open(self.node.credentials, self.config.keys, self._keyring)
        try:
            return await self._answer(method, body, certified)
        except UNREADABLE as error:
            raise InvalidRequest(f"this {method} cannot be read: {error}", errors=[]) from None

    async def _answer(self, method: str, body: bytes, certified: NodeName | None) -> bytes:
        if method == BOOTSTRAP:
            return encode_report(self._report())
        if method == JOIN:
            node = self.node
            return await admit(
                body,
                certified,
                initial_cluster=node.initial_cluster,
                members=node.members,
                member_directory=node.member_directory,
            )
        if self._node is None:
            raise Unavailable(self._trouble or "this server is not (yet) a member of a cluster")
        if method == SNAPSHOT:
            return await self._node.incoming.serve(body, certified=certified)
        if method == REPLACE:
            return await self._node.replacements.serve(body, certified)
        if method == EXCHANGE_MEMBERS:
            return self._node.member_directory.serve(body)
        raise InvalidRequest(f"no such call: {method}", errors=[])

    # Accessors for the facade.

    def bus(self) -> EventBus:
        """Return the event bus. Raises Unavailable once this server has been removed."""
        if self._was_removed:
            raise Unavailable(REMOVED)
        return self._bus

    @property
    def node(self) -> Server:
        """The running server; see :attr:`~cluster_core.cluster.KotobaCluster.node`."""
        damage = self._repair.status
        if damage is not None and (self._node is None or damage.state == "unrepairable"):
            raise Unavailable(damage.describe())
        if self._node is None:
            if self.observed.waits_for_room:
                raise StorageFull(self._trouble or "the disk of this server is full")
            raise Unavailable(self._trouble or "this server has not joined a cluster yet")
        if (trouble := self._node.join_progress.trouble) is not None:
            raise Unavailable(trouble)
        return self._node

    @property
    def _is_serving(self) -> bool:
        return self._node is not None and self._node.join_progress.trouble is None

    @property
    def founded(self) -> Server | None:
        return self._node

    @property
    def engine(self) -> Engine | None:
        return self._store.engine

    @property
    def observed(self) -> ServerView:
        waits = self._reopening is not None and not self._reopening.done()
        node, trouble = self._node, self._trouble
        if node is not None and (joins := node.join_progress.trouble):
            node, trouble = None, joins
        failing, damage = self.supervisor.failing(), self._repair.status
        if node is None and damage is not None:
            trouble = "; ".join(filter(None, (damage.describe(), trouble)))
        if node is None:
            trouble = next(
                (task.describe(self.node_id) for task in failing if task.is_fatal), trouble
            )
        scrubbed = self._store.scrubbed_bytes
        return ServerView(
            self.node_id, self.config, self.engine, node, trouble, waits, failing, damage, scrubbed
        )

    async def examine(self, is_shown: Callable[[str], bool] = lambda _name: True) -> Facts:
        """Collect diagnostic facts from this server and all reachable ones."""
        seen = self.observed
        if seen.founded is None or self._diagnostics is None:
            return Facts(
                own=self.node_id,
                trouble=seen.trouble or "it has not joined a cluster yet",
                disks={self.node_id: seen.storage_state},
                damage=seen.damage,
            )
        return await self._diagnostics.facts(is_shown)

    async def usage(self) -> ClusterUsage:
        """Collect the resource usage of all reachable servers. Raises Unavailable until joined."""
        seen = self.observed
        if seen.founded is None or self._diagnostics is None:
            raise Unavailable(seen.trouble or f"{self.node_id} has not joined a cluster yet")
        return await self._diagnostics.usage()

    @property
    def _was_removed(self) -> bool:
        if self._identity is None or self._identity.known is None or self._repair.is_pending:
            return False
        own = self._identity.own
        return own is None or own.state == "removed"

    @property
    def _own(self) -> Identity:
        if self._identity is None:
            raise Unavailable(self._trouble or f"{self.node_id} is starting")
        return self._identity

    def _note_trouble(self, problem: KotobaError | str | None, line: str = "%s") -> None:
        """Record why this server cannot serve, and log a new reason once with format ``line``."""
        told = problem.detail if isinstance(problem, KotobaError) else problem
        if told is not None and told != self._trouble:
            log.warning(line, problem)
        self._trouble = told

    def _report(self) -> Report:
        """Describe this server to a peer that is bootstrapping."""
        initial_cluster = self._own.initial_cluster
        if initial_cluster is None:
            if self._bootstrap is None:
                raise Unavailable(f"{self.node_id} is starting")
            return self._bootstrap.report()
        own = self._own.own
        if own is None or own.state == "removed":
            raise Refused(REMOVED)
        return Report(
            member=own.profile,
            partition_count=initial_cluster.partition_count,
            replication_factor=initial_cluster.replication_factor,
            seen=initial_cluster.members,
            proposed=initial_cluster,
            founded=initial_cluster,
            admin_key=initial_cluster.admin_key,
            first_user_name=initial_cluster.first_user.name if initial_cluster.first_user else "",
            protocols=self.protocols
            if self._node is None
            else self._node.member_directory.protocols,
        )


def _is_over(deadline: float) -> bool:
    return asyncio.get_running_loop().time() + RETRY_DELAY_S >= deadline
