"""A restore as the meta group remembers it: whoever leads there next goes on from this.

::

    preparing ─▶ indexing ─▶ loading ─▶ checking ─────────▶ waiting ─▶ opening ─▶ done
                              ▲   │         └─▶ differs ─insist─▲
             mended, or insist└ damaged
    any of these before opening ─give up─▶ emptying ─▶ given_up

Every step may be repeated, by the same leader or another: keys end in the times of their versions,
and nothing is collected meanwhile, so neither order nor number of tries changes what is stored.
"""

from __future__ import annotations

from typing import Final

import msgspec

from cluster_core.catalog.api_keys import ApiKey
from cluster_core.common.hlc import format_timestamp, rfc3339
from cluster_core.common.status import RestoreState, RestoreStatus
from cluster_core.common.types import META_GROUP, Digest, Timestamp
from cluster_core.graph.indexes import IndexDefinition
from cluster_core.jobs.archive.rows import added
from cluster_core.storage import keys

__all__ = ["JOB", "JOB_KEY", "Job", "Tally", "decode_job", "encode_job", "sum_bytes"]

JOB: Final = b"restore"
"""Name of the state that holds the last one."""
JOB_KEY: Final = keys.state(META_GROUP, JOB)

_BALANCE: Final = 1 << 62


def sum_bytes(total: int) -> bytes:
    """A sum (``archive/rows.py``) as it travels."""
    return added(total).to_bytes(32, "big")


class Tally(msgspec.Struct, array_like=True, frozen=True):
    """What was counted of pages and of stores; tallies are added in any order."""

    rows: int = 0
    """That were loaded."""
    request_keys: int = 0
    """Of the hour before the moment that is restored."""
    passed_over: int = 0
    """Damaged pages."""
    total: Digest = bytes(32)
    """The sum of what lives in the stores, and of what the backup has after the moment."""
    vertices: int = 0
    edges: int = 0
    balance: int = 0
    """Checksums of the entries that the records of edges call for, less those of the entries that
    there are."""
    dangling: int = 0
    """Entries of edges at a vertex that is not there."""
    twins: tuple[int, ...] = ()
    """Unique indexes in which two vertices have the same key."""

    def __add__(self, other: Tally) -> Tally:
        return Tally(
            self.rows + other.rows,
            self.request_keys + other.request_keys,
            self.passed_over + other.passed_over,
            sum_bytes(int.from_bytes(self.total, "big") + int.from_bytes(other.total, "big")),
            self.vertices + other.vertices,
            self.edges + other.edges,
            (self.balance + other.balance) % _BALANCE,
            self.dangling + other.dangling,
            tuple(sorted({*self.twins, *other.twins})),
        )

    def differences(self, total: bytes) -> str:
        """From a graph with this sum whose edges are whole, in a sentence; empty without any."""
        found = {
            f"damaged pages were passed over ({self.passed_over:,})": self.passed_over,
            "the sum of the nodes and edges is not the one that they should have": (
                self.total != total
            ),
            "edges are listed at their ends other than their records say": self.balance,
            f"edges end at nodes that are not there ({self.dangling:,} ends)": self.dangling,
        }
        return "; ".join(what for what, differs in found.items() if differs)


class Job(msgspec.Struct, array_like=True, frozen=True):
    """See the module."""

    as_of: Timestamp
    """The moment of the graph; that of a first load is when it began."""
    target: str = ""
    cluster: str = ""
    """Where the backups lie, and whose they are."""
    initial: str = ""
    """Instead of these: what its client calls a first load, whose pages it sends."""
    indexes: tuple[IndexDefinition, ...] = ()
    """To be declared; from ``indexing`` on those that were, with their ids."""
    api_keys: tuple[ApiKey, ...] = ()
    """To be let in when the cluster opens."""
    keeps_keys: bool = False
    """Whether Idempotency-Keys are loaded."""
    wait_until: Timestamp = 0
    """Where retries would not find the keys of the backup: when they have expired."""
    turn: int = 0
    """Of the mode in which it is done: partitions take nothing of another."""
    state: RestoreState = "preparing"
    began: Timestamp = 0
    chain: bytes = b""
    """Tells the backups whose pages are counted from others that have the same moment."""
    total: Digest = b""
    """The sum that the tally must come to."""
    done: int = 0
    count: int = 0
    """Pages while it loads, partitions while it checks; the first ``done`` are in the tally."""
    tally: Tally = Tally()
    is_loaded: bool = False
    """Whether pages may have reached a partition."""
    passes_over: bool = False
    """The operator wants what can be had."""
    problem: str = ""
    source: str = ""
    """Of a first copy (``jobs/standby/initial_copy.py``): the address of the cluster that is followed."""
    base: Timestamp = 0
    """The time of the full backup that it has begun with. A later one is never taken instead: that
    lacks the deletions of what was loaded already."""

    @property
    def is_over(self) -> bool:
        return self.state in ("done", "given_up")

    @property
    def is_bulk_load(self) -> bool:
        """A first copy has a name too, and the sum of a backup."""
        return bool(self.initial) and not self.source

    @property
    def opens_at(self) -> Timestamp:
        """Not before: what is written afterwards must be newer than all that was restored."""
        return max(self.as_of, self.wait_until if self.tally.request_keys else 0)

    def status(self) -> RestoreStatus:
        return RestoreStatus(
            state=self.state,
            target=self.target or None,
            cluster=self.cluster or None,
            initial=self.initial or None,
            as_of=format_timestamp(self.as_of),
            began_at=rfc3339(self.began),
            done=self.done,
            count=self.count,
            rows=self.tally.rows,
            nodes=self.tally.vertices,
            edges=self.tally.edges,
            opens_at=rfc3339(self.opens_at) if self.state == "waiting" else None,
            api_keys=[f"{key.id} {key.name} ({key.role})" for key in self.api_keys],
            problem=self.problem or None,
        )


encode_job: Final = msgspec.msgpack.Encoder().encode
decode_job: Final = msgspec.msgpack.Decoder(Job).decode
