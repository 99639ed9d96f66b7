"""Cluster bootstrap: empty servers that know each other's addresses create exactly one cluster.

1. An empty server exchanges reports with all its peers. A report identifies the server and, once
   all its peers have responded, lists the servers it has *seen*, including itself.
2. When all report the same set, it persists the cluster of that set as *proposed*. It never
   proposes another, even after a restart.
3. When all members of that cluster have proposed it, the cluster is *founded*.
4. An empty server adopts a founded cluster that names it and its store. Otherwise it asks to join
   its peers' cluster, unless it has proposed one, which the others may still found.

A cluster needs the durable proposals of all its members, and a store proposes once. No store is
therefore ever in two clusters, despite lost or late messages and restarts. Servers are identified
by name and store, never by address, since a peer may have several.

A server without peers creates its own cluster, but waits first: it may be the first server of a
cluster that has since grown, restarted with a new disk. Members search for a missing server, so it
waits until they would have found it. Servers that are all in one zone wait too, because the
processes of a machine lose their disks together.

Only a complete set is reported. Otherwise a server with a shorter peer list could agree with
another's partial set and be bound to an unintended cluster.

A first user's password is compared and stored only as a slow hash. Its salt is the cluster id,
which is random and which every server derives from the complete set, so equal passwords agree.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from hashlib import sha256
from typing import Annotated, Final

import msgspec

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Protocols, Transport
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.security.passwords import FirstUser, PasswordHash
from cluster_core.common.types import (
    NODE_ID_PATTERN,
    Address,
    Digest,
    NodeId,
    NodeName,
    Timestamp,
    VirtualNodes,
)
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import HistoryLost, KotobaError, NoNode, Unavailable, Unreachable
from cluster_core.topology.membership.handshake import FIRST_CLUSTER_VERSION, SPOKEN, too_old
from cluster_core.topology.placement.initial import Places, first_places
from cluster_core.topology.placement.layout import Holder

__all__ = [
    "BOOTSTRAP",
    "Adopt",
    "Bootstrap",
    "Decision",
    "Found",
    "HashPassword",
    "InitialCluster",
    "Join",
    "Profile",
    "Propose",
    "Report",
    "Wait",
    "decode_report",
    "encode_report",
    "form",
]

BOOTSTRAP: Final = "forming"
"""The name of the call that carries a report."""

CALL_TIMEOUT_S: Final = 1.0

ROUND_S_MAX: Final = 1.1
"""Limit for a round of polling, once the transport has allowed a call more time than that. Such
calls continue during the next rounds, so a suspended peer delays no decision that does not need it.
"""

PATIENCE_S: Final = 2.0
"""The wait before silent peers are reported, since servers rarely start together. Members that
search for a server try at least once a second, so they have found it by then too.
"""


class Profile(msgspec.Struct, array_like=True, frozen=True, order=True):
    """A server's description of itself before it is a member. Profiles sort by name."""

    node_id: Annotated[NodeName, msgspec.Meta(pattern=NODE_ID_PATTERN)]
    store_id: str
    address: Address
    zone: str | None = None
    role: str = "voter"
    peer_address: Address | None = None
    """The address for other servers, if it differs from the one for clients."""
    virtual_nodes: VirtualNodes = 100
    supported_version: int = FIRST_CLUSTER_VERSION
    """Set only in a request to join: the newest cluster version that the server supports."""

    @property
    def address_for_peers(self) -> str:
        return self.peer_address or self.address


