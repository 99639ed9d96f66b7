"""Peer handshake (the *hello*): authorizes a stream and negotiates the protocol version.

Before any frame is sent, each server states its cluster, name and store, and checks the other's:

- The store must be the one that the cluster knows under that name. A server with a wiped disk has
  forgotten its votes and must not pass for its predecessor.
- If the transport knows the name in the peer's certificate, it must match. Without TLS, any holder
  of the cluster secret can claim any name.
- Both streams use the newest protocol that both servers support, which allows rolling upgrades. If
  there is none, the refusal says which server is too old.
- A hello does not order streams: the called server numbers them itself. No hello can therefore lock
  out later ones, and a hello that leads to no stream changes nothing.

A refusal says what is wrong, but reveals no id that the peer did not send.
"""

from typing import Annotated, Final

import msgspec

from cluster_core.common.ports import Hello, Protocols
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.errors import Refused

__all__ = [
    "FIRST_CLUSTER_VERSION",
    "SESSION_BYTES",
    "SPOKEN",
    "SUPPORTED_UPGRADE",
    "Welcome",
    "judge",
    "too_old",
    "unsupported_release",
]

SESSION_BYTES: Final = 16


SPOKEN: Final = Protocols(7, 13)
"""The supported peer protocol versions. The version rises when an older release would fail to
understand, or misunderstand, a frame or call (``docs/internals/formats.md``).

- 4: unique keys, which version 3 would not enforce.
- 5: read sets in intents, which version 4 would ignore, and temporal values, which it cannot read.
- 6: SST files in log entries. Version 5 would skip them and miss restored data.
- 7: columnar key batches in a restore, which version 6 cannot read.
- 8 to 13: the features listed in ``common/versioning/versions.py``.
"""

FIRST_CLUSTER_VERSION: Final = 7
"""The version of a cluster that has not recorded one (``catalog/servers/cluster_version.py``)."""

_BEFORE_PREVIOUS: Final = {
    7: "0.2.0",
    8: "0.3.0",
    9: "0.4.0",
    10: "0.5.0",
    11: "0.6.0",
    12: "0.7.0",
}
"""The releases before the previous one, by their newest protocol. They are admitted, so that a
cluster which has skipped a release keeps serving, but a mix with them is not supported.
"""
SUPPORTED_UPGRADE: Final = (
    "Stop all servers and start this release on each; a rolling upgrade must not skip a release"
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
    return (
        f"the program of {one} is too old for that of {other}: it speaks no protocol after "
        f"{its.newest}, and {other} none before {others.oldest}; upgrade {one}"
    )


def unsupported_release(theirs: Protocols) -> str | None:
    """Return the release of a peer, if it is older than a rolling upgrade supports."""
    return _BEFORE_PREVIOUS.get(theirs.newest)
