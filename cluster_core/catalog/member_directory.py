"""Who the members are, and where, as far as this node has heard.

The meta group's log decides about the member list and brings it to every member. That takes
somebody to hear, though. A node that slept while all others were replaced knows nobody who is still
there, and after all have moved to new addresses no quorum could record them. So what is known is
also told from node to node:

- A hello names the version of its sender's list. Who has an older one asks for the newer. Only what
  somebody has *applied* is told: else a member would obey a removal that never happened.
- Addresses are hints. Each member says where it is, and which of its starts this is; what is newest
  counts.
- While somebody is missing, a node asks whom they know: at the addresses that it was given as
  ``--peers``, and those whom it hears.
- A member that is heard is nowhere else, and it is where its latest start was. Who says otherwise
  runs on a copy of its disk: a machine was moved, say, and the old one is switched on once more.
  Both would count as one replica, in turns; and what a copy has heard of the members may be of a
  world where somebody only tried out how to do without them. So nothing that it says is heeded.

All of it is on the disk, so that a node which starts anew dials those whom it knew last.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.ports import Hello, Peer, Protocols, Random, Transport
from cluster_core.common.supervision import spawn
from cluster_core.common.types import Address, NodeId, NodeName, ReplicaId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, Refused, Unavailable
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.membership.handshake import judge
from cluster_core.topology.membership.members import MemberList

__all__ = ["ACQUAINT", "Endpoints", "KnownMembers", "MemberDirectory"]

log = logging.getLogger("kotoba.members")

ACQUAINT: Final = "acquaint"
"""The name of the call that carries an introduction."""

ASK_EVERY_S: Final = 1.0
"""While members are missing; more and more seldom while it is the same ones."""
ASK_EVERY_S_MAX: Final = 4.0
ASK_TIMEOUT_S: Final = 1.0


class Endpoints(msgspec.Struct, array_like=True, frozen=True):
    """Where a member is, and since which start of its store: the latest counts, whatever clocks
    say."""

    start: int
    address: Address
    peer_address: Address | None = None
    bolt_address: Address | None = None

    @property
    def for_peers(self) -> str:
        return self.peer_address or self.address


class KnownMembers(msgspec.Struct, array_like=True, frozen=True):
    """What a node knows of the others, as it is persisted and told."""

    members: MemberList
    places: dict[NodeId, Endpoints] = {}


class _Introduction(msgspec.Struct, array_like=True, frozen=True):
    """``known``: without members where the other side has a list that is no older."""

    cluster_id: str
    version: int
    places: dict[NodeId, Endpoints]
    members: MemberList | None = None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Introduction).decode


class MemberDirectory:
    """See the module. ``dial``: addresses that were given at the start. ``heard`` are the nodes in
    reach. ``persist`` gets what is to be remembered, ``on_change`` is called when members or places
    have changed."""

    def __init__(
        self,
        own: NodeId,
        store_id: str,
        place: Endpoints,
        initial_cluster: InitialCluster,
        known: KnownMembers,
        *,
        protocols: Protocols,
        dial: Sequence[str],
        heard: Collection[NodeId],
        transport: Transport,
        random: Random,
        persist: Callable[[KnownMembers], None],
        on_change: Callable[[], None],
    ) -> None:
        self.own = own
        self.members = known.members
        self._store_id = store_id
        self._initial_cluster = initial_cluster
        self._protocols = protocols
        self.announced: dict[NodeId, Protocols] = {}
        """The protocols in each member's latest hello."""
        self._places = {**known.places, own: place}
        self._dial = [address for address in dial if address != place.for_peers]
        self._heard = heard
        self._transport = transport
        self._random = random
        self._persist = persist
        self._on_change = on_change
        self._asking: dict[str, asyncio.Task[None]] = {}
        """By address."""

    # What is known.

    def known(self) -> KnownMembers:
        """What is worth remembering, and telling a newcomer."""
        members = {member.node_id for member in self.members}
        places = {node: place for node, place in self._places.items() if node in members}
        return KnownMembers(self.members, places)

    def place_of(self, node: NodeId) -> Endpoints:
        """Where ``node`` was last, as far as this node has heard."""
        place = self._places.get(node)
        if place is not None:
            return place
        member = self.members.find(node)
        assert member is not None, f"nobody has heard of {node}"
        return Endpoints(0, member.profile.address, member.profile.peer_address)

    def address_of(self, node: NodeId) -> str:
        """Where clients reach it."""
        return self.place_of(node).address

    def addresses(self) -> list[str]:
        """Where clients reach the members."""
        return [self.address_of(member.node_id) for member in self.members]

    def bolt_addresses(self) -> list[str]:
        """Where drivers of Bolt are to go: to active members that are in reach of this node."""
        places = (
            self.place_of(member.node_id)
            for member in self.members
            if member.state == "active"
            and (member.node_id == self.own or member.node_id in self._heard)
        )
        return [place.bolt_address for place in places if place.bolt_address is not None]

    def peers(self, leaving: Collection[ReplicaId]) -> dict[NodeId, Peer]:
        """To whom this node keeps a stream: all other members, and those who were removed and have
        not been told yet, for they are among the meta group's replicas, ``leaving``."""
        return {
            member.node_id: Peer(self.place_of(member.node_id).for_peers, member.store_id)
            for member in self.members.members
            if member.node_id != self.own
            and (member.state != "removed" or member.number in leaving)
        }

    # Hellos.

    @property
    def protocols(self) -> Protocols:
        """The protocols that this server accepts: none older than the cluster version."""
        oldest = max(self._protocols.oldest, self.members.cluster_version)
        return Protocols(oldest, self._protocols.newest)

    def hello(self) -> Hello:
        """What this node says of itself now."""
        place = self._places[self.own]
        return Hello(
            self.protocols,
            self._initial_cluster.cluster_id,
            self.own,
            self._store_id,
            address=place.address,
            peer_address=place.peer_address,
            start=place.start,
            members=self.members.version,
            bolt_address=place.bolt_address,
        )

    def on_hello(self, theirs: Hello, certified: NodeName | None) -> int:
        """The protocol to speak with who says ``theirs``. Raises Refused, and Unavailable for whom
        this node has not heard of yet."""
        ours, member = self.hello(), self.members.find(theirs.node_id)
        place = Endpoints(theirs.start, theirs.address, theirs.peer_address, theirs.bolt_address)
        is_member = member is not None and member.state != "removed"
        is_copy = self._is_copy(theirs.node_id, place)
        # Who was removed while it was off hears of that from those who refuse it.
        is_told = theirs.members < ours.members and not is_member
        knows_more = theirs.members > ours.members and not is_copy
        if theirs.cluster_id == ours.cluster_id and (knows_more or is_told):
            self._ask_soon(place.for_peers)
        if member is None and knows_more and theirs.cluster_id == ours.cluster_id:
            raise Unavailable(f"{self.own} has yet to hear that {theirs.node_id} is a member")
        if member is not None and not is_member:
            raise Refused(f"{theirs.node_id} was removed from this cluster")
        store_id = None if member is None else member.store_id
        protocol = judge(theirs, ours, store_id, certified=certified)
        if is_copy:
            where = self.address_of(theirs.node_id)
            raise Refused(
                f"{theirs.node_id} is at {where}, on the same disk or a copy of it: only one of "
                "the two may run"
            )
        self._learn_places({theirs.node_id: place})
        self.announced[theirs.node_id] = theirs.protocols
        return protocol

    def _is_copy(self, node: NodeId, place: Endpoints) -> bool:
        """Whether the member itself is heard from another place than this, or was since."""
        known = self.place_of(node) if self.members.find(node) is not None else place
        is_there = node == self.own or node in self._heard or place.start <= known.start
        return is_there and place.for_peers != known.for_peers

    # Hearing more.

    def learn(self, members: MemberList) -> None:
        """``members`` was applied, here or elsewhere."""
        if members.version > self.members.version:
            self.members = members
            self._changed()

    def _learn_places(self, places: dict[NodeId, Endpoints]) -> None:
        """Of members, and nothing that we say of ourselves."""
        newer = {
            node: place
            for node, place in sorted(places.items())
            if node != self.own
            and self.members.find(node) is not None
            and place.start > self.place_of(node).start
            and not self._is_copy(node, place)
        }
        if newer:
            self._places |= newer
            self._changed()

    def _changed(self) -> None:
        with suppress(KotobaError):  # a disk that takes nothing says so elsewhere
            self._persist(self.known())
        self._on_change()

    async def run(self) -> None:
        """Look for members that are not heard, until cancelled."""
        pause_s, missed = ASK_EVERY_S, set[NodeId]()
        while True:
            await asyncio.sleep(pause_s)
            others = {member.node_id for member in self.members} - {self.own}
            before, missed = missed, others.difference(self._heard)
            pause_s = min(2 * pause_s, ASK_EVERY_S_MAX) if missed == before else ASK_EVERY_S
            if not missed:
                continue
            present = sorted(others.intersection(self._heard))
            addresses = {self.place_of(node).for_peers for node in present}
            for address in self._dial:
                if address not in addresses:
                    self._ask_soon(address)
            if present:
                some = present[self._random.randrange(0, len(present))]
                self._ask_soon(self.place_of(some).for_peers)

    def _ask_soon(self, address: str) -> None:
        if address not in self._asking:
            task = spawn(self._ask(address))
            self._asking[address] = task
            task.add_done_callback(lambda _: self._asking.pop(address))

    async def close(self) -> None:
        tasks = list(self._asking.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _ask(self, address: str) -> None:
        """Tell who there is, and be told."""
        body = _encode(self._introduction(self.members.version))
        try:
            answer = await self._transport.call(address, ACQUAINT, body, timeout=ASK_TIMEOUT_S)
            told = _decode(answer)
        except (KotobaError, *UNREADABLE) as error:
            log.debug("%s tells nothing of the members: %s", address, error)
            return
        self._take(told)
        if told.version < self.members.version:
            body = _encode(self._introduction(told.version))
            with_members = self._transport.call(address, ACQUAINT, body, timeout=ASK_TIMEOUT_S)
            await asyncio.gather(with_members, return_exceptions=True)

    def serve(self, body: bytes) -> bytes:
        """Answer another node's introduction. Raises Refused for another cluster's."""
        told = _decode(body)
        if told.cluster_id != self._initial_cluster.cluster_id:
            raise Refused("this is another cluster")
        self._take(told)
        return _encode(self._introduction(told.version))

    def _take(self, told: _Introduction) -> None:
        if told.cluster_id != self._initial_cluster.cluster_id:
            return
        members = told.members
        # Who was a member once is in every later list, until it forgets who was removed long ago.
        if members is not None and (members.of_store(self._store_id) or members.forgets):
            self.learn(members)
        self._learn_places(told.places)

    def _introduction(self, version: int) -> _Introduction:
        """For somebody whose list has ``version``."""
        members = self.members if version < self.members.version else None
        return _Introduction(
            self._initial_cluster.cluster_id, self.members.version, self._places, members
        )