class InitialCluster(msgspec.Struct, array_like=True, frozen=True):
    """The cluster as created at bootstrap; identical on every member.

    ``groups`` is the initial placement of the meta group and of each partition
    (``topology/placement/initial.py``). It is computed only once.
    """

    cluster_id: str
    members: tuple[Profile, ...]
    partition_count: int
    replication_factor: int
    groups: tuple[Places, ...]
    retired: int = 100
    """Unused. It stays because fields are read by position."""
    admin_key: Digest = b""
    """The SHA-256 of the initial API key, or empty if authentication is off."""
    lost: tuple[tuple[Timestamp, Timestamp], ...] = ()
    """After disaster recovery (``jobs/disaster_recovery/``): the time ranges ``(since, until]`` in
    which writes may have been lost.
    """
    cluster_version: int = FIRST_CLUSTER_VERSION
    """The newest protocol that all initial members support."""
    first_user: FirstUser | None = None

    def __post_init__(self) -> None:
        if len(self.groups) != self.partition_count + 1 or any(
            places.voters > len(places.nodes) or max(places.nodes) >= len(self.members)
            for places in self.groups
        ):
            raise ValueError("the groups do not match the members")

    @classmethod
    def of(
        cls,
        members: Iterable[Profile],
        config: ClusterConfig,
        version: int = SPOKEN.newest,
        first_user: FirstUser | None = None,
    ) -> InitialCluster:
        """Build the cluster of ``members``. Its id is a hash of their names and stores."""
        ordered = tuple(sorted(members, key=lambda member: member.node_id))
        return cls(
            cluster_id=_cluster_id(ordered).hex(),
            members=ordered,
            partition_count=config.partition_count,
            replication_factor=config.replication_factor,
            groups=first_places(
                [
                    Holder(
                        node=one.node_id,
                        zone=one.zone,
                        witness=one.role == "witness",
                        weight=one.virtual_nodes,
                    )
                    for one in ordered
                ],
                config.partition_count,
                config.replication_factor,
            ),
            admin_key=config.keys.admin,
            cluster_version=version,
            first_user=first_user,
        )

    def require_kept(self, seen: Timestamp, who: str) -> None:
        """Raise HistoryLost if what ``who`` saw at time ``seen`` may have been lost since."""
        if any(since < seen <= until for since, until in self.lost):
            raise HistoryLost(
                f"a majority of the servers has since been lost, and what {who} has seen may be "
                "lost with them: start again"
            )

    def member(self, node_id: NodeId) -> Profile | None:
        return next((one for one in self.members if one.node_id == node_id), None)


class Report(msgspec.Struct, array_like=True, frozen=True):
    """A server's bootstrap state. Every release can read it, since new fields are appended."""

    member: Profile
    partition_count: int
    replication_factor: int
    seen: tuple[Profile, ...] = ()
    """The server and all its peers; empty until all have responded."""
    proposed: InitialCluster | None = None
    founded: InitialCluster | None = None
    retired: int = 100
    """Unused, as in :class:`InitialCluster`."""
    admin_key: Digest = b""
    protocols: Protocols = Protocols(3, 3)
    first_user_name: str = ""
    first_user: FirstUser | None = None
    """Set once the password has been hashed for the cluster of ``seen``."""


encode_report = msgspec.msgpack.Encoder().encode
decode_report = msgspec.msgpack.Decoder(Report).decode


class Wait(msgspec.Struct, frozen=True):
    """Retry later. ``problem`` is a misconfiguration that an operator has to fix."""

    problem: str | None
    unheard: tuple[str, ...]
    """The addresses that have not responded."""


class Propose(msgspec.Struct, frozen=True):
    """Persist this proposal, then call :meth:`Bootstrap.proposal_persisted`."""

    initial_cluster: InitialCluster


class Found(msgspec.Struct, frozen=True):
    """This cluster is founded: all its members have proposed it."""

    initial_cluster: InitialCluster


class Adopt(msgspec.Struct, frozen=True):
    """Others have founded this cluster with this server as a member."""

    initial_cluster: InitialCluster


class Join(msgspec.Struct, frozen=True):
    """A cluster already exists: ask the members at these addresses to join it."""

    addresses: tuple[str, ...]


HashPassword = Callable[[str, bytes, int], Awaitable[PasswordHash]]
"""Takes a password, a salt and a cost, and does not block the event loop."""

Decision = Wait | Propose | Found | Adopt | Join


