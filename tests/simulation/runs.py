"""One run of the simulated cluster from a seed: trouble first, then rest, then the verdict."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Collection, Coroutine, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from cluster_core.common.config import ClusterConfig
from tests.simulation.checks.linearizability import check
from tests.simulation.checks.models import EntityModel
from tests.simulation.checks.past import compare_past
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.backups import Archivist
from tests.simulation.clients.bank import Bank, Teller
from tests.simulation.clients.cypher import Desk, Scribe
from tests.simulation.clients.detach import HUB_LIMITS, Hubs, Surveyor
from tests.simulation.clients.edge_batches import Loom, Weaver
from tests.simulation.clients.feed_reader import FeedReader
from tests.simulation.clients.indexes import Librarian
from tests.simulation.clients.unique_keys import OwnerModel, Registrar
from tests.simulation.clients.workload import Client, History
from tests.simulation.harness.chaos import Chaos
from tests.simulation.harness.id_collisions import few_ids
from tests.simulation.harness.world import SIM_CONFIG, World, simulate

__all__ = ["FORGETFUL", "Plan", "Run", "run"]

_RECOVERY_S: Final = 30.0
"""Of virtual time, in which a cluster without faults must be whole again."""
_TRACE_LINES: Final = 60

_IMPATIENT_MS: Final = 20
"""Of a coordinator's silence, after which others decide for it: its transactions are recovered
while it is still at work on them."""

FORGETFUL: Final = replace(
    SIM_CONFIG, replication=replace(SIM_CONFIG.replication, history_retention_ms=3_000)
)
"""Old versions are collected while a run goes on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """What a run is made of, beside its seed: the arguments of :func:`run`."""

    nodes: int = 3
    seconds: float = 15.0
    clients: int = 6
    tellers: int = 2
    surveyors: int = 0
    registrars: int = 0
    weavers: int = 0
    scribes: int = 0
    chaos: bool = True
    pace: float = 1.0
    impatient: bool = False
    ids: int = 0
    turnover: bool = False
    backups: bool = False
    only: tuple[str, ...] = ()

    def command(self, seed: int) -> str:
        """What plays ``seed`` again."""
        usual = Plan()
        words = [
            f" --{name} {getattr(self, name):g}"
            for name in (
                *("nodes", "seconds", "clients", "tellers", "surveyors", "registrars"),
                *("weavers", "scribes", "pace", "ids"),
            )
            if getattr(self, name) != getattr(usual, name)
        ]
        words += [" --impatient"] if self.impatient else []
        words += [" --turnover"] if self.turnover else []
        words += [" --backups"] if self.backups else []
        only = f" --only {','.join(self.only)}" if self.only else ""
        return f"python -m tests.simulation --first {seed}{''.join(words)}{only}"


@dataclass(frozen=True, slots=True)
class Run:
    """What is left of a run that held all it promised."""

    world: World
    history: History
    bank: Bank
    configurations: int
    """Changes of the groups' configurations."""
    hubs: Hubs
    loom: Loom
    desk: Desk

    @property
    def summary(self) -> str:
        events = self.history.events
        unknown = sum(1 for event in events if event.returned is None)
        return (
            f"seed {self.world.seed}: {self.world.loop.time():.0f} s of virtual time, "
            f"{len(events)} operations, {unknown} of unknown outcome, "
            f"{len(self.history.acknowledged)} writes acknowledged, "
            f"{len(self.bank.transactions)} transactions, "
            f"{len(self.desk.happened)} of scribes, "
            f"{self.configurations} changes of configurations"
        )


