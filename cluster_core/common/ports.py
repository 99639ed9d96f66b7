"""I/O ports: the interfaces for time, disk, network and randomness.

``cluster_core`` reaches the outside world only through these protocols. The simulator can therefore
run whole servers in virtual time with simulated disks and networks, and the same seed gives the
same run.
"""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from pathlib import Path
from typing import Final, Literal, NamedTuple, Protocol

import msgspec

from cluster_core.common.types import Address, NodeId, NodeName

RAFT: Final = 0
"""Column family of Raft's persistent state, such as logs and votes."""
DATA: Final = 1
"""Column family of the replicated state: entities, adjacency, locks, records."""
GATHERED: Final = 2
"""Column family in which a restore stages unsorted data. It is replicated, written once and read
once.
"""
FAMILIES: Final = (RAFT, DATA, GATHERED)


class Clock(Protocol):
    """A wall clock and a finer monotonic clock. Deadlines use the event loop's time
    (``loop.time()``) instead, which may have only millisecond resolution.
    """

    def wall_ms(self) -> int:
        """Milliseconds since the Unix epoch; may jump in both directions."""
        ...

    def steady_s(self) -> float:
        """Monotonic seconds with microsecond resolution, for measuring durations."""
        ...

    def uptime_s(self) -> float:
        """Monotonic seconds that, unlike :meth:`steady_s`, go on while the machine sleeps."""
        ...


class Random(Protocol):
    """The part of :class:`random.Random` that the database uses."""

    def random(self) -> float: ...
    def uniform(self, a: float, b: float, /) -> float: ...
    def randrange(self, start: int, stop: int, /) -> int: ...
    def randbytes(self, n: int, /) -> bytes: ...


class Batch(Protocol):
    """A single-use write batch. It is atomic unless :meth:`ingest` splits it."""

    def put(self, family: int, key: bytes, value: bytes) -> None: ...
    def put_all(self, family: int, keys: list[bytes], values: list[bytes]) -> None: ...
    def delete(self, family: int, key: bytes) -> None: ...
    def delete_range(self, family: int, begin: bytes, end: bytes) -> None:
        """Delete every key in ``[begin, end)``."""
        ...

    def ingest(self, table: bytes) -> None:
        """Ingest an SST file into DATA atomically. Earlier writes are durable before it is, and it
        is durable before later writes are made.
        """
        ...

    def __len__(self) -> int: ...


class SstWriter(Protocol):
    """Builds an SST file that any engine of the same kind can ingest. It may raise StorageFailed,
    which is not final for the engine.
    """

    def add(self, pairs: Iterable[tuple[bytes, bytes]]) -> None:
        """Append pairs. Keys must be strictly ascending."""
        ...

    def finish(self) -> bytes:
        """Return the file, which must have at least one pair."""
        ...


class SstSpool(Protocol):
    """Builds a large SST file outside memory. It may raise StorageFailed, which is not final."""

    def add(self, pairs: list[tuple[bytes, bytes]]) -> int:
        """Append pairs, and return their approximate size. Keys must be strictly ascending."""
        ...

    async def convert(self) -> None:
        """Write the file, which must have at least one pair, off the event loop."""
        ...

    def parts(self, size: int) -> Iterator[bytes]:
        """Read the converted file in parts of ``size`` bytes. It is verified at the end."""
        ...


class SstExchange(Protocol):
    """Large SST files of DATA, which engines of the same ``format`` can exchange.

    A file is worth writing for ``bytes_min`` of keys and values, and should end at ``bytes_max``.
    """

    format: str
    bytes_min: int
    bytes_max: int

    def spool(self) -> AbstractContextManager[SstSpool]: ...

    async def ingest(self, parts: AsyncIterator[bytes]) -> None:
        """Ingest a file atomically and durably. It fails like :meth:`Engine.write`.

        It bypasses the write-ahead log: a crash may keep it, and lose earlier unsynced writes.
        """
        ...


class Scan(Iterator[tuple[bytes, bytes]], Protocol):
    """Iterator over a key range, in key order, on a snapshot taken when it was opened."""

    def fetch(self) -> list[tuple[bytes, bytes]]:
        """Return the next batch of pairs. It is empty only at the end."""
        ...

    def seek(self, key: bytes) -> None:
        """Skip the remaining pairs below ``key``, or above it in a reverse scan."""
        ...


StorageState = Literal["ok", "full", "failed"]


