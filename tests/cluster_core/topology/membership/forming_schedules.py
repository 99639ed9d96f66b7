"""Random bootstrap schedules: lost and late responses, crashes, wiped disks, changed peers."""

import random
from collections.abc import Sequence

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Protocols
from cluster_core.topology.membership.bootstrap import (
    Adopt,
    Bootstrap,
    Found,
    InitialCluster,
    Join,
    Profile,
    Propose,
    Report,
    Wait,
)
from cluster_core.topology.membership.handshake import SPOKEN

__all__ = ["World", "meet_a_later_version"]

CONFIG = ClusterConfig()


def meet_a_later_version(seed: int) -> None:
    """An empty node asks to be let in by members whose program it would not understand."""
    own, other = Profile("new", "store", "new:1"), Profile("old", f"store {seed}", "old:1")
    initial_cluster = InitialCluster.of([other], CONFIG)
    newcomer = Bootstrap(own, ["old:1"], CONFIG, None)
    later = Protocols(SPOKEN.newest + 1, SPOKEN.newest + 2)
    newcomer.on_report("old:1", Report(other, 64, 3, founded=initial_cluster, protocols=later))
    decision = newcomer.next()
    assert isinstance(decision, Wait), "a node joins whom it does not understand"
    assert decision.problem is not None
    assert "the program of new is too old for that of old" in decision.problem


class Disk:
    """The persistent state of a server."""

    def __init__(self, store_id: str) -> None:
        self.store_id = store_id
        self.proposed: InitialCluster | None = None
        self.founded: InitialCluster | None = None


class World:
    """A few nodes, driven by one seed."""

    def __init__(self, seed: int, size: int, *, wipes: bool) -> None:
        self.random = random.Random(seed)
        self.names = [f"n{number}" for number in range(size)]
        self.wipes = wipes
        self.stores = 0
        self.disks = {name: self.new_disk() for name in self.names}
        self.machines: dict[str, Bootstrap] = {}
        self.late: list[tuple[str, str, Report]] = []
        self.founded: list[InitialCluster] = []
        self.joined: list[tuple[tuple[str, str], InitialCluster]] = []
        """Stores, told by name and id, that entered a cluster of others."""

    def new_disk(self) -> Disk:
        self.stores += 1
        return Disk(f"s{self.stores}")

    def start(self, name: str, peers: Sequence[str]) -> None:
        disk = self.disks[name]
        own = Profile(name, disk.store_id, name)
        self.machines[name] = Bootstrap(own, peers, CONFIG, disk.proposed)
        self.machines[name].on_silence()

    def report_of(self, name: str) -> Report | None:
        machine, disk = self.machines.get(name), self.disks[name]
        if machine is None:
            return None
        report = machine.report()
        if disk.founded is None:
            return report
        return Report(report.member, 64, 3, (), disk.proposed, disk.founded, protocols=SPOKEN)

    def decide(self, name: str) -> None:
        """A node does what it decides; a crash may come before or after each write."""
        machine, disk = self.machines[name], self.disks[name]
        decision = machine.next()
        if isinstance(decision, Wait) or self.crashes(name):
            return
        if isinstance(decision, Propose):
            assert disk.proposed is None
            disk.proposed = decision.initial_cluster
            if not self.crashes(name):
                machine.proposal_persisted(decision.initial_cluster)
            return
        self.enter(name, decision)
        self.crashes(name)

    def enter(self, name: str, decision: Found | Adopt | Join) -> None:
        """From now on the disk of ``name`` belongs to a cluster."""
        disk = self.disks[name]
        if isinstance(decision, Join):
            initial_cluster = self.disks[decision.addresses[0]].founded
            if initial_cluster is None:
                return  # who said so has lost its disk since
            self.joined.append(((name, disk.store_id), initial_cluster))
        else:
            initial_cluster = decision.initial_cluster
            named = initial_cluster.member(name)
            assert named is not None, f"{name} enters a cluster that does not know it"
            assert named.store_id == disk.store_id, f"{name} enters a cluster with another disk"
            self.founded.append(initial_cluster)
        disk.founded = initial_cluster

    def crashes(self, name: str) -> bool:
        if self.random.random() < 0.1:
            del self.machines[name]
            return True
        return False

    def step(self) -> None:
        name = self.random.choice(self.names)
        disk, roll = self.disks[name], self.random.random()
        if self.wipes and roll < 0.02:
            self.disks[name] = self.new_disk()
            self.machines.pop(name, None)
        elif name not in self.machines:
            self.start(name, self.some_peers() if self.random.random() < 0.5 else self.names)
        elif roll < 0.05:
            del self.machines[name]
        elif disk.founded is None:
            self.ask_one(name)
            self.deliver_late()
            if name in self.machines and self.random.random() < 0.5:
                self.decide(name)

    def some_peers(self) -> list[str]:
        return [name for name in self.names if self.random.random() < 0.6]

    def ask_one(self, name: str) -> None:
        machine = self.machines[name]
        if not machine.peers:
            return
        address = self.random.choice(machine.peers)
        report, roll = self.report_of(address), self.random.random()
        if report is None or roll < 0.1:
            machine.on_report(address, None)
        elif roll < 0.3:
            self.late.append((name, address, report))
        else:
            machine.on_report(address, report)

    def deliver_late(self) -> None:
        if self.late and self.random.random() < 0.3:
            name, address, report = self.late.pop(self.random.randrange(len(self.late)))
            if name in self.machines:
                self.machines[name].on_report(address, report)

    def check(self) -> None:
        cluster_of: dict[tuple[str, str], InitialCluster] = {}
        for initial_cluster in self.founded:
            for one in initial_cluster.members:
                first = cluster_of.setdefault((one.node_id, one.store_id), initial_cluster)
                assert first == initial_cluster, f"{one.node_id} is in two clusters"
        for store, initial_cluster in self.joined:
            assert cluster_of.setdefault(store, initial_cluster) == initial_cluster, (
                f"{store} is in two clusters"
            )

    def settle(self) -> None:
        """The network heals, nobody crashes, and all lists are right."""
        for name in self.names:
            self.start(name, self.names)
        for _ in range(6):
            for name in self.names:
                machine, disk = self.machines[name], self.disks[name]
                for address in machine.peers:
                    machine.on_report(address, self.report_of(address))
                decision = machine.next()
                if disk.founded is not None or isinstance(decision, Wait):
                    continue
                if isinstance(decision, Propose):
                    disk.proposed = decision.initial_cluster
                    machine.proposal_persisted(decision.initial_cluster)
                else:
                    self.enter(name, decision)
