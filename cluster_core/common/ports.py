"""The ports: the only ways in which the database touches the world.

Everything in ``cluster_core`` gets its time, disk, network and randomness through these
protocols, so that the simulator can run whole nodes under virtual time with simulated disks and
networks, and the same seed gives the same run.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Final, Literal, NamedTuple, Protocol

import msgspec

from cluster_core.common.types import Address, NodeId, NodeName

RAFT: Final = 0
"""Column family of logs, votes and everything else that Raft must remember."""
DATA: Final = 1
"""Column family of the replicated state: entities, adjacency, locks, records."""
GATHERED: Final = 2
"""Column family of what a restore has brought and not sorted yet: replicated too, written once,
and read once."""
FAMILIES: Final = (RAFT, DATA, GATHERED)


class Clock(Protocol):
    """Wall time, and a finer steady one. Deadlines are times of the running event loop
    (``loop.time()``), which may know no more than milliseconds."""

    def wall_ms(self) -> int:
        """Milliseconds since the Unix epoch; may jump in both directions."""
        ...

    def steady_s(self) -> float:
        """Seconds since some moment, to the microsecond; never jumps. For durations."""
        ...


class Random(Protocol):
    """The part of :class:`random.Random` that the database uses."""

    def random(self) -> float: ...
    def uniform(self, a: float, b: float, /) -> float: ...
    def randrange(self, start: int, stop: int, /) -> int: ...
    def randbytes(self, n: int, /) -> bytes: ...


class Batch(Protocol):
    """Writes that reach the disk together or not at all, unless a table parts them. Used once."""

    def put(self, family: int, key: bytes, value: bytes) -> None: ...
    def put_all(self, family: int, keys: list[bytes], values: list[bytes]) -> None: ...
    def delete(self, family: int, key: bytes) -> None: ...
    def delete_range(self, family: int, begin: bytes, end: bytes) -> None:
        """Delete every key in ``[begin, end)``."""
        ...

    def ingest(self, table: bytes) -> None:
        """Put the pairs of a table into DATA, all or none. What was written before it is durable
        before they are, and they are durable before anything behind it is written."""
        ...

    def __len__(self) -> int: ...


class SstWriter(Protocol):
    """A table in the making, which any engine of the same kind can ingest. Raises StorageFailed,
    which is not final."""

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        """Each key is above all before it."""
        ...

    def finish(self) -> bytes:
        """It has at least one pair."""
        ...


class Scan(Iterator[tuple[bytes, bytes]], Protocol):
    """The pairs of a range in key order, as of the moment at which the scan was opened."""

    def fetch(self) -> list[tuple[bytes, bytes]]:
        """The next pairs, as many as are cheap to have at once; empty at the end, and only then."""
        ...

    def seek(self, key: bytes) -> None:
        """Leave out the pairs below ``key`` that were not delivered yet (above it, in reverse)."""
        ...


StorageState = Literal["ok", "full", "failed"]


class Engine(Protocol):
    """An ordered key-value store with atomic batches and one write-ahead log.

    The durability contract: writes reach the disk in the order in which they were given, and a
    crash keeps a prefix of them; ``await sync()`` returns when everything written before the call
    is in that prefix for good. The first failed write or sync is final: every later one raises the
    same error. That is :class:`~cluster_core.errors.StorageFull` for a write that found no space,
    and the store may be opened anew once there is room; else it is StorageFailed. After a failed
    sync it may not be opened again: what the system still shows of it need not be on the disk.
    Reads never return damaged data: they raise :class:`~cluster_core.errors.StorageDamaged`, which
    is as final as a failed write.

    The *reserve* is room on the disk that only the database's own bookkeeping may use. The engine
    keeps it occupied, gives it up in slices when the disk has nothing else left, and occupies it
    again when there is room (``storage/reserve.py``). So a disk that anybody filled to the last
    byte still takes terms, votes and decisions.
    """

    def batch(self) -> Batch: ...

    def write(self, batch: Batch) -> None:
        """Apply ``batch`` atomically, visible at once, durable after the next :meth:`sync`."""
        ...

    async def sync(self) -> None: ...

    def table(self) -> AbstractContextManager[SstWriter]: ...

    def is_crowded(self) -> bool:
        """Whether some more tables would make writes wait until those before them are merged."""
        ...

    def get(self, family: int, key: bytes) -> bytes | None: ...

    def first(self, family: int, begin: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """The first pair with ``begin <= key < end``."""
        ...

    def scan(self, family: int, begin: bytes, end: bytes, *, reverse: bool = False) -> Scan:
        """The pairs with ``begin <= key < end``, in key order, as of the moment of the call."""
        ...

    def read(
        self, family: int, begin: bytes, end: bytes, size: int
    ) -> tuple[list[bytes], list[bytes]]:
        """Keys and values of the first pairs of such a scan, up to the one with which they have
        ``size`` bytes. For thousands of pairs it takes half as long."""
        ...

    @property
    def state(self) -> StorageState:
        """``full`` without room, as of the last :meth:`has_room`, and for good after a write that
        found no space; ``failed``, for good, after any other failure."""
        ...

    @property
    def reserve_bytes(self) -> int: ...

    def has_room(self) -> bool:
        """Whether clients may write, after a look at the disk: not with less free than half of the
        reserve, and then not before all of it is held again with as much free. Cheap; asked
        often."""
        ...

    def room_bytes(self) -> int:
        """Bytes that this node can still write: those that are free, and those held in reserve."""
        ...

    def tidy(self) -> None:
        """Give the disk back what was deleted, and the log of what is in memory, while little is
        written; in the background. Cheap; to be called often."""
        ...

    def disk_bytes(self) -> int:
        """Bytes that the store takes on its disk."""
        ...

    def disk_free_bytes(self) -> int:
        """Bytes that the disk has left."""
        ...

    def close(self) -> None: ...


class Volume(Protocol):
    """The place where a server's store lives. It outlasts a store that is replaced after damage."""

    location: str
    """The data folder, for messages to the operator."""

    def open(self) -> Engine:
        """Open the store, or create one. Raises StorageDamaged, StorageFull or StorageFailed."""
        ...

    def mark_damaged(self, cause: str) -> None:
        """Make :meth:`open` refuse this store from now on. Best effort; never raises."""
        ...

    def save_identity(self, records: Mapping[bytes, bytes]) -> None:
        """Keep a copy of the identity records outside the store. Best effort; never raises."""
        ...

    def load_identity(self) -> Mapping[bytes, bytes]:
        """That copy; empty if there is none."""
        ...

    def quarantine(self) -> None:
        """Set the closed store aside, so that :meth:`open` creates an empty one. Crash-safe."""
        ...

    @property
    def has_quarantine(self) -> bool:
        """True from :meth:`quarantine` until :meth:`drop_quarantine`, also across restarts."""
        ...

    def drop_quarantine(self) -> None: ...

    @property
    def scrubbed_bytes(self) -> int:
        """Bytes that the background scrub has verified since the process started."""
        ...

    def close(self) -> None: ...


