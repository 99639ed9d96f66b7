"""Mutants of membership changes: joining, draining and removing servers."""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress

import pytest
from msgspec.structs import replace

from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import MemberDirectory
from cluster_core.catalog.servers.members import Members
from cluster_core.common.ports import Engine, Hello, Random
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import META_GROUP, GroupId, NodeId, NodeName
from cluster_core.errors import KotobaError, Refused
from cluster_core.jobs.rebalance import rebalancer
from cluster_core.replication.clock_skew import ClockSkewMonitor
from cluster_core.replication.replica import Replica
from cluster_core.server import bootstrap
from cluster_core.server.join import JoinProgress
from cluster_core.server.server import Server
from cluster_core.topology.membership.bootstrap import Bootstrap, Join, Profile
from cluster_core.topology.membership.members import MemberList
from cluster_core.topology.placement import balance, zones
from cluster_core.topology.placement.balance import Shortfall
from cluster_core.topology.placement.layout import Holder
from cluster_core.topology.placement.rereplication import _Rereplication
from cluster_core.topology.placement.table import GroupTable
from tests.cluster_core.topology.membership.forming_schedules import meet_a_later_version
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.mutants.of_membership import form_at_random
from tests.simulation.schedules.members import (
    ask_twice_to_join,
    change_the_list_in_vain,
    drain_two_of_four,
    force_out_whom_a_partition_needs,
    join_an_hour_ahead,
    join_and_rest,
    lose_the_disk_of_the_first,
    lose_the_second_node,
    move_everybody,
    replace_a_disk,
    restart_the_first_an_hour_ahead,
    sleep_while_all_voters_leave,
    start_whom_nobody_counts,
)
from tests.simulation.schedules.zones import lose_the_largest_region

__all__ = ["MUTANTS"]


def keeps_identity_on_rejoin(patch: pytest.MonkeyPatch) -> None:
    """A server that rejoins keeps its old member identity and replica ids."""
    join = MemberList._with_new

    def again(self: MemberList, profile: Profile) -> MemberList:
        for member in self.members:
            if member.name == profile.node_id:
                back = replace(member, profile=profile, state="joining")
                members = tuple(back if one is member else one for one in self.members)
                return replace(self, version=self.version + 1, members=members)
        return join(self, profile)

    patch.setattr(MemberList, "_with_new", again)


def recomputes_initial_placement(patch: pytest.MonkeyPatch) -> None:
    """A joining server computes a different initial placement and uses it."""
    decode = bootstrap._decode_admission

    def mutated(body: bytes) -> bootstrap._Admission:
        admission = decode(body)
        meta, *partitions = admission.initial_cluster.groups
        initial_cluster = replace(admission.initial_cluster, groups=(meta, *reversed(partitions)))
        return replace(admission, initial_cluster=initial_cluster)

    patch.setattr(bootstrap, "_decode_admission", mutated)


def joins_half_upgraded(patch: pytest.MonkeyPatch) -> None:
    """A server joins even if its protocol version is too old for the members."""
    patch.setattr(Bootstrap, "_too_old", lambda self: None)


def admits_twice(patch: pytest.MonkeyPatch) -> None:
    """A server that repeats its join request is admitted as a second member."""
    patch.setattr(MemberList, "admit", lambda self, profile, heard: self._with_new(profile))


def joins_after_proposing(patch: pytest.MonkeyPatch) -> None:
    """A server that has agreed to bootstrap a cluster joins another existing cluster."""
    decide = Bootstrap.next

    def eager(self: Bootstrap) -> object:
        members = self._members_heard()
        return Join(members) if members and self._adoptable() is None else decide(self)

    patch.setattr(Bootstrap, "next", eager)


def bootstraps_a_second_cluster(patch: pytest.MonkeyPatch) -> None:
    """An empty server without peers ignores the members that search for it."""
    patch.setattr(Bootstrap, "on_search", lambda self, address: None)


def joins_despite_clock_skew(patch: pytest.MonkeyPatch) -> None:
    """A joining server becomes a member regardless of its clock skew."""

    async def hasty(self: JoinProgress) -> str:
        self._members.refresh()
        with suppress(KotobaError):
            await self._members.arrive(within(2))
        return "about to serve"

    patch.setattr(JoinProgress, "_arrive", hasty)


def measures_skew_against_first_server(patch: pytest.MonkeyPatch) -> None:
    """Clock skew is judged against the first server instead of the current members."""
    begin = ClockSkewMonitor.__init__

    def narrow(self: ClockSkewMonitor, *parts: object, **more: object) -> None:
        begin(self, *parts, **more)  # type: ignore[arg-type]
        judges = self._judges
        self._judges = lambda: [*judges()][:1]

    patch.setattr(ClockSkewMonitor, "__init__", narrow)


def fills_one_zone(patch: pytest.MonkeyPatch) -> None:
    """All voters of a partition may be placed in one zone."""
    patch.setattr(zones, "most_in_one", lambda voters, zones=0: voters)


def promotes_one_by_one(patch: pytest.MonkeyPatch) -> None:
    """A group grows from one voter to two."""

    def widen(self: _Rereplication) -> None:
        heir = self._heir(self._voters, len(self._voters) + 1)
        if heir is not None and len(self._voters) < self._nodes.replication_factor:
            self._voters.append(heir)

    patch.setattr(_Rereplication, "_widen", widen)


def drops_messages_of_new_replicas(patch: pytest.MonkeyPatch) -> None:
    """A server accepts meta group messages only from replicas listed in its own log."""
    follow = Server._follow_members

    def by_the_log(self: Server) -> None:
        follow(self)
        meta = self.host.find(META_GROUP)
        if meta is not None:
            meta.members = self.members.applied.meta_table().members

    patch.setattr(Server, "_follow_members", by_the_log)