class Bootstrap:
    """One server's bootstrap as a pure state machine: reports in, a decision out."""

    def __init__(
        self,
        own: Profile,
        peers: Sequence[str],
        config: ClusterConfig,
        proposed: InitialCluster | None,
        protocols: Protocols = SPOKEN,
    ) -> None:
        self.protocols = protocols
        self._config = config
        self._proposed = proposed
        self._given = own.address_for_peers
        self._own = _as_proposed(own, proposed)
        self._peers = [peer for peer in dict.fromkeys(peers) if not self._is_own(peer)]
        self._reports: dict[str, Report] = {}
        self._complaints: dict[str, str] = {}
        self._may_be_alone = False
        self._first_user_name = config.keys.first_user[0] if config.keys.first_user else ""
        self._hashed: FirstUser | None = None

    @property
    def peers(self) -> list[str]:
        """The addresses to ask: those given, and those of the members of our proposal."""
        members = () if self._proposed is None else self._proposed.members
        others = [one.address_for_peers for one in members if one.node_id != self._own.node_id]
        wanted = dict.fromkeys([*self._peers, *others])
        return [address for address in wanted if not self._is_own(address)]

    def report(self) -> Report:
        """Return this server's current report."""
        return Report(
            member=self._own,
            partition_count=self._config.partition_count,
            replication_factor=self._config.replication_factor,
            admin_key=self._config.keys.admin,
            seen=self._complete_set(),
            proposed=self._proposed,
            protocols=self.protocols,
            first_user_name=self._first_user_name,
            first_user=self._first_user(),
        )

    @property
    def wanted_salt(self) -> bytes | None:
        """The salt with which the first user's password has yet to be hashed, if any."""
        seen = self._complete_set()
        is_needed = self._first_user_name and self._proposed is None and not self._members_heard()
        return _cluster_id(seen) if is_needed and seen and not self._first_user() else None

    def on_hashed(self, password: PasswordHash) -> None:
        self._hashed = FirstUser(self._first_user_name, password)

    def _first_user(self) -> FirstUser | None:
        if self._proposed is not None:
            return self._proposed.first_user
        hashed = self._hashed
        is_current = hashed and hashed.password.salt == _cluster_id(self._complete_set())
        return hashed if is_current else None

    def on_report(self, address: str, report: Report | None, complaint: str | None = None) -> None:
        """Record the response from ``address``: a report, none, or a ``complaint`` about it."""
        self._reports.pop(address, None)
        self._complaints.pop(address, None)
        if complaint is not None:
            self._complaints[address] = complaint
        elif report is not None and not self._is_ours(report.member):
            self._reports[address] = report
        elif report is not None and address in self._peers:
            # This is an alias of our own address, so there is no peer to wait for.
            self._peers.remove(address)

    @property
    def undecided(self) -> str | None:
        """The address of a peer that is still waiting for its own peers."""
        waiting = (one for one, report in sorted(self._reports.items()) if not report.seen)
        return next(waiting, None)

    def on_search(self, address: str) -> None:
        """Record that ``address`` is searching for a server of this name, as members do."""
        if address not in self._peers and not self._is_own(address):
            self._peers.append(address)

    def on_silence(self) -> None:
        """Record that any member searching for this server has had time to find it."""
        self._may_be_alone = True

    def proposal_persisted(self, initial_cluster: InitialCluster) -> None:
        """Record that the proposal is durable. From now on this server reports only that one."""
        assert self._proposed in (None, initial_cluster)
        self._proposed = initial_cluster

    def next(self) -> Decision:
        """Decide what to do from the latest reports."""
        adopted = self._adoptable()
        if adopted is not None:
            return Adopt(adopted)
        if self._proposed is not None:
            if self._all_proposed(self._proposed):
                return Found(self._proposed)
        elif members := self._too_old() is None and self._members_heard():
            return Join(members)
        elif not self._peers:
            if self._may_be_alone and self._no_voter() is None and self.wanted_salt is None:
                return Found(self._cluster_of((self._own,)))
        elif (agreed := self._agreed()) is not None and not self._may_be_sought(agreed):
            return Propose(agreed)
        unheard = tuple(peer for peer in self.peers if peer not in self._reports)
        return Wait(self._problem(), unheard)

    def _may_be_sought(self, initial_cluster: InitialCluster) -> bool:
        zones = {member.zone for member in initial_cluster.members}
        return not self._may_be_alone and len(zones) == 1 and None not in zones

    def _is_own(self, address: str) -> bool:
        return address in (self._given, self._own.address_for_peers)

    def _is_ours(self, member: Profile) -> bool:
        return _identity(member) == _identity(self._own)

    # Decisions.

    def _complete_set(self) -> tuple[Profile, ...]:
        """Return the sorted initial members as seen here; empty until all peers have responded."""
        if self._proposed is not None:
            return self._proposed.members
        if any(peer not in self._reports for peer in self._peers):
            return ()
        return tuple(sorted({self._own, *(self._reports[peer].member for peer in self._peers)}))

    def _agreed(self) -> InitialCluster | None:
        """Return the cluster if all peers have seen the same set."""
        seen = self._complete_set()
        if not seen or self._problem() is not None or self.wanted_salt is not None:
            return None
        reports = [self._reports[peer] for peer in self._peers]
        if any(
            (report.seen, report.first_user) != (seen, self._first_user()) for report in reports
        ):
            return None
        return self._cluster_of(seen)

    def _cluster_of(self, members: Iterable[Profile]) -> InitialCluster:
        return InitialCluster.of(members, self._config, self._version(), self._first_user())

    def _version(self) -> int:
        """Return the newest version that all support, or that of a proposal which predates it."""
        theirs = (
            one.protocols.newest if one.proposed is None else one.proposed.cluster_version
            for one in self._reports.values()
        )
        return min([self.protocols.newest, *theirs])

    def _all_proposed(self, initial_cluster: InitialCluster) -> bool:
        """Return True if every member, by name and store, has persisted this exact proposal."""
        agreed = {
            _identity(report.member)
            for report in self._reports.values()
            if initial_cluster in (report.proposed, report.founded)
        }
        return all(
            self._is_ours(one) or _identity(one) in agreed for one in initial_cluster.members
        )

    def _members_heard(self) -> tuple[str, ...]:
        """Return the addresses of peers that are in a cluster, if all are in the same one."""
        founded = {
            address: report.founded.cluster_id
            for address, report in sorted(self._reports.items())
            if report.founded is not None
        }
        return tuple(founded) if len(set(founded.values())) == 1 else ()

    def _adoptable(self) -> InitialCluster | None:
        for report in self._sorted_reports():
            if report.founded is not None:
                named = report.founded.member(self._own.node_id)
                if named is not None and self._is_ours(named):
                    return report.founded
        return None

    def _sorted_reports(self) -> list[Report]:
        return [report for _, report in sorted(self._reports.items())]

    # Misconfigurations.

    def _problem(self) -> str | None:
        """Describe in one sentence what an operator must fix before bootstrap can finish."""
        for look in (
            self._founded_apart,
            self._same_name,
            self._too_old,
            self._unequal_settings,
            self._unequal_admin_keys,
            self._unequal_first_users,
            self._bound_elsewhere,
            self._unequal_peers,
            self._no_voter,
            self._complaint,
        ):
            problem = look()
            if problem is not None:
                return problem
        return None

    def _founded_apart(self) -> str | None:
        founded = {report.founded.cluster_id for report in self._sorted_reports() if report.founded}
        if not founded:
            return None
        if self._proposed is not None:
            return (
                f"a cluster was created without {self._own.node_id}, which had agreed to create "
                "another one; to let it join, start it with an empty data folder"
            )
        return "these peers belong to different clusters" if len(founded) > 1 else None

    def _same_name(self) -> str | None:
        owners = {self._own.node_id: (self._own.store_id, self._own.address_for_peers)}
        for address, report in sorted(self._reports.items()):
            member = report.member
            store_id, where = owners.setdefault(member.node_id, (member.store_id, address))
            if store_id != member.store_id:
                return f"two servers are called {member.node_id}, at {where} and at {address}"
        return None

    def _too_old(self) -> str | None:
        for report in self._sorted_reports():
            other = report.member.node_id
            problem = too_old(self._own.node_id, self.protocols, other, report.protocols)
            if problem is not None:
                return problem
        return None

    def _unequal_settings(self) -> str | None:
        for report in self._sorted_reports():
            for name in ("partition_count", "replication_factor"):
                theirs, ours = getattr(report, name), getattr(self._config, name)
                if theirs != ours:
                    other = report.member.node_id
                    return f"{other} has {name} {theirs}, {self._own.node_id} has {ours}"
        return None

    def _unequal_admin_keys(self) -> str | None:
        own, ours = self._own.node_id, self._config.keys.admin
        for report in self._sorted_reports():
            if report.admin_key == ours:
                continue
            other = report.member.node_id
            what = f"{own} and {other} were given different admin keys"
            if not (ours and report.admin_key):
                having, lacking = (own, other) if ours else (other, own)
                what = f"{having} was given an admin key, and {lacking} none"
            return f"{what}; give all initial servers the same one"
        return None

    def _unequal_first_users(self) -> str | None:
        own, ours = self._own.node_id, self._first_user()
        for report in self._sorted_reports():
            other, theirs = report.member.node_id, report.first_user
            is_comparable = ours and theirs and ours.password.salt == theirs.password.salt
            if report.first_user_name != self._first_user_name or (
                is_comparable and ours != theirs
            ):
                return (
                    f"{own} and {other} differ in their first user or its password; "
                    "give all initial servers the same KOTOBA_AUTH"
                )
        return None

    def _no_voter(self) -> str | None:
        seen = self._complete_set()
        if seen and all(member.role == "witness" for member in seen):
            return "all servers are witnesses; at least one has to be a voter"
        return None

    def _bound_elsewhere(self) -> str | None:
        """Detect a proposal that can never complete, as some server is bound to another set."""
        own, again = (
            self._own.node_id,
            "empty the data folders of all initial servers and start again",
        )
        for report in self._sorted_reports():
            other = report.member.node_id
            if self._proposed is not None:
                named = self._proposed.member(other)
                if named is not None and named.store_id != report.member.store_id:
                    return f"{other} has another disk than when {own} agreed with it; {again}"
                if named is not None and report.proposed not in (None, self._proposed):
                    return f"{other} has agreed to another cluster than {own}; {again}"
            elif report.proposed is not None:
                named = report.proposed.member(own)
                if named is None or not self._is_ours(named):
                    return f"{other} has agreed to a cluster without this disk of {own}; {again}"
        return None

    def _unequal_peers(self) -> str | None:
        seen = self._complete_set()
        for report in self._sorted_reports():
            ours, theirs = _names(seen), _names(report.seen)
            if ours and theirs and ours != theirs:
                return (
                    f"unequal lists of peers: {self._own.node_id} would create a cluster of "
                    f"{', '.join(ours)}, and {report.member.node_id} one of {', '.join(theirs)}"
                )
        return None

    def _complaint(self) -> str | None:
        return next((said for _, said in sorted(self._complaints.items())), None)


