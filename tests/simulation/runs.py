"""One randomized simulation run: workloads under fault injection, recovery, then final checks."""

import asyncio
import traceback
from collections.abc import Callable, Collection, Coroutine, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from typing import Any, Final

from cluster_core.common.config import ClusterConfig
from tests.simulation.checks.attempts import bounded_attempts
from tests.simulation.checks.invariants.column_coherence import ColumnCoherence
from tests.simulation.checks.linearizability import check
from tests.simulation.checks.models import EntityModel
from tests.simulation.checks.past import compare_past
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.backups import BackupClient
from tests.simulation.clients.bank import Bank, BankClient
from tests.simulation.clients.cypher import (
    CachedReader,
    CypherClient,
    CypherHistory,
    ShardedReader,
)
from tests.simulation.clients.detach import HUB_LIMITS, DetachClient, Hubs
from tests.simulation.clients.edge_batches import EdgeBatchClient, EdgeBatchHistory
from tests.simulation.clients.feed_reader import FeedReader
from tests.simulation.clients.indexes import IndexClient
from tests.simulation.clients.isolation import IsolationClient, IsolationHistory
from tests.simulation.clients.neighbour import Neighbour
from tests.simulation.clients.search import SearchClient, search_clients_of
from tests.simulation.clients.unique_keys import OwnerModel, UniqueKeyClient
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.eager_cache import eager_cache
from tests.simulation.harness.eager_search import eager_search
from tests.simulation.harness.eager_spans import eager_spans
from tests.simulation.harness.forced_sharding import forced_sharding
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.large_statements import low_thresholds, with_small_segments
from tests.simulation.harness.lost_claims import drop_claims
from tests.simulation.harness.timed_slices import timed_slices
from tests.simulation.harness.world import SIM_CONFIG, World, simulate

__all__ = ["FORGETFUL", "Plan", "Run", "run"]

_RECOVERY_S: Final = 30.0
"""Virtual time within which the cluster must recover once all faults have ended."""
_TRACE_LINES: Final = 60

_IMPATIENT_MS: Final = 20
"""A coordinator timeout so short that recovery races with coordinators that are still working."""

_NEIGHBOUR_PARTITIONS: Final = 3
"""Not a multiple of the tenant's count, so that a modulus without the offset goes wrong."""

FORGETFUL: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=3_000)
)
"""A configuration with short retention, so that MVCC garbage collection happens during a run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The parameters of a run other than its seed: the arguments of :func:`run`."""

    nodes: int = 3
    seconds: float = 15.0
    clients: int = 6
    bank_clients: int = 2
    detach_clients: int = 0
    unique_key_clients: int = 0
    edge_batch_clients: int = 0
    cypher_clients: int = 0
    isolation_clients: int = 0
    cached_readers: int = 0
    search_clients: int = 0
    chaos: bool = True
    pace: float = 1.0
    impatient: bool = False
    ids: int = 0
    turnover: bool = False
    backups: bool = False
    large_statements: bool = False
    tenant: bool = False
    sharded: bool = False
    only: tuple[str, ...] = ()

    def command(self, seed: int) -> str:
        """Return the command line that replays ``seed`` with this plan."""
        usual = Plan()
        words = [
            f" --{name.replace('_', '-')} {getattr(self, name):g}"
            for name in (
                *(
                    "nodes",
                    "seconds",
                    "clients",
                    "bank_clients",
                    "detach_clients",
                    "unique_key_clients",
                ),
                *("edge_batch_clients", "cypher_clients", "cached_readers", "search_clients"),
                *("isolation_clients", "pace", "ids"),
            )
            if getattr(self, name) != getattr(usual, name)
        ]
        words += [" --impatient"] if self.impatient else []
        words += [" --turnover"] if self.turnover else []
        words += [" --backups"] if self.backups else []
        words += [" --large-statements"] if self.large_statements else []
        words += [" --tenant-every 1"] if self.tenant else []
        words += [" --sharded-every 1"] if self.sharded else []
        only = f" --only {','.join(self.only)}" if self.only else ""
        return f"python -m tests.simulation --first {seed}{''.join(words)}{only}"


