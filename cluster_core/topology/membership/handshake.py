"""Peer handshake (the *hello*): authorizes a stream and negotiates the protocol version.

Before any frame is sent, each server states its cluster, name and store, and checks the other's:

- The store must be the one that the cluster knows under that name. A server with a wiped disk has
  forgotten its votes and must not pass for its predecessor.
- If the transport knows the name in the peer's certificate, it must match. Without TLS, any holder
  of the cluster secret can claim any name.
- Both streams use the newest protocol that both servers support, which allows rolling upgrades. If
  there is none, the refusal says which server is too old, and how to upgrade.
- The peer must run at least the previous release, and must have reached that release's cluster
  version. Below it, the peer would pass this server's log entries on to a still older member.
- A hello does not order streams: the called server numbers them itself. No hello can therefore lock
  out later ones, and a hello that leads to no stream changes nothing.

A refusal says what is wrong, but reveals no id that the peer did not send.
"""

import re
from typing import Annotated, Final

import msgspec

from cluster_core.common.ports import Hello, Protocols
from cluster_core.common.release import VERSION
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.common.versioning.versions import FLOOR, PREVIOUS_RELEASE
from cluster_core.errors import Refused

__all__ = [
    "FIRST_CLUSTER_VERSION",
    "SESSION_BYTES",
    "SPOKEN",
    "SUPPORTED_UPGRADE",
    "Welcome",
    "judge",
    "too_old",
    "unsupported",
]

SESSION_BYTES: Final = 16


SPOKEN: Final = Protocols(FLOOR, 14)
"""The supported peer protocol versions. The version rises when an older release would fail to
understand, or misunderstand, a frame or call (``docs/internals/formats.md``).
"""

FIRST_CLUSTER_VERSION: Final = 7
"""The version of a cluster that has not recorded one (``catalog/servers/cluster_version.py``)."""

SUPPORTED_UPGRADE: Final = (
    f"Stop all servers and start {VERSION} on each, or first complete a rolling upgrade to "
    f"{PREVIOUS_RELEASE}"
)


class Welcome(msgspec.Struct, array_like=True, frozen=True):
    """The response to an accepted hello. The responder draws ``session``, valid for one stream."""

    hello: Hello
    session: Annotated[bytes, msgspec.Meta(min_length=SESSION_BYTES, max_length=SESSION_BYTES)]


def judge(
    theirs: Hello, ours: Hello, store_id: str | None, *, certified: NodeName | None = None
) -> int:
    """Check a peer's hello and return the protocol version to use. Raises Refused.

    ``store_id`` is the store that the cluster knows under the peer's name, or None for an unknown
    name. ``certified`` is the name in its certificate, if it has one.
    """
    if theirs.cluster_id != ours.cluster_id:
        raise Refused("this is another cluster")
    if theirs.node_id == ours.node_id:
        raise Refused(f"this server is called {ours.node_id} itself")
    if certified is not None and certified != name_of(theirs.node_id):
        raise Refused(f"the certificate is that of {certified}, not of {theirs.node_id}")
    if store_id is None:
        raise Refused(f"{theirs.node_id} is not a member of this cluster")
    if theirs.store_id != store_id:
        raise Refused(f"the cluster knows {theirs.node_id} with another store than this one")
    incompatibility = too_old(theirs.node_id, theirs.protocols, ours.node_id, ours.protocols)
    if incompatibility is not None:
        raise Refused(incompatibility)
    return min(theirs.protocols.newest, ours.protocols.newest)


def too_old(one: NodeId, its: Protocols, other: NodeId, others: Protocols) -> str | None:
    """Describe which of two servers needs an upgrade, or return None if they are compatible."""
    if its.newest > others.newest:
        one, its, other, others = other, others, one, its
    if its.newest >= others.oldest:
        return None
    problem = (
        f"the program of {one} is too old for that of {other}: it speaks no protocol after "
        f"{its.newest}, and {other} none before {others.oldest}"
    )
    return f"{problem}. {SUPPORTED_UPGRADE}" if its.newest < FLOOR else f"{problem}; upgrade {one}"


def unsupported(theirs: Hello) -> str | None:
    """Describe why a rolling upgrade cannot include a peer, or return None if it can."""
    release = theirs.release
    if theirs.protocols.newest < FLOOR:
        return f"{theirs.node_id} runs a release before {PREVIOUS_RELEASE}"
    if release and _numbers(release) < _numbers(PREVIOUS_RELEASE):
        return f"{theirs.node_id} runs {release[:20]}, a release before {PREVIOUS_RELEASE}"
    if theirs.protocols.oldest < FLOOR:
        return f"{theirs.node_id} has not reached cluster version {FLOOR}"
    return None


def _numbers(release: str) -> list[int]:
    return [int(number) for number in re.findall("[0-9]{1,9}", release)]