def _as_proposed(own: Profile, proposed: InitialCluster | None) -> Profile:
    """Return this server's profile as proposed, which stands even if its address has changed."""
    named = None if proposed is None else proposed.member(own.node_id)
    assert named is None or named.store_id == own.store_id
    return named or own


def _cluster_id(ordered: Iterable[Profile]) -> bytes:
    text = "\n".join(f"{member.node_id} {member.store_id}" for member in ordered)
    return sha256(text.encode()).digest()[:16]


def _identity(member: Profile) -> tuple[NodeId, str]:
    return member.node_id, member.store_id


def _names(members: Iterable[Profile]) -> list[NodeId]:
    return sorted({member.node_id for member in members})


async def form(
    bootstrap: Bootstrap,
    *,
    config: ClusterConfig,
    transport: Transport,
    persist: Callable[[InitialCluster], Awaitable[None]],
    on_problem: Callable[[str | None], None],
    hash_password: HashPassword | None = None,
) -> InitialCluster | Join:
    """Poll the peers until there is a cluster. Returns it, not yet persisted, or a :class:`Join`.

    ``persist`` makes a proposal durable before it is reported. After each round, ``on_problem``
    receives a one-sentence description of the obstacle, or None. ``hash_password`` is required if
    the configuration has a first user.
    """
    poller = _Poller(bootstrap, transport)
    try:
        return await _decide(bootstrap, poller, config, persist, on_problem, hash_password)
    finally:
        await poller.close()