class Engine(Protocol):
    """Storage engine: an ordered key-value store with atomic batches and one write-ahead log.

    Durability: writes reach the disk in order, and a crash keeps a prefix of them. ``await sync()``
    returns once all earlier writes are in that prefix. The first failed write or sync is final:
    every later one raises the same error. That is :class:`~cluster_core.errors.StorageFull` if a
    write found no space, and the store may be reopened once there is room; otherwise it is
    StorageFailed. The store must not be reopened after a failed sync, because the page cache may
    show data that is not on disk.

    Reads never return damaged data: they raise :class:`~cluster_core.errors.StorageDamaged`, which
    is as final as a failed write.

    The *reserve* is disk space for the database's own bookkeeping only. The engine keeps it
    allocated, releases it in slices when the disk is otherwise full, and allocates it again when
    there is room (``storage/reserve.py``). A completely full disk therefore still accepts terms,
    votes and transaction decisions.
    """

    def batch(self) -> Batch: ...

    def write(self, batch: Batch) -> None:
        """Apply ``batch`` atomically, visible at once, durable after the next :meth:`sync`."""
        ...

    async def sync(self) -> None: ...

    def table(self) -> AbstractContextManager[SstWriter]: ...

    @property
    def ssts(self) -> SstExchange: ...

    def has_l0_backlog(self) -> bool:
        """Return whether ingesting more SST files would stall writes until a compaction."""
        ...

    def get(self, family: int, key: bytes) -> bytes | None: ...

    def first(self, family: int, begin: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """The first pair with ``begin <= key < end``."""
        ...

    def firsts(self, prefixes: list[bytes], low: bytes) -> list[tuple[bytes, bytes]]:
        """For each prefix that has one, the first pair in ``DATA`` from ``prefix + low`` on.

        The prefixes are the user keys of a versioned table. This is faster than :meth:`first`.
        """
        ...

    def sweep(self, prefixes: list[bytes], size: int) -> list[bytes]:
        """The first value in ``DATA`` under each prefix, or ``b""``, until they reach ``size``
        bytes. For one pass over many ascending keys: it bypasses the block cache.
        """
        ...

    def scan(self, family: int, begin: bytes, end: bytes, *, reverse: bool = False) -> Scan:
        """The pairs with ``begin <= key < end``, in key order, as of the moment of the call."""
        ...

    def bulk_scan(self, family: int, begin: bytes, end: bytes) -> Scan:
        """Like :meth:`scan`, for one pass over a large range. It bypasses the block cache, and
        each fetch is the work of one time slice.
        """
        ...

    def read(
        self, family: int, begin: bytes, end: bytes, size: int
    ) -> tuple[list[bytes], list[bytes]]:
        """Return the keys and values of a range, up to the pair with which they reach ``size``
        bytes. For thousands of pairs this is twice as fast as :meth:`scan`.
        """
        ...

    @property
    def state(self) -> StorageState:
        """``full`` if the last :meth:`has_room` found no room, and permanently after a write that
        found no space; ``failed``, permanently, after any other failure.
        """
        ...

    @property
    def reserve_bytes(self) -> int: ...

    def has_room(self) -> bool:
        """Check the disk and return whether clients may write. Cheap enough to call often.

        It turns false when less than half of the reserve's size is free, and true again when the
        whole reserve is held and as much again is free.
        """
        ...

    def room_bytes(self) -> int:
        """Return the bytes that can still be written: free space plus the reserve held."""
        ...

    def request_flush(self) -> None:
        """Make :meth:`tidy` flush soon even if the store is busy, after many deletions."""
        ...

    def tidy(self) -> None:
        """While the store is idle, flush and compact in the background to reclaim the space of
        deleted data and of the write-ahead log. Cheap enough to call often.
        """
        ...

    def memory_bytes(self) -> dict[str, int]:
        """Bytes that the store's caches and buffers hold now, by name."""
        ...

    def disk_bytes(self) -> int:
        """Bytes that the store takes on its disk."""
        ...

    def disk_free_bytes(self) -> int:
        """Bytes that the disk has left."""
        ...

    def disk_capacity_bytes(self) -> int:
        """The size of the disk."""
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
        """Return the copy saved by :meth:`save_identity`; empty if there is none."""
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
    """A standby's connection to its current or former primary."""

    @property
    def addresses(self) -> Sequence[str]:
        """The addresses of the primary's servers. No other address is ever contacted."""
        ...

    async def ask(self, address: str, question: bytes) -> bytes:
        """Call :meth:`KotobaCluster.answer_follower` there. Raises its error, or Unreachable."""
        ...


class HttpRequest(NamedTuple):
    scheme: str
    host: str
    port: int
    target: str
    """The path and the query, percent-encoded."""
    headers: Mapping[str, str]


class HttpResponse(NamedTuple):
    status: int
    location: str | None
    body: AsyncIterator[bytes]
    """The bytes as they were sent, without decompression."""


class HttpGet(Protocol):
    """HTTP client of ``LOAD CSV``. It sends one GET, follows no redirect and uses no proxy.

    The block raises :class:`~cluster_core.errors.Unreachable` if the exchange fails, which includes
    an incomplete body.
    """

    def __call__(self, request: HttpRequest, /) -> AbstractAsyncContextManager[HttpResponse]: ...


class Target(Protocol):
    """Backup target: an object store with names like ``a/b/c``.

    Files are written atomically and are durable when the call returns. Every method may raise
    :class:`~cluster_core.errors.TargetFailed`.
    """

    url: str

    async def get(self, name: str, bytes_max: int) -> bytes | None:
        """Return the file, or None. Raises BackupDamaged if it exceeds ``bytes_max``."""
        ...

    async def put(self, name: str, content: bytes) -> None: ...

    async def create(self, name: str, content: bytes) -> bool:
        """Write the file only if it does not exist, and return whether it was written."""
        ...

    async def folders(self, folder: str) -> list[str]:
        """Return the sorted names of the direct subfolders of ``folder`` (empty for the root)."""
        ...

    async def files(self, folder: str) -> list[str]:
        """Return the sorted names of the files directly in ``folder``."""
        ...

    async def delete(self, name: str) -> None: ...


class Protocols(msgspec.Struct, array_like=True, frozen=True):
    """The inclusive range of peer protocol versions that a program supports
    (``topology/membership/handshake.py``).
    """

    oldest: int
    newest: int


class Hello(msgspec.Struct, array_like=True, frozen=True):
    """Peer handshake message. New fields are appended, so that every version can read it."""

    protocols: Protocols
    cluster_id: str
    node_id: NodeId
    store_id: str
    address: Address = ""
    peer_address: Address | None = None
    """The sender's current addresses."""
    start: int = 0
    """The start counter of the sender's store. The addresses of a later start win."""
    members: int = 0
    """The version of the sender's member list."""
    seeks: NodeId = ""
    """The member that the sender expects at this address; empty in a response."""
    bolt_address: Address | None = None
    """The sender's current address for Bolt drivers."""
    release: str = ""
    """The sender's release; empty up to 0.9.0."""


class Peer(NamedTuple):
    """The address and store id of another member."""

    address: str
    store_id: str


class Receiver(Protocol):
    """The callbacks from a transport into its server, all made on the event loop's thread."""

    def on_hello(self, hello: Hello, *, certified: NodeName | None = None) -> int:
        """Handle a peer's handshake and return the protocol version to use with it.

        ``certified`` is the name in the peer's certificate, if any. Raises a KotobaError to refuse
        the peer.
        """
        ...

    def on_frames(self, peer: NodeId, frames: list[bytes]) -> None:
        """Handle frames from ``peer``, in the order sent and never from an older connection."""
        ...

    def on_peer_up(self, peer: NodeId) -> None:
        """The outgoing stream to ``peer`` is established, so new frames are transmitted."""
        ...

    def on_peer_down(self, peer: NodeId) -> None:
        """A stream to or from ``peer`` broke, or ``peer`` was silent for too long."""
        ...

    async def on_call(
        self,
        method: str,
        body: bytes,
        *,
        certified: NodeName | None = None,
        is_anonymous: bool = False,
    ) -> bytes:
        """Serve a standalone request from another server.

        ``certified`` is the name in the caller's certificate, if any. A caller ``is_anonymous``
        if it has proved neither a certificate nor a secret. Raises a KotobaError to refuse.
        """
        ...


class Keyring(Protocol):
    """The secrets of a transport that anybody can reach, which has them as its ``keyring``.

    ``catalog/servers/generated_secret.py`` describes how servers without a secret get one.
    """

    @property
    def lacks_secret(self) -> bool:
        """True while this server can prove only the public key."""
        ...

    def load(self, folder: Path) -> None:
        """Keep the generated secret in this data folder, and use the one that is there."""
        ...

    def draw(self) -> str | None:
        """Return the secret in the folder, or a new one. None with a configured one or TLS."""
        ...

    def learn(self, secret: str, *, is_sealed: bool) -> None:
        """Use the generated secret. If ``is_sealed``, stop accepting the public key."""
        ...

    def save(self) -> None:
        """Make the learned secret durable, unless it is already. Raises StorageFailed."""
        ...

    def refusal(self) -> Exception:
        """Return the error that tells an anonymous server which secret it needs."""
        ...


class Transport(Protocol):
    """Peer transport: frames arrive in order and at most once, and may be lost without notice.

    ``send`` never blocks, and the frames of one event-loop turn travel as one chunk. Frames are
    dropped while there is no connection or the peer's queue is full: Raft retransmits, and requests
    time out.
    """

    async def listen(self, address: str, receiver: Receiver) -> None:
        """Serve calls and streams of peers at ``address`` (``host:port``)."""
        ...

    def identify(self, hello: Hello) -> None:
        """Set the handshake to send. Until then only ``call`` works, and streams are refused."""
        ...

    def set_peers(self, peers: dict[NodeId, Peer]) -> None:
        """Keep a stream to exactly these servers, which never include this one."""
        ...

    def send(self, peer: NodeId, frame: bytes) -> None: ...

    async def call(self, address: str, method: str, body: bytes, *, timeout: float) -> bytes:
        """Send one request to ``address``, which need not belong to a member.

        Raises :class:`~cluster_core.errors.Unreachable` if there is no response, and the remote
        error if the request is refused. A transport may wait longer than ``timeout`` for an address
        whose earlier calls have timed out, so that an overloaded server is reached in the end.
        """
        ...

    async def drain(self) -> None:
        """Refuse new client requests and calls, and wait about a second at most for those in
        flight. Streams stay open.
        """
        ...

    async def close(self) -> None: ...