class OtherCluster(Protocol):
    """The way to the cluster that this one follows, or has followed."""

    @property
    def addresses(self) -> Sequence[str]:
        """Of its nodes: the only ones that are ever asked."""
        ...

    async def ask(self, address: str, question: bytes) -> bytes:
        """What :meth:`KotobaCluster.answer_follower` says there, or raises; Unreachable."""
        ...


class Target(Protocol):
    """A place for backups: files by names like ``a/b/c``. A file is there wholly or not at all, and
    durable when the call that wrote it returns. Everything raises
    :class:`~cluster_core.errors.TargetFailed`."""

    url: str

    async def get(self, name: str, bytes_max: int) -> bytes | None:
        """None where there is none. Raises BackupDamaged for a larger one."""
        ...

    async def put(self, name: str, content: bytes) -> None: ...

    async def create(self, name: str, content: bytes) -> bool:
        """Only where there is no such file; whether it was so."""
        ...

    async def folders(self, folder: str) -> list[str]:
        """The names of those right in ``folder``, which is empty for the top; sorted."""
        ...

    async def files(self, folder: str) -> list[str]:
        """Likewise."""
        ...

    async def delete(self, name: str) -> None: ...


class Protocols(msgspec.Struct, array_like=True, frozen=True):
    """Those that a program speaks: the oldest, the newest, and all between them
    (``topology/membership/handshake.py``)."""

    oldest: int
    newest: int


class Hello(msgspec.Struct, array_like=True, frozen=True):
    """What a node says of itself. Every version can read it: new fields come at its end."""

    protocols: Protocols
    cluster_id: str
    node_id: NodeId
    store_id: str
    address: Address = ""
    peer_address: Address | None = None
    """Where it is now."""
    start: int = 0
    """Which start of its store this is: of two addresses that of the later one counts."""
    members: int = 0
    """The version of its member list."""
    seeks: NodeId = ""
    """Whom it expects where it says this; nobody in an answer."""
    bolt_address: Address | None = None
    """Where drivers of Bolt reach it now."""


class Peer(NamedTuple):
    """Another node, as the cluster knows it."""

    address: str
    store_id: str


class Receiver(Protocol):
    """What a transport calls on its node. All calls come from the event loop's thread."""

    def on_hello(self, hello: Hello, *, certified: NodeName | None = None) -> int:
        """Somebody at the other end of a connection says who it is; its certificate, if it has one,
        names ``certified``. Returns the protocol to speak with that peer. Raises a KotobaError to
        refuse it."""
        ...

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        """Frames from ``peer``, in the order of their sending; never of an older connection."""
        ...

    def on_peer_up(self, peer: NodeId) -> None:
        """The outgoing stream to ``peer`` stands: what is sent from now on will leave."""
        ...

    def on_peer_down(self, peer: NodeId) -> None:
        """A stream to or from ``peer`` broke, or ``peer`` was silent for too long."""
        ...

    async def on_call(
        self, method: str, body: bytes, *, certified: NodeName | None = None
    ) -> bytes:
        """A request of its own from another node, whose certificate, if it has one, names
        ``certified``. Raises a KotobaError to refuse."""
        ...


class Transport(Protocol):
    """Frames between the nodes of the mesh: ordered, at most once, lost without notice.

    ``send`` never blocks; what one turn of the loop gives to a peer travels as one chunk. While
    there is no connection, or when a peer's queue is full, frames are dropped: Raft repeats its
    messages, and requests have time-outs.
    """

    async def listen(self, address: str, receiver: Receiver) -> None:
        """Serve calls and streams of peers at ``address`` (``host:port``)."""
        ...

    def identify(self, hello: Hello) -> None:
        """Say so who we are, from now on; before this only ``call`` works, and streams are
        refused."""
        ...

    def set_peers(self, peers: dict[NodeId, Peer]) -> None:
        """Keep a stream to each of these nodes (never to ourselves), and to no other."""
        ...

    def send(self, peer: NodeId, frame: bytes) -> None: ...

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        """One request to whoever listens at ``address``, known or not.

        Raises :class:`~cluster_core.errors.Unreachable` when nobody answers, and the error that
        the other side raised when it refuses.
        """
        ...

    async def drain(self) -> None:
        """Take no new requests of clients and of :meth:`call`; returns when those under way are
        answered, or after about a second. Streams go on."""
        ...

    async def close(self) -> None: ...
