"""Packed hash table from node names to digests, for bulk loads with millions of nodes.

A name takes at most 64 bytes whatever its length; in a ``dict`` it takes 160 and more. Entries lie
in insertion order behind an open-addressing index, and a whole batch is probed at once.
"""

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Final

from cluster_core.graph.model.records import DIGEST_BYTES
from cluster_core.jobs.ingest.byte_matrix import Column, np

__all__ = ["NameTable"]

_INLINE_BYTES: Final = 15
"""A key is a name of up to this length, or the hash of a longer one, and then a length byte."""
_KEY_BYTES: Final = _INLINE_BYTES + 1
_MULTIPLIER: Final = 0x9E3779B97F4A7C15
"""Fibonacci hashing: 2^64 divided by the golden ratio."""
_REHASH_BATCH: Final = 1 << 16


class NameTable:
    """The digests of the names of one ID space. A name's digest never changes."""

    def __init__(self) -> None:
        self._keys = bytearray(_KEY_BYTES)
        self._digests = bytearray(DIGEST_BYTES)
        self._slots = np.zeros(2, np.uint32)
        """Entry numbers, with linear probing and at most half full. Entry 0 marks a free slot."""

    def __len__(self) -> int:
        return len(self._keys) // _KEY_BYTES - 1

    def add(self, names: Sequence[str], digests: Iterable[bytes]) -> None:
        first = len(self) + 1
        self._keys += _keys_of(names).tobytes()
        self._digests += b"".join(digests)
        end = len(self) + 1
        assert len(self._digests) == end * DIGEST_BYTES
        if 2 * end > len(self._slots):
            self._slots, first = np.zeros(2 << end.bit_length(), np.uint32), 1
        for begin in range(first, end, _REHASH_BATCH):
            self._index(np.arange(begin, min(begin + _REHASH_BATCH, end)))

    def get(self, names: Sequence[str]) -> list[bytes | None]:
        entries = self._find(_keys_of(names))
        stored = np.frombuffer(self._digests, f"V{DIGEST_BYTES}")
        digests: list[bytes | None] = stored.take(entries).tolist()
        for position in np.flatnonzero(entries == 0).tolist():
            digests[position] = None
        return digests

    def _find(self, keys: Column) -> Column:
        """Return the entry number of each key, or 0."""
        entries = np.zeros(len(keys), np.uint32)
        pending, slots = np.arange(len(keys)), self._home_slots(keys)
        while len(pending):
            entries[pending] = probed = self._slots.take(slots)
            difference = self._keys_at(probed) ^ keys.take(pending, 0)
            collides = np.logical_and(probed, difference[:, 0] | difference[:, 1])
            pending, slots = pending[collides], (slots[collides] + 1) % len(self._slots)
        return entries

    def _index(self, entries: Column) -> None:
        slots = self._home_slots(self._keys_at(entries))
        while len(entries):
            is_free = self._slots.take(slots) == 0
            self._slots[slots[is_free]] = entries[is_free]  # of several for a slot, one wins
            collides = self._slots.take(slots) != entries
            entries, slots = entries[collides], (slots[collides] + 1) % len(self._slots)

    def _keys_at(self, entries: Column) -> Column:
        return np.frombuffer(self._keys, np.uint64).reshape(-1, 2).take(entries, 0)

    def _home_slots(self, keys: Column) -> Column:
        mixed: Column = np.zeros(len(keys), np.uint64)
        for word in (keys[:, 0], keys[:, 1], 0):
            mixed = (mixed ^ mixed >> 32 ^ word) * _MULTIPLIER
        return (mixed >> 65 - len(self._slots).bit_length()).astype(np.intp)


def _keys_of(names: Sequence[str]) -> Column:
    """Return the key of each name as two 64-bit words."""
    encoded = list(map(str.encode, names))
    sizes = np.fromiter(map(len, encoded), np.intp, len(encoded))
    for position in np.flatnonzero(sizes > _INLINE_BYTES).tolist():
        encoded[position] = blake2b(encoded[position], digest_size=_INLINE_BYTES).digest()
    keys = np.array(encoded, f"S{_KEY_BYTES}")
    keys.view(np.uint8)[_INLINE_BYTES::_KEY_BYTES] = np.minimum(sizes, _KEY_BYTES)
    return keys.view(np.uint64).reshape(-1, 2)
