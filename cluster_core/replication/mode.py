"""Group modes for restore and standby operation, and the gaps that they leave in history.

=========  =====================  ==================  ===========================================
mode       client writes          client reads        closed timestamps and garbage collection
=========  =====================  ==================  ===========================================
open       yes                    yes                 both
restoring  503 ``unavailable``    503                 neither: versions are added in the past
following  403 ``read_only``      complete windows    up to the last complete window
fenced     403 ``read_only``      yes                 no collection: history may be requested
=========  =====================  ==================  ===========================================

A mode change is an entry in each group's log, including the meta group's. A leader obeys the mode
in its own log, applied or in flight. So no leader can miss it, and no client write follows an entry
that forbids writes. Transactions prepared earlier are still decided.

The meta group numbers the modes in *turns*. A group accepts only a later turn, so a delayed request
cannot bring back an earlier mode.
"""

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
"""A gap in history: the graph at the second time equals the graph at the first. A client that has
read between the two has seen data that this cluster lacks.
"""


class Mode(msgspec.Struct, array_like=True, frozen=True):
    """The mode of a group, with its turn and the gaps in the cluster's history."""

    name: ModeName = "open"
    turn: int = 0
    gaps: tuple[Gap, ...] = ()
    """Oldest first."""
    begins: Timestamp = 0
    """The time at which the cluster opened after a restore. Earlier reads are refused regardless of
    the GC threshold: those times were closed, and the restore has changed their contents.
    """
    source: str = ""
    """On a standby: the address of the primary, for clients."""

    def next(self, name: ModeName) -> Mode:
        return msgspec.structs.replace(self, name=name, turn=self.turn + 1, source="")

    def following(self, source: str) -> Mode:
        return msgspec.structs.replace(self.next("following"), source=source)

    def copied(self, at: Timestamp, source: str) -> Mode:
        """The mode of a standby that has copied its primary as of ``at``."""
        return Mode("following", self.turn + 1, (), at, source)

    def promoted(self, gap: Gap) -> Mode:
        """The mode of a promoted standby, which lacks the primary's writes in ``gap``."""
        return Mode("open", self.turn + 1, (*self.gaps, gap), self.begins)

    def restored(self, gap: Gap) -> Mode:
        """The mode of a cluster that was restored to the graph of another time."""
        return Mode("open", self.turn + 1, (*self.gaps, gap), gap[1])

    def filled(self, at: Timestamp) -> Mode:
        """The mode of a database that opens at ``at`` with a graph that no client has seen in it.

        It has no gap, which would refuse the sessions that clients bring from other databases.
        """
        return Mode("open", self.turn + 1, self.gaps, at)

    def closes(self, timestamp: Timestamp) -> bool:
        """True if a leader may close ``timestamp`` by its own clock.

        A standby closes the ends of its windows instead. A time before the end of the last gap is
        not closed, because a changefeed would pass over the gap.
        """
        if self.name in ("restoring", "following"):
            return False
        return not self.gaps or timestamp >= self.gaps[-1][1]

    @property
    def collects(self) -> bool:
        return self.name in ("open", "following")

    def refusal(self) -> KotobaError:
        """The error for a client request that this mode forbids."""
        assert self.name != "open"
        if self.name == "restoring":
            why = "the database is being restored or bulk-loaded, and opens when that is done"
            advice = "kotoba restore --watch shows the progress, and --give-up abandons it"
            return Unavailable(f"{why}: {advice}", mode=self.name)
        if self.name == "fenced":
            return ReadOnly("this cluster was fenced, and takes no writes", mode=self.name)
        why = f"this cluster is a standby of {self.source or 'another'}, and takes no writes"
        return ReadOnly(why, mode=self.name, source=self.source)

    def kept(self, seen: Timestamp, who: str) -> Timestamp:
        """The time at which a client that has seen the graph at ``seen`` continues.

        That is the end of any gap that starts at ``seen``. Raises HistoryLost, naming ``who``, if
        ``seen`` lies inside a gap.
        """
        for since, until in self.gaps:
            if since < seen < until:
                raise HistoryLost(
                    f"the cluster resumed from {rfc3339(since)}, and what {who} has seen after "
                    "that is lost; start again"
                )
            if seen == since:
                seen = until
        return seen


encode_mode: Final = msgspec.msgpack.Encoder().encode
decode_mode: Final = msgspec.msgpack.Decoder(Mode).decode


def mode_key(group: GroupId, database: int = 0) -> bytes:
    return keys.state(group, b"mode", database)


def read_mode(engine: Engine, group: GroupId, database: int = 0) -> Mode:
    """The applied mode of ``group``. The meta group has one for each database."""
    value = engine.get(DATA, mode_key(group, database))
    return Mode() if value is None else decode_mode(value)
