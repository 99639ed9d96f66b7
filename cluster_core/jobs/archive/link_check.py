"""Link check of a backup chain in bounded memory: version chains, and the endpoints of edges.

Each row becomes a record of fingerprints, and the records are hash-partitioned by entity
(``spill.py``). Sorting one bucket puts each version beside the one that it must replace, and gives
the live entities. Their endpoints are then joined with the live vertices, as many as fit at a time.

A fingerprint has 64 bits, so among a billion vertices a missing one is overlooked with a
probability below 10^-10. Entities have 96 bits, since any two that collide would raise a false
alarm. Like the checksums, this detects damage, but not forgery.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from cluster_core.graph.model.records import DIGEST_BYTES
from cluster_core.jobs.archive.rows import Row
from cluster_core.jobs.archive.spill import Buckets, Records

__all__ = ["LinkCheck", "RowPlace"]

BUCKET_ROWS: Final = 400_000
JOINED_VERTICES: Final = 12_000_000
"""The vertices in one pass of the join, at 8 bytes each and twice that while they are gathered."""

_RECORD: Final = np.dtype(
    [
        *((name, "u8") for name in ("key", "hash", "replaced", "source", "target")),
        ("key_rest", "u4"),
        ("page", "u4"),
        ("row", "u2"),
        *((name, "?") for name in ("is_live", "is_edge", "replaces")),
    ]
)
_WEIGHTS: Final = np.array([pow(0x9E3779B97F4A7C15, n, 1 << 64) for n in range(4)], np.uint64)
"""They are odd, so that any change within one word of a digest changes its fingerprint."""

_Fingerprints = NDArray[np.uint64]


class RowPlace(NamedTuple):
    """The number of a page in its chain, and of a row among those added for that page."""

    page: int
    row: int


class LinkCheck:
    """Collects about ``rows`` rows of one database in order, and then finds the first bad link.

    ``on_progress`` gets each step's share of that search.
    """

    def __init__(self, rows: int, on_progress: Callable[[float], None]) -> None:
        self.vertices = 0
        self.edges = 0
        """The numbers of live entities, which :meth:`broken_chain` counts."""
        self._buckets = Buckets(_RECORD, rows // BUCKET_ROWS + 1)
        self._on_progress = on_progress
        self._created_vertices = 0

    def close(self) -> None:
        self._buckets.close()

    def add(self, page: int, rows: list[Row], hashes: list[bytes], ends: list[bytes]) -> None:
        """Add rows with their hashes and their joined endpoints, each empty if there are none."""
        records = np.zeros(len(rows), _RECORD)
        records["page"], records["row"] = page, np.arange(len(rows))
        entities = b"".join([row.entity for row in rows])
        records["key"] = _fingerprints(entities)
        records["key_rest"] = np.frombuffer(entities, np.uint32)[:: DIGEST_BYTES // 4]
        _fill(records, "is_live", ["hash"], hashes)
        _fill(records, "replaces", ["replaced"], [row.replaced or b"" for row in rows])
        _fill(records, "is_edge", ["source", "target"], ends)
        self._buckets.add(records)
        self._created_vertices += int((~records["is_edge"] & ~records["replaces"]).sum())

    async def broken_chain(self) -> RowPlace | None:
        """Find the first row that does not replace exactly the live row of its entity."""
        places = []
        async for records, is_last in self._histories(range(self._buckets.count)):
            follows_live = np.roll(records["is_live"] & ~is_last, 1)
            differs = follows_live & (records["replaced"] != np.roll(records["hash"], 1))
            places += _first(records, differs | (records["replaces"] != follows_live))
            are_edges = records["is_edge"][records["is_live"] & is_last]
            self.edges += int(are_edges.sum())
            self.vertices += int((~are_edges).sum())
        return min(places, default=None)

    async def dangling_edge(self) -> tuple[RowPlace, str] | None:
        """Find the first live edge whose ``source`` or ``target`` is not a live vertex."""
        count, passes = self._buckets.count, self._passes
        found: list[tuple[RowPlace, str]] = []
        for number in range(passes):
            vertices = await self._vertices_in(range(number, count, passes))
            async for records, is_last in self._histories(range(count)):
                is_live_edge = is_last & records["is_live"] & records["is_edge"]
                for end in ("source", "target"):
                    is_joined = is_live_edge & (records[end] % count % passes == number)
                    missing = _missing(records[end][is_joined], vertices)
                    dangles = is_joined & np.isin(records[end], missing)
                    found += ((place, end) for place in _first(records, dangles))
            del vertices  # before the next are gathered
        return min(found, default=None)

    @property
    def _passes(self) -> int:
        return min(self._created_vertices // JOINED_VERTICES + 1, self._buckets.count)

    async def _vertices_in(self, buckets: range) -> _Fingerprints:
        vertices: _Fingerprints = np.concatenate(
            [
                records["key"][is_last & records["is_live"] & ~records["is_edge"]]
                async for records, is_last in self._histories(buckets)
            ]
        )
        vertices.sort()
        return vertices

    async def _histories(self, buckets: range) -> AsyncIterator[tuple[Records, NDArray[np.bool_]]]:
        """Yield each bucket's records by entity and age, with the mask of each entity's last."""
        for bucket in buckets:
            records = self._buckets.read(bucket)
            ordered = np.sort(records["key"])
            is_last = np.ones(len(records), bool)
            if (ordered[1:] == ordered[:-1]).any():  # else each entity has one row
                records = records.take(np.lexsort((records["key_rest"], records["key"])))
                key, rest = records["key"], records["key_rest"]
                is_last[:-1] = (key[1:] != key[:-1]) | (rest[1:] != rest[:-1])
            yield records, is_last
            await asyncio.sleep(0)  # so that Ctrl-C takes effect
            self._on_progress(1 / (self._buckets.count * (2 + self._passes)))


def _fingerprints(digests: bytes) -> _Fingerprints:
    fingerprints: _Fingerprints = (
        np.frombuffer(digests, np.uint64).reshape(-1, len(_WEIGHTS)) @ _WEIGHTS
    )
    return fingerprints


def _fill(records: Records, flag: str, fields: Sequence[str], digests: list[bytes]) -> None:
    """Set optional ``fields`` from each record's joined digests, and ``flag`` if it has them."""
    records[flag] = is_present = np.frombuffer(bytes(map(bool, digests)), bool)
    fingerprints = _fingerprints(b"".join(digests))
    for offset, field in enumerate(fields):
        records[field][is_present] = fingerprints[offset :: len(fields)]


def _missing(wanted: _Fingerprints, ordered: _Fingerprints) -> _Fingerprints:
    if not len(ordered):
        return wanted
    wanted = np.sort(wanted)  # ascending searches stay in the processor's cache
    missing: _Fingerprints = wanted[
        ordered.take(ordered.searchsorted(wanted), mode="clip") != wanted
    ]
    return missing


def _first(records: Records, mask: NDArray[np.bool_]) -> list[RowPlace]:
    """Return the earliest place among the masked records, if there are any."""
    pages, rows = records["page"][mask], records["row"][mask]
    return [RowPlace(int(pages[at]), int(rows[at])) for at in np.lexsort((rows, pages))[:1]]