def exchanges_no_addresses(patch: pytest.MonkeyPatch) -> None:
    """Servers do not exchange their addresses."""
    patch.setattr(MemberDirectory, "_learn_places", lambda self, places: None)


def publishes_uncommitted_membership(patch: pytest.MonkeyPatch) -> None:
    """A membership change is published when it is proposed, before it is applied."""
    put = Members._put

    async def hasty(self: Members, replica: Replica, before: MemberList, after: MemberList) -> None:
        self._member_directory.learn(after)
        await put(self, replica, before, after)

    patch.setattr(Members, "_put", hasty)


def ignores_concurrent_drains(patch: pytest.MonkeyPatch) -> None:
    """Each drain is checked as if no other server were leaving."""
    whole = balance.shortfall

    def alone(
        holders: Iterable[Holder], tables: Mapping[GroupId, GroupTable], leaving: Collection[NodeId]
    ) -> Shortfall | None:
        found = [
            whole(
                [
                    replace(one, standing="place") if one.standing == "draining" else one
                    for one in holders
                ],
                tables,
                [node],
            )
            for node in leaving
        ]
        return next((one for one in found if one is not None), None)

    patch.setattr(rebalancer, "shortfall", alone)


def refuses_a_returning_voter(patch: pytest.MonkeyPatch) -> None:
    """A server declared lost is refused although it is back and still a voter."""
    greet = MemberDirectory.on_hello

    def strict(self: MemberDirectory, theirs: Hello, certified: NodeName | None) -> int:
        member = self.members.find(theirs.node_id)
        if member is not None and member.state == "lost":
            raise Refused("it is lost")
        return greet(self, theirs, certified)

    patch.setattr(MemberDirectory, "on_hello", strict)


def restarts_empty_after_removal(patch: pytest.MonkeyPatch) -> None:
    """A removed server starts over as if its data folder were empty."""
    load = Identity.load

    async def mutated(_: type, engine: Engine, name: NodeName, random: Random) -> Identity:
        identity = await load(engine, name, random)
        if identity.own is not None and identity.own.state == "removed":
            identity.store_id = random.randbytes(16).hex()
            identity.proposed = identity.initial_cluster = identity.known = None
        return identity

    patch.setattr(Identity, "load", classmethod(mutated))


MUTANTS = [
    Mutant(
        broken=keeps_identity_on_rejoin,
        area="Membership",
        rule="a member is one store, and replica ids are never reused",
        scenario=Everywhere(replace_a_disk),
        checker="clock monotonicity",
        within=3,
    ),
    Mutant(
        broken=recomputes_initial_placement,
        area="Membership",
        rule="the initial placement is computed once and stored",
        scenario=Everywhere(join_and_rest),
        checker="settled placement",
        within=3,
    ),
    Mutant(
        broken=joins_half_upgraded,
        area="Membership",
        rule="a server with too old a protocol does not join",
        scenario=meet_a_later_version,
        checker="forming schedules",
        within=1,
    ),
    Mutant(
        broken=admits_twice,
        area="Membership",
        rule="a store that asks twice to join is one member",
        scenario=Everywhere(ask_twice_to_join),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=joins_after_proposing,
        area="Membership",
        rule="a server that has proposed a cluster joins no other",
        scenario=form_at_random,
        checker="forming schedules",
        first=235,
        within=20,
    ),
    Mutant(
        broken=bootstraps_a_second_cluster,
        area="Membership",
        rule="an empty server without peers waits to be found first",
        scenario=Everywhere(lose_the_disk_of_the_first, nodes=1),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=joins_despite_clock_skew,
        area="Membership",
        rule="a server with a skewed clock does not become a member",
        scenario=Everywhere(join_an_hour_ahead, nodes=1),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=measures_skew_against_first_server,
        area="Membership",
        rule="clock skew is judged by a majority of the current members",
        scenario=Everywhere(restart_the_first_an_hour_ahead, nodes=1),
        checker="clock bounds",
        within=3,
    ),
    Mutant(
        broken=fills_one_zone,
        area="Membership",
        rule="every partition survives the loss of one zone of three",
        scenario=Everywhere(lose_the_largest_region, nodes=6),
        checker="liveness",
        message="every partition has a leader again",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=promotes_one_by_one,
        area="Membership",
        rule="voters go from one to three, never through two",
        scenario=Everywhere(lose_the_second_node, nodes=1),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=drops_messages_of_new_replicas,
        area="Membership",
        rule="a lagging server accepts meta replicas that it does not know",
        scenario=Everywhere(sleep_while_all_voters_leave, nodes=1),
        checker="liveness",
        message="it has heard",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=exchanges_no_addresses,
        area="Membership",
        rule="servers exchange their addresses",
        scenario=Everywhere(move_everybody),
        checker="liveness",
        message=r"node\d ready",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=publishes_uncommitted_membership,
        area="Membership",
        rule="only an applied member list is published",
        scenario=Everywhere(change_the_list_in_vain),
        checker="member lists",
        within=3,
    ),
    Mutant(
        broken=ignores_concurrent_drains,
        area="Membership",
        rule="concurrent drains are checked together",
        scenario=Everywhere(drain_two_of_four, nodes=4),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=refuses_a_returning_voter,
        area="Membership",
        rule="a server declared lost votes until it is removed",
        scenario=Everywhere(force_out_whom_a_partition_needs, nodes=5),
        checker="liveness",
        message=r"node\d is removed",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=restarts_empty_after_removal,
        area="Membership",
        rule="a removed server keeps its folder and serves nothing",
        scenario=Everywhere(start_whom_nobody_counts, nodes=4),
        checker="schedule",
        within=3,
    ),
]