def run(
    seed: int,
    *,
    nodes: int = 3,
    seconds: float = 15.0,
    clients: int = 6,
    tellers: int = 2,
    surveyors: int = 0,
    registrars: int = 0,
    weavers: int = 0,
    scribes: int = 0,
    chaos: bool = True,
    pace: float = 1.0,
    impatient: bool = False,
    ids: int = 0,
    turnover: bool = False,
    backups: bool = False,
    only: Collection[str] = (),
) -> Run:
    """Run ``seed``. Raises an AssertionError that begins with the seed when anything is wrong.

    With more ``nodes`` than a partition has replicas, no node has all of them. ``only`` names the
    kinds of faults that are wanted (``chaos.py``). Every third seed forgets its past soon; every
    fifth is ``impatient``, and decides for coordinators that are still at work. With ``surveyors``
    a vertex with three edges is deleted in chunks (``detach.py``). ``registrars`` work with vertices
    by their unique keys (``unique_keys.py``). With ``ids`` there are no more
    different ones, so that entities meet whose CIDs begin alike (``id_collisions.py``). With
    ``turnover`` members come and go (``turnover.py``). ``weavers`` send batches of edges
    (``edge_batches.py``), ``scribes`` statements (``cypher.py``). With ``backups`` some are made all the
    while (``backups.py``).
    """
    plan = Plan(
        nodes=nodes,
        seconds=seconds,
        clients=clients,
        tellers=tellers,
        surveyors=surveyors,
        registrars=registrars,
        weavers=weavers,
        scribes=scribes,
        chaos=chaos,
        pace=pace,
        impatient=impatient,
        ids=ids,
        turnover=turnover,
        backups=backups,
        only=tuple(only),
    )
    config = _config(seed, impatient=impatient)
    if surveyors:
        config = replace(config, limits=HUB_LIMITS)
    banks: list[Bank] = []
    worlds: list[World] = []
    watches: list[Watch] = []
    history, registry = History(), History()
    hubs, loom, desk = Hubs(), Loom(), Desk()

    async def scenario(world: World) -> None:
        worlds.append(world)
        trouble = Chaos(world, pace=pace, turnover=turnover, only=only) if chaos else None
        banks.append(Bank(world, history))
        watches.append(Watch(world))
        workers: list[Client] = [
            Surveyor(hubs, world, history, f"surveyor{number}", home=world.nodes[number % nodes])
            for number in range(1, surveyors + 1)
        ]
        workers += [
            Weaver(loom, world, history, f"weaver{number}", home=world.nodes[number % nodes])
            for number in range(1, weavers + 1)
        ]
        workers += [Archivist(world, history, "archivist")] if backups else []
        registering = [
            Registrar(world, registry, f"registrar{number}", home=world.nodes[number % nodes])
            for number in range(1, registrars + 1)
        ]
        workers += [
            Scribe(desk, world, f"scribe{number}", home=world.nodes[number % nodes])
            for number in range(1, scribes + 1)
        ]
        await _live(
            banks[0],
            watches[0],
            trouble,
            workers,
            registering,
            Scribe(desk, world, "notary") if scribes else None,
            seconds=seconds,
            clients=clients,
            tellers=tellers,
        )
        if weavers:
            await Weaver(loom, world, history, "inspector", attempts=30).audit()
        if backups:
            await Archivist(world, history, "examiner").audit(watches[0].closed.versions)

    try:
        with few_ids(ids):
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
    return Run(world, history, banks[0], watches[0].chain.changes, hubs, loom, desk)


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
    registrars: Sequence[Registrar],
    notary: Scribe | None,
    *,
    seconds: float,
    clients: int,
    tellers: int,
) -> None:
    world, history = bank.world, bank.history
    world.start_all()
    await world.until_ready()
    if tellers:
        await Teller(bank, "founder", attempts=20).open_accounts()
    if registrars:
        await registrars[0].open()
    if notary is not None:
        await notary.open()
    until = world.loop.time() + seconds
    workers = [
        Client(world, history, f"client{number}", home=world.nodes[number % len(world.nodes)])
        for number in range(1, clients + 1)
    ]
    workers += [
        Teller(bank, f"teller{number}", home=world.nodes[number % len(world.nodes)])
        for number in range(1, tellers + 1)
    ]
    workers += [*specialists, *registrars]
    workers.append(Librarian(world, history, "librarian", home=world.random.choice(world.nodes)))
    reader = FeedReader(world, "reader", entities=world.seed % 2 == 0)
    following = asyncio.ensure_future(reader.run())
    tasks: list[Coroutine[Any, Any, None]] = [worker.run(until) for worker in workers]
    if trouble is not None:
        tasks.append(trouble.run(until))
    await asyncio.gather(*tasks)
    if trouble is not None:
        await trouble.end()
    if notary is not None:
        await world.until_ready(_RECOVERY_S)
        await notary.conclude()
    await _recover(bank, watch)
    if notary is not None:
        await notary.audit()
    await compare_past(world, history)
    await reader.finish(following, watch.closed.changes)
    watch.at_rest(history)


async def _recover(bank: Bank, watch: Watch) -> None:
    """Liveness: without faults, every node is ready and serves reads of everything, and writes."""
    world, history = bank.world, bank.history
    await world.until_ready(_RECOVERY_S)
    client = Client(world, history, "auditor", attempts=30)
    deadline = world.loop.time() + _RECOVERY_S
    for entity in list(history.entities):
        for node in world.nodes:
            assert await client.read(entity, node), f"{node.name} does not answer a strong read"
    if bank.accounts:
        for node in world.nodes:
            await Teller(bank, "supervisor", attempts=30).audit(node=node)
    for _ in world.nodes:
        assert await client.create_vertex() is not None, "no write is acknowledged"
    assert world.loop.time() < deadline, "the cluster is slow without any fault"
    await world.until(watch.indexes_are_settled, _RECOVERY_S, "indexes ready, or gone")
    await world.until(watch.is_level, _RECOVERY_S, "replicas level, no intent left")
    await world.until(
        lambda: watch.moves_are_settled() and watch.is_level(), _RECOVERY_S, "moves ended"
    )
