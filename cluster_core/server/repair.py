"""Repair of a damaged store: the server is replaced by a new member under the same name.

A store that may have lost acknowledged state must never vote or acknowledge again, so it is not
patched. Instead:

1. The server stops using the store and asks any member for a replacement, naming its store id.
2. The leader of the meta group confirms that every partition with a replica in that store has a
   leader and a quorum without it. By leader completeness, they hold every acknowledged write. It
   then marks the member as lost.
3. The server quarantines the store and joins with an empty one. It gets new replica ids, and each
   replica votes only after it has caught up. Until then, other replicas serve its reads.
4. When no partition lists the old member any more, the quarantined files are deleted.

Without such a quorum the server waits and leaves its files alone: they may be the last copy.
"""

import asyncio
import logging
import shlex
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.placements import Placements
from cluster_core.common.hlc import HybridClock
from cluster_core.common.ports import Transport, Volume
from cluster_core.common.reports.status import DamageStatus
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import META_GROUP, GroupId, NodeId, NodeName, partition_of_group
from cluster_core.coordinator.read.read_points import Reads
from cluster_core.errors import (
    InternalError,
    KotobaError,
    Refused,
)
from cluster_core.replication.messaging.methods import RAW, Method
from cluster_core.topology.membership.bootstrap import Profile
from cluster_core.topology.membership.members import MEMBERS_MAX, Damage, MemberList

__all__ = ["REPLACE", "Replacements", "StoreRepair", "damage_in"]

log = logging.getLogger("kotoba.repair")

REPLACE: Final = "replace"
"""The RPC method by which a server asks a member to approve replacing its damaged store."""

_QUORUM_CHECK_S: Final = 3.0
_CHECKS_PER_TURN: Final = 16
"""Each check may have to open its database."""
_CALL_TIMEOUT_S: Final = 5.0
_RETRY_S: Final = 0.5
_REPORT_REPAIRED_MS: Final = 3_600_000
"""A finished repair is reported for this long, counted from its start."""


class _Request(msgspec.Struct, array_like=True, frozen=True):
    cluster_id: str
    name: NodeName
    store_id: str
    cause: str


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_request: Final = msgspec.msgpack.Decoder(_Request).decode

_DECIDE: Final = Method("members.replace", RAW, RAW)


class StoreRepair:
    """The damaged server's side of a repair. ``peers`` are the addresses it was started with."""

    def __init__(
        self, name: NodeName, volume: Volume | None, transport: Transport, peers: Sequence[str]
    ) -> None:
        self.status: DamageStatus | None = None
        """From the detection of damage until this server has rejoined."""
        self.refusal: str | None = None
        """For damage that cannot be repaired, a message that says what it is and how to
        continue.
        """
        self._name = name
        self._volume = volume
        self._transport = transport
        self._peers = peers
        self._searchers: dict[str, None] = {}
        self._damaged: Identity | None = None

    @property
    def is_pending(self) -> bool:
        """True while the damaged store is still in place."""
        return self.status is not None and self.status.state != "repairing"

    def track(self, identity: Identity) -> None:
        """Keep the copy of the identity current, and delete a quarantine that has been replaced."""
        volume = self._volume
        if volume is None or identity.known is None:
            return
        volume.save_identity(identity.records(self._name))
        earlier = [
            one
            for one in identity.known.members.members
            if one.name == self._name and one.store_id != identity.store_id
        ]
        if earlier and all(one.state == "removed" for one in earlier) and volume.has_quarantine:
            log.warning("the repair is complete; the damaged store is deleted")
            volume.drop_quarantine()

    def on_search(self, address: str) -> None:
        """A member at ``address`` is looking for this server."""
        if self.is_pending and len(self._searchers) < MEMBERS_MAX:
            self._searchers[address] = None

    def begin(self, cause: str, identity: Identity | None) -> bool:
        """Record damage. Returns False if the other servers can never replace this one."""
        if identity is None or identity.known is None:
            identity = self._copied_identity()
        self._damaged = identity
        can_repair = self._volume is not None and _can_be_replaced(identity)
        self.status = DamageStatus(self._name, cause, "waiting" if can_repair else "unrepairable")
        found = f"the store of {self._name} is damaged: {cause}."
        if not can_repair:
            folder = "FOLDER" if self._volume is None else self._volume.location
            self.refusal = f"{found} {_salvage_advice(identity, folder)}"
        log.error("%s", self.refusal or f"{found} It will be rebuilt from the other servers.")
        return can_repair

    async def approval(self) -> None:
        """Ask the members in turn, until one confirms that the store may be given up."""
        identity, status = self._damaged, self.status
        assert identity is not None
        assert identity.initial_cluster is not None
        assert status is not None
        request = _Request(
            identity.initial_cluster.cluster_id, self._name, identity.store_id, status.cause
        )
        while (obstacle := await self._ask_members(identity, _encode(request))) is not None:
            if obstacle != status.obstacle:
                log.warning("the repair is waiting: %s", obstacle)
                status = self.status = msgspec.structs.replace(status, obstacle=obstacle)
            await asyncio.sleep(_RETRY_S)

    async def _ask_members(self, identity: Identity, request: bytes) -> str | None:
        """Returns None on approval, otherwise the most specific reason against it."""
        obstacle = "no other server answers"
        for address in dict.fromkeys([*self._searchers, *_addresses(identity), *self._peers]):
            try:
                await self._transport.call(address, REPLACE, request, timeout=_CALL_TIMEOUT_S)
            except Refused as error:
                obstacle = error.detail
            except KotobaError:
                continue
            else:
                return None
        return obstacle

    def quarantine(self) -> None:
        """Set the closed store aside. Only after :meth:`approval`."""
        assert self._volume is not None
        assert self._damaged is not None
        assert self.status is not None
        self.status = DamageStatus(self._name, self.status.cause, "repairing")
        self._volume.save_identity(self._damaged.records(self._name))
        self._volume.quarantine()
        log.warning("the damaged store is quarantined; this server rejoins with an empty one")

    def rejoin_as(self, own: Profile) -> tuple[Profile, list[str]]:
        """The profile and the peers with which an empty store looks for its cluster.

        After a quarantine it inherits what operators have set for its predecessor, and knows the
        members' addresses: started without peers, it must not bootstrap a new cluster.
        """
        has_quarantine = self._volume is not None and self._volume.has_quarantine
        before = self._copied_identity() if has_quarantine else None
        if before is None or before.own is None:
            return own, [*self._peers]
        own = msgspec.structs.replace(
            own, zone=before.own.zone, role=before.own.role, virtual_nodes=before.own.virtual_nodes
        )
        return own, [*self._peers, *self._searchers, *_addresses(before)]

    def finish(self) -> None:
        """This server serves again. The member list reports the rest of the repair."""
        self.status = self._damaged = None
        self._searchers.clear()

    def _copied_identity(self) -> Identity | None:
        records = {} if self._volume is None else self._volume.load_identity()
        return Identity.from_records(records, self._name)