async def _decide(
    bootstrap: Bootstrap,
    poller: _Poller,
    config: ClusterConfig,
    persist: Callable[[InitialCluster], Awaitable[None]],
    on_problem: Callable[[str | None], None],
    hash_password: HashPassword | None,
) -> InitialCluster | Join:
    retry_s = config.membership.forming_retry_ms / 1000
    waited_s = 0.0  # excludes pauses of this process, during which it could not be found
    while True:
        await poller.poll()
        if (salt := bootstrap.wanted_salt) is not None:
            assert hash_password is not None
            assert config.keys.first_user is not None
            password, cost = config.keys.first_user[1], config.keys.password_cost
            bootstrap.on_hashed(await hash_password(password, salt, cost))
        is_patient = config.membership.may_be_sought and waited_s < PATIENCE_S
        if not is_patient:
            bootstrap.on_silence()
        decision = bootstrap.next()
        if isinstance(decision, Propose):
            await persist(decision.initial_cluster)
            bootstrap.proposal_persisted(decision.initial_cluster)
            continue
        if isinstance(decision, Join):
            return decision
        if not isinstance(decision, Wait):
            return decision.initial_cluster
        on_problem(decision.problem or (None if is_patient else _awaited(bootstrap, decision)))
        await asyncio.sleep(retry_s)
        waited_s += retry_s


