"""Cluster bootstrap and join: how an empty store becomes a member of a cluster.

Every agreement is durable before it is acted on (``catalog/servers/identity.py``), so a store
bootstraps or joins only once. A join that is repeated after a lost response yields the same member.
"""

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.servers.identity import Identity
from cluster_core.catalog.servers.member_directory import KnownMembers, MemberDirectory
from cluster_core.catalog.servers.members import Members
from cluster_core.catalog.servers.replica_records import first_records, newcomer_records
from cluster_core.common.config import ClusterConfig, KeyConfig
from cluster_core.common.ports import Keyring, Transport
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeName
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import KotobaError, OutcomeUnknown, Refused, RetryError, Unreachable
from cluster_core.topology.membership.bootstrap import (
    Bootstrap,
    HashPassword,
    InitialCluster,
    Join,
    Profile,
    form,
)
from cluster_core.topology.membership.members import initial_members

__all__ = ["JOIN", "admit", "enter", "require_open"]

JOIN: Final = "join"
"""The RPC method by which an empty store asks a member to admit it."""

JOIN_TIMEOUT_S: Final = 5.0
JOIN_AGAIN_S: Final = 0.5

_NEEDS_SECRET: Final = (
    "a server with credentials joins only with the cluster's secret: give --cluster-secret-file, "
    "with the file cluster-secret from the data folder of a member"
)


class _Admission(msgspec.Struct, array_like=True, frozen=True):
    """The response to a join: all that a new member needs for its first handshake."""

    initial_cluster: InitialCluster
    known: KnownMembers


_encode: Final = msgspec.msgpack.Encoder().encode
_decode_profile: Final = msgspec.msgpack.Decoder(Profile).decode
_decode_admission: Final = msgspec.msgpack.Decoder(_Admission).decode

OnProblem = Callable[[KotobaError | str | None], None]


async def enter(
    bootstrap: Bootstrap,
    own: Profile,
    *,
    identity: Identity,
    config: ClusterConfig,
    transport: Transport,
    is_anonymous: bool,
    on_problem: OnProblem,
    raise_format: Callable[[int], None],
    hash_password: HashPassword,
) -> InitialCluster:
    """Bootstrap or join a cluster, persist it, and return it.

    ``on_problem`` receives each obstacle on the way. Storage errors propagate.

    A server that ``is_anonymous`` cannot tell whose cluster responds at a peer's address. With
    credentials it therefore joins none: a stranger's would adopt them, and then get the data.
    """

    async def propose(initial_cluster: InitialCluster) -> None:
        # The others may create the cluster as soon as the proposal is durable.
        raise_format(initial_cluster.cluster_version)
        await identity.propose(initial_cluster)

    while True:
        found = await form(
            bootstrap,
            config=config,
            transport=transport,
            persist=propose,
            hash_password=hash_password,
            on_problem=on_problem,
        )
        if isinstance(found, InitialCluster):
            raise_format(found.cluster_version)
            known = KnownMembers(initial_members(found))
            await identity.enter(found, known, first_records(found, own.node_id))
            return found
        applicant = msgspec.structs.replace(own, supported_version=bootstrap.protocols.newest)
        if is_anonymous and config.keys.has_administrator:
            on_problem(_NEEDS_SECRET)
        elif admission := await _ask(found, applicant, transport, on_problem):
            member = admission.known.members.of_store(own.store_id)
            assert member is not None, "the admitting member lists this store"
            raise_format(admission.known.members.cluster_version)
            await identity.enter(
                admission.initial_cluster, admission.known, newcomer_records(member.number)
            )
            return admission.initial_cluster
        await asyncio.sleep(JOIN_AGAIN_S)


async def _ask(
    found: Join, own: Profile, transport: Transport, on_problem: OnProblem
) -> _Admission | None:
    """Ask the members in turn for admission. Returns None if none grants it."""
    for address in found.addresses:
        try:
            answer = await transport.call(address, JOIN, _encode(own), timeout=JOIN_TIMEOUT_S)
            return _decode_admission(answer)
        except (RetryError, OutcomeUnknown, Unreachable) as error:
            on_problem(error)
        except KotobaError as error:
            on_problem(error)
            return None
        except UNREADABLE:
            on_problem(f"cannot read the response of {address}: it runs another version")
    return None


async def require_open(credentials: CredentialTable, config: KeyConfig, keyring: Keyring) -> None:
    """Refuse the join of an anonymous server, unless the cluster is open and may stay so.

    The leader is asked, because this member may not have heard of the first credential yet.
    """
    if config.has_administrator or not (await credentials.read(within(JOIN_TIMEOUT_S))).is_open:
        raise keyring.refusal()


async def admit(
    body: bytes,
    certified: NodeName | None,
    *,
    initial_cluster: InitialCluster,
    members: Members,
    member_directory: MemberDirectory,
) -> bytes:
    """Serve a join request at a member. Raises a KotobaError to refuse it."""
    profile = _decode_profile(body)
    if certified not in (None, profile.node_id):
        raise Refused(f"the certificate is that of {certified}, not of {profile.node_id}")
    await members.join(profile, within(JOIN_TIMEOUT_S))
    return _encode(_Admission(initial_cluster, member_directory.known()))