def _can_be_replaced(identity: Identity | None) -> bool:
    """False if the cluster can never form a quorum without this server, or is unknown."""
    if identity is None or identity.initial_cluster is None or identity.known is None:
        return False
    if identity.own is None or identity.own.role == "witness" or identity.own.damage is not None:
        return True
    voters = {member.name for member in identity.known.members if member.role != "witness"}
    return min(len(voters), identity.initial_cluster.replication_factor) >= 3


def _salvage_advice(identity: Identity | None, folder: str) -> str:
    command = f"kotoba-cluster recover --data-dir={shlex.quote(folder)}"
    advice = f"To continue with what is readable, run: {command}"
    if identity is None or identity.known is None:
        return (
            "Its cluster is unknown. If other servers hold a majority, run `kotoba members remove "
            f"NAME --force` and start this one with an empty data folder. {advice}"
        )
    if len(list(identity.known.members)) > 1:
        return (
            "The other servers have no quorum without it. To continue with what is readable, stop "
            "all servers and recover them together, as `kotoba-cluster recover --help` shows"
        )
    return f"No other server has a copy. {advice}"


def _addresses(identity: Identity) -> list[str]:
    """The last known addresses of the other servers."""
    assert identity.known is not None
    places, own = identity.known.places, identity.own
    return [
        places[one.node_id].for_peers if one.node_id in places else one.profile.address_for_peers
        for one in identity.known.members
        if own is None or one.name != own.name
    ]


def damage_in(members: MemberList, now_ms: int) -> list[DamageStatus]:
    """The repairs that are under way or finished recently."""
    return [
        DamageStatus(one.name, one.damage.cause, "repaired" if is_done else "repairing")
        for one in members.members
        if one.damage is not None
        if not (is_done := one.state == "removed")
        or now_ms < one.damage.reported_ms + _REPORT_REPAIRED_MS
    ]


class Replacements:
    """The healthy members' side of a repair: decides whether a damaged store may be discarded."""

    def __init__(
        self,
        meta: MetaGroup,
        members: Members,
        placements: Placements,
        reads_of: Callable[[GroupId], Reads],
        clock: HybridClock,
        cluster_id: str,
    ) -> None:
        self._meta = meta
        self._members = members
        self._placements = placements
        self._reads_of = reads_of
        self._clock = clock
        self._cluster_id = cluster_id
        meta.serve(_DECIDE, self._decide)

    async def serve(self, body: bytes, certified: NodeName | None) -> bytes:
        """Answer the call ``REPLACE``. Raises a KotobaError unless the store may be given up."""
        request = _decode_request(body)
        if request.cluster_id != self._cluster_id:
            raise Refused("the other servers belong to another cluster")
        if certified not in (None, request.name):
            raise Refused(f"the certificate is that of {certified}, not of {request.name}")
        try:
            return await self._meta.ask(_DECIDE, body, within(_QUORUM_CHECK_S + 1))
        except Refused, InternalError:
            raise
        except KotobaError:
            raise Refused("the other servers have no quorum without it") from None

    async def _decide(self, peer: NodeId, body: bytes) -> bytes:
        request = _decode_request(body)
        _, evaluation = self._meta.leading()
        # A second quarantine replaces the first, so unfinished earlier repairs count as well.
        newest = self._members.newest(evaluation)
        await self._require_quorums_without(
            {one.node_id for one in newest.members if one.name == request.name}
        )
        damage = Damage(request.cause, self._clock.time_of_day_ms())
        await self._members.change(
            lambda members: members.lose_to_damage(request.name, request.store_id, damage)
        )
        return b""

    async def _require_quorums_without(self, stores: set[NodeId]) -> None:
        """A linearizable read proves a quorum, since the damaged store no longer takes part."""
        self._placements.refresh()
        groups = [
            group
            for group, table in self._placements.tables.items()
            if group != META_GROUP and not stores.isdisjoint(table.members.values())
        ]
        checks = []
        async with asyncio.TaskGroup() as tasks:
            for group in groups:
                checks.append(tasks.create_task(self._has_quorum(group, within(_QUORUM_CHECK_S))))
                if not len(checks) % _CHECKS_PER_TURN:
                    await give_way()
        confirmed = [check.result() for check in checks]
        if missing := confirmed.count(False):
            raise Refused(f"{missing} of its partitions have no quorum without it")

    async def _has_quorum(self, group: GroupId, deadline: float) -> bool:
        try:
            await self._reads_of(group).strong(partition_of_group(group), deadline)
        except KotobaError:
            return False
        return True
