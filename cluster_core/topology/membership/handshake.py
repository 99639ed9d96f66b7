"""The hello: who may open a stream to whom, as a function of what both sides know.

Before a frame flows, each of two nodes says which cluster, name and store it has, and judges what
the other says:

- The store has to be the one that the cluster knows under that name. A node whose disk was wiped
  has forgotten its votes, and must not pass for the one that remembers them.
- Where the transport knows the name in the peer's certificate, it has to be the same. Without TLS
  whoever knows the cluster's secret may say any name.
- Each says which protocols it speaks, and both streams are under the newest that both do. So the
  nodes of a cluster take a later version one after the other. With none in common, the refusal says
  which of the two is too old.
- Nothing in a hello orders streams: the node that is called numbers them itself. So there is no
  number by which one hello could shut out all later ones, and a hello that leads to no stream
  changes nothing.

A refusal says what is wrong, and no id that its reader has not told us.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from cluster_core.common.ports import Hello, Protocols
from cluster_core.common.types import NodeId, NodeName, name_of
from cluster_core.errors import Refused

__all__ = ["FIRST_CLUSTER_VERSION", "SESSION_BYTES", "SPOKEN", "Welcome", "judge", "too_old"]

SESSION_BYTES: Final = 16


SPOKEN: Final = Protocols(7, 7)
"""A protocol is what may be said in frames and calls. Its number grows where an older program would
not understand, or misunderstand, what a newer one says (``docs/architecture.md``, *Formats*).

4: unique keys. Who speaks 3 would write past them.
5: premises in intents, and temporal values. Who speaks 4 would write past the one, and fail at
the other.
6: table files in entries. Who speaks 5 would pass over them, and lack what was restored.
7: the keys of a restore by columns. Who speaks 6 could not read them.
"""

FIRST_CLUSTER_VERSION: Final = 7
"""The version of a cluster that has not recorded one (``catalog/cluster_version.py``)."""


class Welcome(msgspec.Struct, array_like=True, frozen=True):
    """The answer to a hello that is accepted. ``session`` is drawn by who answers, and is good for
    one stream."""

    hello: Hello
    session: Annotated[bytes, msgspec.Meta(min_length=SESSION_BYTES, max_length=SESSION_BYTES)]


def judge(
    theirs: Hello, ours: Hello, store_id: str | None, *, certified: NodeName | None = None
) -> int:
    """The protocol to speak with a peer of ours who says ``theirs``. Raises Refused for all others.

    ``store_id``: the one that the cluster knows under their name; None when it knows no such node.
    ``certified``: the name in their certificate; None without one.
    """
    if theirs.cluster_id != ours.cluster_id:
        raise Refused("this is another cluster")
    if theirs.node_id == ours.node_id:
        raise Refused(f"this node is called {ours.node_id} itself")
    if certified is not None and certified != name_of(theirs.node_id):
        raise Refused(f"the certificate is that of {certified}, not of {theirs.node_id}")
    if store_id is None:
        raise Refused(f"{theirs.node_id} is no member of this cluster")
    if theirs.store_id != store_id:
        raise Refused(f"the cluster knows {theirs.node_id} with another store than this one")
    nobody_understands = too_old(theirs.node_id, theirs.protocols, ours.node_id, ours.protocols)
    if nobody_understands is not None:
        raise Refused(nobody_understands)
    return min(theirs.protocols.newest, ours.protocols.newest)


def too_old(one: NodeId, its: Protocols, other: NodeId, others: Protocols) -> str | None:
    """Which of two nodes has to be updated before they understand each other; None if they do."""
    if its.newest > others.newest:
        one, its, other, others = other, others, one, its
    if its.newest >= others.oldest:
        return None
    return (
        f"the program of {one} is too old for that of {other}: it speaks no protocol after "
        f"{its.newest}, and {other} none before {others.oldest}; upgrade {one}"
    )
