"""Replicated command: the payload of a partition's Raft log entry.

An operation is evaluated once, on the leader. The log carries the resulting mutations, and every
replica applies them byte for byte. Replicas therefore stay identical even if they run different
releases. CockroachDB calls this proposer-evaluated KV.
"""

import msgspec

from cluster_core.common.types import Timestamp

__all__ = ["Command", "decode_command", "encode_command"]


class Command(msgspec.Struct, array_like=True, gc=False):
    """Mutations of one partition, applied atomically.

    ``puts`` is flat (key, value, key, value …), which saves an object per pair. A commit does not
    repeat a transaction's writes, since every replica has them in the intent. ``carried_out`` is
    applied before the puts and deletes, which may replace that intent. ``resolved`` lists the
    transactions whose intents this command removes, each with its commit timestamp or 0 for an
    abort. Readers wait for that.
    """

    timestamp: Timestamp
    puts: list[bytes]
    deletes: list[bytes] = []
    prepared: list[bytes] = []
    """Transactions whose intents this command adds; each intent is also among ``puts``."""
    resolved: list[tuple[bytes, Timestamp]] = []
    carried_out: list[tuple[bytes, Timestamp]] = []
    """Transactions whose intents become versions, each at its commit timestamp."""
    horizon: Timestamp = 0
    """The new GC threshold (``mvcc_gc.py``), which is also among ``puts``; 0 if unchanged."""
    cleared: list[tuple[bytes, bytes]] = []
    """Half-open key ranges to delete. Replicas garbage-collect independently, so the leader cannot
    list the keys that others have in them.
    """
    gathered: list[bytes] = []
    """Like ``puts``, for the GATHERED family. They last until cleared, or a change of mode."""
    table: bytes = b""
    """An SST file, which is ingested before everything else."""
    garbage: list[bytes] | None = None
    """Prefixes of the keys of ``table`` that have garbage, for the GC journal; None if unknown.

    Without a file, an empty list says that ``puts`` neither delete nor replace a live version. On
    the command that begins a load, it also says that no replica will ignore the lists of its files.
    """


encode_command = msgspec.msgpack.Encoder().encode
decode_command = msgspec.msgpack.Decoder(Command).decode