@dataclass(frozen=True, slots=True)
class Run:
    """The final state and the histories of a run that passed all checks."""

    world: World
    history: History
    bank: Bank
    configurations: int
    """The number of Raft configuration changes in all groups."""
    hubs: Hubs
    edge_history: EdgeBatchHistory
    cypher_history: CypherHistory
    isolation_history: IsolationHistory
    columns: ColumnCoherence
    segmented: int
    """The number of transactions that committed in segments."""
    searches: int
    """The number of searches that were compared with a scan."""

    @property
    def summary(self) -> str:
        events = self.history.events
        unknown = sum(1 for event in events if event.returned is None)
        return (
            f"seed {self.world.seed}: {self.world.loop.time():.0f} s of virtual time, "
            f"{len(events)} operations, {unknown} of unknown outcome, "
            f"{len(self.history.acknowledged)} writes acknowledged, "
            f"{len(self.bank.transactions)} transactions, "
            f"{len(self.cypher_history.happened)} of scribes, "
            f"{self.isolation_history.read_committed} under read committed, "
            f"{self.segmented} in segments, "
            f"{self.configurations} changes of configurations"
        )


@eager_spans()
def run(
    seed: int,
    *,
    nodes: int = 3,
    seconds: float = 15.0,
    clients: int = 6,
    bank_clients: int = 2,
    detach_clients: int = 0,
    unique_key_clients: int = 0,
    edge_batch_clients: int = 0,
    cypher_clients: int = 0,
    isolation_clients: int = 0,
    cached_readers: int = 0,
    search_clients: int = 0,
    chaos: bool = True,
    pace: float = 1.0,
    impatient: bool = False,
    ids: int = 0,
    turnover: bool = False,
    backups: bool = False,
    large_statements: bool = False,
    tenant: bool = False,
    sharded: bool = False,
    only: Collection[str] = (),
) -> Run:
    """Run ``seed``. Any failure raises an AssertionError whose message starts with the seed.

    Every third seed uses a short history retention, and every fifth is ``impatient``. Every seventh
    upgrades to a simulated next cluster version, except with ``only``, ``turnover`` or
    ``tenant``. With ``cypher_clients`` or ``isolation_clients``, every second seed drops claims at
    random, and half of either kind have ``lock_waits=yield``.

    - ``nodes``: the number of servers. Above the replication factor, no server has all partitions.
    - ``only``: the kinds of faults to inject (``chaos.py``).
    - ``impatient``: recover transactions whose coordinators are still working.
    - ``ids``: the number of distinct entity ids, to force collisions (``id_collisions.py``).
    - ``turnover``: servers join and leave (``turnover.py``).
    - ``backups``: take backups throughout the run (``backups.py``).
    - ``large_statements``: statements commit as write sets and in segments, and delete hubs
      (``large_statements.py``).
    - ``tenant``: the workloads use a second database, beside a busy ``neo4j`` (``neighbour.py``).
    - ``sharded``: servers keep properties and search indexes only for their own replicas, and
      with an even seed send small answers (``forced_sharding.py``).
    - ``detach_clients`` delete vertices with three or more edges in chunks (``detach.py``).
    - ``unique_key_clients`` address vertices by unique key (``unique_keys.py``).
    - ``edge_batch_clients`` send batches of edges (``edge_batches.py``).
    - ``cypher_clients`` send Cypher statements (``cypher.py``).
    - ``isolation_clients`` run transactions at both isolation levels (``isolation.py``).
    - ``cached_readers`` send Cypher reads. With any, all reads use the column cache
      (``eager_cache.py``).
    - ``search_clients`` use vector and full-text indexes (``search.py``).
    """
    plan = Plan(
        nodes=nodes,
        seconds=seconds,
        clients=clients,
        bank_clients=bank_clients,
        detach_clients=detach_clients,
        unique_key_clients=unique_key_clients,
        edge_batch_clients=edge_batch_clients,
        cypher_clients=cypher_clients,
        isolation_clients=isolation_clients,
        cached_readers=cached_readers,
        search_clients=search_clients,
        chaos=chaos,
        pace=pace,
        impatient=impatient,
        ids=ids,
        turnover=turnover,
        backups=backups,
        large_statements=large_statements,
        tenant=tenant,
        sharded=sharded,
        only=tuple(only),
    )
    config = _config(seed, impatient=impatient)
    if detach_clients:
        config = replace(config, limits=HUB_LIMITS)
    if large_statements:
        config = replace(config, limits=with_small_segments(config.limits))
    takes_locks = cypher_clients or isolation_clients
    if takes_locks and seed % 4 < 2:
        config = replace(config, limits=replace(config.limits, lock_waits="yield"))
    if tenant:
        config = replace(config, partition_count=_NEIGHBOUR_PARTITIONS)
    banks: list[Bank] = []
    worlds: list[World] = []
    watches: list[Watch] = []
    searchers: list[SearchClient] = []
    history, registry, isolation_history = History(), History(), IsolationHistory()
    hubs, edge_history, cypher_history = (
        Hubs(with_cypher=large_statements),
        EdgeBatchHistory(),
        CypherHistory(),
    )

    reader = ShardedReader if sharded and cached_readers else CachedReader

    async def scenario(world: World) -> None:
        worlds.append(world)
        if tenant:
            world.use_tenant(SIM_CONFIG.partition_count)
        trouble = Chaos(world, pace=pace, turnover=turnover, only=only) if chaos else None
        if trouble is not None and not (only or turnover or tenant) and seed % 7 == 5:
            trouble.hold_back_version()
        banks.append(Bank(world, history))
        watches.append(Watch(world))
        workers: list[Client] = [
            DetachClient(
                hubs, world, history, f"surveyor{number}", home=world.nodes[number % nodes]
            )
            for number in range(1, detach_clients + 1)
        ]
        workers += [
            EdgeBatchClient(
                edge_history, world, history, f"weaver{number}", home=world.nodes[number % nodes]
            )
            for number in range(1, edge_batch_clients + 1)
        ]
        workers += [BackupClient(world, history, "archivist")] if backups else []
        registering = [
            UniqueKeyClient(world, registry, f"registrar{number}", home=world.nodes[number % nodes])
            for number in range(1, unique_key_clients + 1)
        ]
        workers += [
            CypherClient(cypher_history, world, f"scribe{number}", home=world.nodes[number % nodes])
            for number in range(1, cypher_clients + 1)
        ]
        workers += [
            reader(cypher_history, world, f"viewer{number}", home=world.nodes[-number % nodes])
            for number in range(1, cached_readers + 1)
        ]
        workers += [
            IsolationClient(isolation_history, world, f"clerk{number}")
            for number in range(1, isolation_clients + 1)
        ]
        notaries: list[CypherClient] = []
        if cypher_clients or cached_readers:
            notaries.append(reader(cypher_history, world, "notary"))
        if isolation_clients:
            notaries.append(IsolationClient(isolation_history, world, "controller"))
        searchers.extend(search_clients_of(world, history, search_clients))
        workers += searchers
        drops_claims = chaos and takes_locks and seed % 2
        await _live(
            banks[0],
            watches[0],
            trouble,
            workers,
            registering,
            notaries,
            seconds=seconds,
            clients=clients,
            bank_clients=bank_clients,
            on_drop=attempts.count_loss if drops_claims else None,
        )
        if edge_batch_clients:
            await EdgeBatchClient(edge_history, world, history, "inspector", attempts=30).audit()
        if backups:
            await BackupClient(world, history, "examiner").audit(watches[0].closed.versions)

    try:
        with (
            few_ids(ids),
            bounded_attempts() as attempts,
            eager_cache(for_writes=True) if cached_readers else nullcontext(),
            eager_search() if search_clients else nullcontext(),
            forced_sharding(small_answers=seed % 2 == 0) if sharded else nullcontext(),
            timed_slices(seed) if large_statements and seed % 3 == 1 else nullcontext(),
            low_thresholds() if large_statements else nullcontext(),
        ):
            world = simulate(seed, scenario, nodes=nodes, config=config)
        assert not world.failures, "\n".join(world.failures)
        result = check(history.with_cascades(), EntityModel())
        assert result.ok, result.report
        result = check(registry.events, OwnerModel())
        assert result.ok, result.report
        banks[0].check()
    except Exception as error:
        tail = "\n".join(worlds[0].trace[-_TRACE_LINES:]) if worlds else ""
        where = "".join(traceback.format_tb(error.__traceback__)[-2:])
        raise AssertionError(
            f"seed {seed}: {error!r}\n{where}"
            f"replay: {plan.command(seed)}\n"
            f"the end of its trace:\n{tail}"
        ) from error
    chain, columns = watches[0].chain, watches[0].columns
    segmented = sum(map(bool, watches[0].segments.outcomes.values()))
    return Run(
        world,
        history,
        banks[0],
        chain.changes,
        hubs,
        edge_history,
        cypher_history,
        isolation_history,
        columns,
        segmented,
        sum(one.compared for one in searchers),
    )


