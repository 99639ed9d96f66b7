"""Member directory: this server's view of the member list and of the members' addresses.

The meta group's log carries the member list to every member, but only over working connections. A
server that was down while all others were replaced knows no current member, and if all servers
change their addresses, no quorum can record that. So servers also exchange this knowledge directly:

- A hello carries the version of the sender's list, and a server with an older list fetches the
  newer one. Only *applied* lists are shared; otherwise a member could obey a removal that never
  committed.
- Addresses are hints. Each member announces its address with its start counter, and the latest
  start wins.
- While a member is missing, a server queries its ``--peers`` addresses and its connected peers.
- A connected member is at no other address, and a member is where its latest start was. A server
  that claims otherwise runs on a copy of the disk, for example an old machine that is switched on
  after a move. The two would take turns as one replica, and the copy's member list may come from an
  experiment in isolation. So everything that a copy says is ignored.

The directory is persisted, so a restarted server dials the members that it knew last.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from cluster_core.common.ports import Hello, Peer, Protocols, Random, Transport
from cluster_core.common.release import VERSION
from cluster_core.common.scheduling.pauses import DoublingPause
from cluster_core.common.scheduling.supervision import spawn
from cluster_core.common.types import Address, NodeId, NodeName, ReplicaId
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, Refused, Unavailable
from cluster_core.topology.membership.bootstrap import InitialCluster
from cluster_core.topology.membership.handshake import SUPPORTED_UPGRADE, judge, unsupported
from cluster_core.topology.membership.members import MemberList

__all__ = ["EXCHANGE_MEMBERS", "Endpoints", "KnownMembers", "MemberDirectory"]

log = logging.getLogger("kotoba.members")

EXCHANGE_MEMBERS: Final = "acquaint"
"""The RPC method that exchanges member directories."""

ASK_EVERY_S: Final = 1.0
"""Discovery interval while members are missing. It backs off while the same ones are."""
ASK_EVERY_S_MAX: Final = 4.0
ASK_TIMEOUT_S: Final = 1.0


class Endpoints(msgspec.Struct, array_like=True, frozen=True):
    """A member's addresses as of one start of its store. The highest ``start`` wins, regardless of
    clocks.
    """

    start: int
    address: Address
    peer_address: Address | None = None
    bolt_address: Address | None = None

    @property
    def for_peers(self) -> str:
        return self.peer_address or self.address


class KnownMembers(msgspec.Struct, array_like=True, frozen=True):
    """The member list and addresses, as persisted and as sent to a joining server."""

    members: MemberList
    places: dict[NodeId, Endpoints] = {}


class _Introduction(msgspec.Struct, array_like=True, frozen=True):
    """A directory exchange. ``members`` is omitted unless the recipient's list is older."""

    cluster_id: str
    version: int
    places: dict[NodeId, Endpoints]
    members: MemberList | None = None


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(_Introduction).decode


