"""The mode of a group: whether clients may write to it, and read it; and what its past lacks.

=========  =====================  ==================  ===========================================
mode       clients write          clients read        closed and collected
=========  =====================  ==================  ===========================================
open       yes                    yes                 yes
restoring  503 ``unavailable``    503                 neither: versions are added in the past
following  403 ``read_only``      whole windows       up to the last whole window
fenced     403 ``read_only``      yes                 nothing is collected: it may be asked for
=========  =====================  ==================  ===========================================

Each log has the mode as an entry of its own, the meta group's too, and a leader obeys that of the
log which it leads, in flight or applied. So no leader can be uninformed: behind that entry nothing
of a client is written, whoever leads. What was prepared before it is still decided.

The meta group numbers the modes in *turns*, and a group only ever takes a later one: a request that
was held up cannot bring an earlier mode back.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from cluster_core.common.hlc import rfc3339
from cluster_core.common.ports import DATA, Engine
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.errors import HistoryLost, KotobaError, ReadOnly, Unavailable
from cluster_core.storage import keys

__all__ = ["Gap", "Mode", "ModeName", "decode_mode", "encode_mode", "mode_key", "read_mode"]

ModeName = Literal["open", "restoring", "following", "fenced"]

Gap = tuple[Timestamp, Timestamp]
"""The graph at the second time is as it was at the first. Whoever has seen a time between the two
has seen what is not here."""


class Mode(msgspec.Struct, array_like=True, frozen=True):
    """See the module."""

    name: ModeName = "open"
    turn: int = 0
    gaps: tuple[Gap, ...] = ()
    """Oldest first."""
    begins: Timestamp = 0
    """When the cluster opened after a restore. Nothing before it is read, whatever the horizon: it
    was closed, and is not as it was then."""
    source: str = ""
    """While it follows: where clients find the cluster that takes writes."""

    def next(self, name: ModeName) -> Mode:
        return msgspec.structs.replace(self, name=name, turn=self.turn + 1, source="")

    def following(self, source: str) -> Mode:
        return msgspec.structs.replace(self.next("following"), source=source)

    def copied(self, at: Timestamp, source: str) -> Mode:
        """The one in which a cluster goes on that was given what its source had at that time."""
        return Mode("following", self.turn + 1, (), at, source)

    def promoted(self, gap: Gap) -> Mode:
        """The one in which a follower goes on without its source, of which it lacks ``gap``."""
        return Mode("open", self.turn + 1, (*self.gaps, gap), self.begins)

    def restored(self, gap: Gap) -> Mode:
        """The one in which a cluster goes on that was given the graph of another time."""
        return Mode("open", self.turn + 1, (*self.gaps, gap), gap[1])

    def closes(self, timestamp: Timestamp) -> bool:
        """Whether the leader of a partition may close that time of its clock. A follower closes the
        ends of its windows instead; and a feed would pass over a gap."""
        if self.name in ("restoring", "following"):
            return False
        return not self.gaps or timestamp >= self.gaps[-1][1]

    @property
    def collects(self) -> bool:
        return self.name in ("open", "following")

    def refusal(self) -> KotobaError:
        """What a client is told whom it keeps from something."""
        assert self.name != "open"
        if self.name == "restoring":
            why = "the cluster is being restored, and opens when that is done: kotoba restore"
            return Unavailable(f"{why} --watch shows how far it is", mode=self.name)
        if self.name == "fenced":
            return ReadOnly("this cluster was fenced, and takes no writes", mode=self.name)
        why = f"this cluster follows {self.source or 'another'}, and takes no writes"
        return ReadOnly(why, mode=self.name, source=self.source)

    def kept(self, seen: Timestamp, who: str) -> Timestamp:
        """The time at which to go on for ``who``, who has seen the graph at ``seen``: behind a gap
        that begins there. Raises HistoryLost."""
        for since, until in self.gaps:
            if since < seen < until:
                raise HistoryLost(
                    f"the cluster went on from {rfc3339(since)}, and what {who} has seen after "
                    "that is not in it: begin anew"
                )
            if seen == since:
                seen = until
        return seen


encode_mode: Final = msgspec.msgpack.Encoder().encode
decode_mode: Final = msgspec.msgpack.Decoder(Mode).decode


def mode_key(group: GroupId) -> bytes:
    return keys.state(group, b"mode")


def read_mode(engine: Engine, group: GroupId) -> Mode:
    """The one that is applied."""
    value = engine.get(DATA, mode_key(group))
    return Mode() if value is None else decode_mode(value)