def _config(seed: int, *, impatient: bool) -> ClusterConfig:
    config = FORGETFUL if seed % 3 == 2 else SIM_CONFIG
    if not impatient and seed % 5 != 4:
        return config
    replication = replace(
        config.replication, coordinator_silence_ms=_IMPATIENT_MS, sweep_interval_ms=_IMPATIENT_MS
    )
    return replace(config, replication=replication)


async def _live(
    bank: Bank,
    watch: Watch,
    trouble: Chaos | None,
    specialists: Sequence[Client],
    unique_key_clients: Sequence[UniqueKeyClient],
    notaries: Sequence[CypherClient],
    *,
    seconds: float,
    clients: int,
    bank_clients: int,
    on_drop: Callable[[], None] | None,
) -> None:
    world, history = bank.world, bank.history
    world.start_all()
    await world.until_ready()
    if world.database:
        await world.create_tenant()
    if bank_clients:
        await BankClient(bank, "founder", attempts=20).open_accounts()
    if unique_key_clients:
        await unique_key_clients[0].open()
    for notary in notaries:
        await notary.open()
    until = world.loop.time() + seconds
    workers = [
        Client(world, history, f"client{number}", home=world.nodes[number % len(world.nodes)])
        for number in range(1, clients + 1)
    ]
    workers += [
        BankClient(bank, f"teller{number}", home=world.nodes[number % len(world.nodes)])
        for number in range(1, bank_clients + 1)
    ]
    workers += [*specialists, *unique_key_clients]
    workers.append(IndexClient(world, history, "librarian", home=world.random.choice(world.nodes)))
    reader = FeedReader(world, "reader", entities=world.seed % 2 == 0)
    following = asyncio.ensure_future(reader.run())
    tasks: list[Coroutine[Any, Any, None]] = [worker.run(until) for worker in workers]
    neighbours = [Neighbour(world)] if world.database else []
    tasks += [neighbour.run(until) for neighbour in neighbours]
    if trouble is not None:
        tasks.append(trouble.run(until))
    if on_drop is not None:
        tasks.append(drop_claims(world, until, on_drop))
    await asyncio.gather(*tasks)
    if trouble is not None:
        await trouble.end()
    for notary in notaries:
        await world.until_ready(_RECOVERY_S)
        await notary.conclude()
    await _recover(bank, watch)
    for notary in notaries:
        await notary.audit()
    for neighbour in neighbours:
        await neighbour.audit(world.nodes[0])
    await compare_past(world, history)
    await reader.finish(following, watch.closed.changes)
    watch.at_rest(history)


async def _recover(bank: Bank, watch: Watch) -> None:
    """Check liveness: without faults, all servers get ready, reads and writes succeed."""
    world, history = bank.world, bank.history
    await world.until_ready(_RECOVERY_S)
    client = Client(world, history, "auditor", attempts=30)
    deadline = world.loop.time() + _RECOVERY_S
    for entity in list(history.entities):
        for node in world.nodes:
            assert await client.read(entity, node), f"{node.name} does not answer a strong read"
    if bank.accounts:
        for node in world.nodes:
            await BankClient(bank, "supervisor", attempts=30).audit(node=node)
    for _ in world.nodes:
        assert await client.create_vertex() is not None, "no write is acknowledged"
    assert world.loop.time() < deadline, "the cluster is slow without any fault"
    await world.until(watch.indexes_are_settled, _RECOVERY_S, "indexes ready, or gone")
    await world.until(
        watch.is_finished, _RECOVERY_S, "replicas level, no intent left, nor a record"
    )
    await world.until(
        lambda: watch.moves_are_settled() and watch.is_level(), _RECOVERY_S, "moves ended"
    )