class MemberDirectory:
    """Tracks members and their addresses, checks handshakes, and discovers missing members.

    ``dial`` holds the addresses given at startup, and ``heard`` the connected peers. When members
    or addresses change, ``persist`` and then ``on_change`` are called.
    """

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
        self.hellos: dict[NodeId, Hello] = {}
        """Each member's latest hello, with its release once that is known."""
        self.unsupported: dict[NodeId, str] = {}
        """The members that are refused until they are upgraded, each with the reason."""
        self._places = {**known.places, own: place}
        self._dial = [address for address in dial if address != place.for_peers]
        self._heard = heard
        self._transport = transport
        self._random = random
        self._persist = persist
        self._on_change = on_change
        self._asking: dict[str, asyncio.Task[None]] = {}
        """The exchanges in flight, by address."""

    # Lookups.

    def known(self) -> KnownMembers:
        """Return the state to persist, or to send to a joining server."""
        members = {member.node_id for member in self.members}
        places = {node: place for node, place in self._places.items() if node in members}
        return KnownMembers(self.members, places)

    def place_of(self, node: NodeId) -> Endpoints:
        """Return the last known addresses of ``node``."""
        place = self._places.get(node)
        if place is not None:
            return place
        member = self.members.find(node)
        assert member is not None, f"{node} is not a known member"
        return Endpoints(0, member.profile.address, member.profile.peer_address)

    def address_of(self, node: NodeId) -> str:
        """Return the client address of ``node``."""
        return self.place_of(node).address

    def addresses(self) -> list[str]:
        """Return the client addresses of all members."""
        return [self.address_of(member.node_id) for member in self.members]

    def bolt_addresses(self, among: Collection[NodeId]) -> list[str]:
        """Return the Bolt addresses of the active members ``among`` those servers."""
        places = (
            self.place_of(member.node_id)
            for member in self.members
            if member.state == "active" and member.node_id in among
        )
        return [place.bolt_address for place in places if place.bolt_address is not None]

    def known_bolt_addresses(self) -> list[str]:
        """Return the last known Bolt address of each server, whatever its state."""
        return [place.bolt_address for place in self._places.values() if place.bolt_address]

    def peers(self, leaving: Collection[ReplicaId]) -> dict[NodeId, Peer]:
        """Return the servers to keep a stream to: all other members, and removed ones whose meta
        replica is still among ``leaving``, because they have yet to learn of their removal.

        An unsupported member is left out until its own hello shows that it was upgraded.
        """
        return {
            member.node_id: Peer(self.place_of(member.node_id).for_peers, member.store_id)
            for member in self.members.members
            if member.node_id != self.own
            and member.node_id not in self.unsupported
            and (member.state != "removed" or member.number in leaving)
        }

    # Handshake.

    @property
    def protocols(self) -> Protocols:
        """The protocols that this server accepts: none older than the cluster version."""
        oldest = max(self._protocols.oldest, self.members.cluster_version)
        return Protocols(oldest, self._protocols.newest)

    def hello(self) -> Hello:
        """Return this server's current handshake message."""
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
            release=VERSION,
        )

    def on_hello(self, theirs: Hello, certified: NodeName | None) -> int:
        """Check a peer's handshake and return the protocol version to use.

        Raises Refused, or Unavailable if this server has not learned of that member yet.
        """
        ours, member = self.hello(), self.members.find(theirs.node_id)
        place = Endpoints(theirs.start, theirs.address, theirs.peer_address, theirs.bolt_address)
        is_member = member is not None and member.state != "removed"
        is_copy = self._is_copy(theirs.node_id, place)
        # A server that was removed while it was down learns that from those that refuse it.
        is_told = theirs.members < ours.members and not is_member
        knows_more = theirs.members > ours.members and not is_copy
        if theirs.cluster_id == ours.cluster_id and (knows_more or is_told):
            self._ask_soon(place.for_peers)
        if member is None and knows_more and theirs.cluster_id == ours.cluster_id:
            raise Unavailable(f"{self.own} has not yet learned that {theirs.node_id} is a member")
        if member is not None and not is_member:
            raise Refused(f"{theirs.node_id} was removed from this cluster")
        store_id = None if member is None else member.store_id
        if (theirs.cluster_id, theirs.store_id) == (ours.cluster_id, store_id) and not is_copy:
            self._require_supported(theirs)
        protocol = judge(theirs, ours, store_id, certified=certified)
        if is_copy:
            where = self.address_of(theirs.node_id)
            raise Refused(
                f"{theirs.node_id} is at {where}, on the same disk or a copy of it: only one of "
                "the two may run"
            )
        self._learn_places({theirs.node_id: place})
        return protocol

    def learn_release(self, hello: Hello, release: str) -> None:
        """Record the release behind a hello that states none. Disconnects an unsupported peer."""
        if self.hellos[hello.node_id].start == hello.start:
            self._note_hello(msgspec.structs.replace(hello, release=release))

    def _require_supported(self, theirs: Hello) -> None:
        known = self.hellos.get(theirs.node_id)
        if known is not None and known.start == theirs.start:
            theirs = msgspec.structs.replace(theirs, release=theirs.release or known.release)
        self._note_hello(theirs)
        if problem := self.unsupported.get(theirs.node_id):
            raise Refused(f"{problem}. {SUPPORTED_UPGRADE}")

    def _note_hello(self, theirs: Hello) -> None:
        peer, problem = theirs.node_id, unsupported(theirs)
        self.hellos[peer] = theirs
        if problem == self.unsupported.get(peer):
            return
        if problem is None:
            del self.unsupported[peer]
        else:
            self.unsupported[peer] = problem
            log.warning("%s, and is refused. %s", problem, SUPPORTED_UPGRADE)
        self._on_change()

    def _is_copy(self, node: NodeId, place: Endpoints) -> bool:
        """Return whether ``place`` belongs to a copy of the member's disk: the member is connected
        from another address, or started there no earlier.
        """
        known = self.place_of(node) if self.members.find(node) is not None else place
        is_there = node == self.own or node in self._heard or place.start <= known.start
        return is_there and place.for_peers != known.for_peers

    # Discovery.

    def learn(self, members: MemberList) -> None:
        """Adopt ``members`` if it is newer. It must have been applied on some server."""
        if members.version > self.members.version:
            self.members = members
            self._changed()

    def _learn_places(self, places: dict[NodeId, Endpoints]) -> None:
        """Adopt newer addresses of other members."""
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
        with suppress(KotobaError):  # a failing disk is reported elsewhere
            self._persist(self.known())
        self._on_change()

    async def run(self) -> None:
        """Search for members that are not connected, until cancelled."""
        pause, missed = DoublingPause(ASK_EVERY_S, ASK_EVERY_S_MAX), set[NodeId]()
        while True:
            await asyncio.sleep(pause.take())
            others = {member.node_id for member in self.members} - {self.own}
            before, missed = missed, others.difference(self._heard)
            if missed != before:
                pause.reset()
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
        """Exchange directories with the server at ``address``."""
        body = _encode(self._introduction(self.members.version))
        try:
            answer = await self._transport.call(
                address, EXCHANGE_MEMBERS, body, timeout=ASK_TIMEOUT_S
            )
            told = _decode(answer)
        except (KotobaError, *UNREADABLE) as error:
            log.debug("no member list from %s: %s", address, error)
            return
        self._take(told)
        if told.version < self.members.version:
            body = _encode(self._introduction(told.version))
            with_members = self._transport.call(
                address, EXCHANGE_MEMBERS, body, timeout=ASK_TIMEOUT_S
            )
            await asyncio.gather(with_members, return_exceptions=True)

    def serve(self, body: bytes) -> bytes:
        """Respond to a directory exchange. Raises Refused if it comes from another cluster."""
        told = _decode(body)
        if told.cluster_id != self._initial_cluster.cluster_id:
            raise Refused("this is another cluster")
        self._take(told)
        return _encode(self._introduction(told.version))

    def _take(self, told: _Introduction) -> None:
        if told.cluster_id != self._initial_cluster.cluster_id:
            return
        members = told.members
        # A member stays in every later list, until the list drops members removed long ago.
        if members is not None and (members.of_store(self._store_id) or members.forgets):
            self.learn(members)
        self._learn_places(told.places)

    def _introduction(self, version: int) -> _Introduction:
        """Build the message for a server whose list has ``version``."""
        members = self.members if version < self.members.version else None
        return _Introduction(
            self._initial_cluster.cluster_id, self.members.version, self._places, members
        )