def _awaited(bootstrap: Bootstrap, decision: Wait) -> str | None:
    """Describe what this server is waiting for when nothing is misconfigured."""
    if decision.unheard:
        return f"no response yet from {', '.join(decision.unheard)}"
    if bootstrap.undecided is not None:
        return f"{bootstrap.undecided} has yet to hear all of its peers"
    return None


class _Poller:
    """Exchanges reports with the peers, with at most one call in flight to each."""

    def __init__(self, bootstrap: Bootstrap, transport: Transport) -> None:
        self._bootstrap = bootstrap
        self._transport = transport
        self._calls: dict[str, asyncio.Task[None]] = {}
        self._limit_s: float | None = None

    async def poll(self) -> None:
        """Run one round."""
        for peer in self._bootstrap.peers:
            if peer not in self._calls:
                call = _ask(self._bootstrap, peer, self._transport)
                self._calls[peer] = asyncio.create_task(call)
        overdue_at = within(ROUND_S_MAX)
        if self._calls:
            await asyncio.wait(self._calls.values(), timeout=self._limit_s)
        if asyncio.get_running_loop().time() > overdue_at:
            self._limit_s = ROUND_S_MAX
        for peer in [peer for peer, call in self._calls.items() if call.done()]:
            self._calls.pop(peer).result()

    async def close(self) -> None:
        for call in self._calls.values():
            call.cancel()
        await asyncio.gather(*self._calls.values(), return_exceptions=True)


async def _ask(bootstrap: Bootstrap, peer: str, transport: Transport) -> None:
    body = encode_report(bootstrap.report())
    try:
        answer = await transport.call(peer, BOOTSTRAP, body, timeout=CALL_TIMEOUT_S)
        bootstrap.on_report(peer, decode_report(answer))
    except NoNode as error:
        bootstrap.on_report(peer, None, error.detail)
    except Unreachable, Unavailable:
        bootstrap.on_report(peer, None)
    except KotobaError as error:
        bootstrap.on_report(peer, None, f"{peer} refuses: {error.detail}")
    except UNREADABLE:
        bootstrap.on_report(peer, None, f"{peer} responds in the format of another version")
