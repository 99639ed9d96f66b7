"""Graph exporter: reads nodes and edges from one snapshot, and writes their blocks as CAR.

A CAR archive has one root, the *manifest*, from which all its blocks are reachable::

    {"kind": "kotoba-export", "format": 1, "cluster": "…", "timestamp": "…",
     "counts": {"nodes": …, "edges": …, "blocks": …}, "collected": …,
     "nodes": [links to pages], "edges": [links to pages]}

An index page is a list of links to the blocks of current versions. Each version links to its
predecessor (``prev``), and an edge to its end nodes. ``collected`` counts the predecessors that
MVCC garbage collection has removed: links to them lead out of the archive.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, BinaryIO, Final, NamedTuple

from cluster_core.common.types import Digest
from cluster_core.graph.model.blocks import decode_block, link_of, linked_digest
from cluster_core.graph.model.car import CarWriter, archived_blocks
from cluster_core.graph.model.cid import cid_text, parse_cid
from cluster_core.graph.model.values import Link
from cluster_core.jobs.archive.record_pages import RecordKind
from kotoba_server.cli.exports.snapshot import TIMEOUT_MS, Snapshot, home_of
from kotoba_server.cli.exports.table_batches import TableBatch
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, one_ahead, together
from kotoba_server.importer.progress import Meter

__all__ = ["Exported", "Exporter"]

_INDEX_LINKS: Final = 10_000
"""Links on one page of an archive's index: 400 KB, well below the 1 MiB that IPLD tools expect."""
_BLOCKS_ASKED: Final = 500
"""Blocks per request, so that four servers read those of one result page in parallel."""

Sink = Callable[[Sequence[dict[str, Any]]], None]
"""Takes each page of nodes or edges."""


@dataclass(slots=True)
class Exported:
    """Summary of an export."""

    timestamp: str
    nodes: int = 0
    edges: int = 0
    blocks: int = 0
    """Blocks in the archive: versions, index pages and the manifest."""
    collected: int = 0


@dataclass(slots=True)
class _Index:
    """An archive's index of current versions, written one page at a time."""

    car: CarWriter
    pages: list[Link] = field(default_factory=list)
    _open: list[Link] = field(default_factory=list)

    def add(self, digest: Digest) -> None:
        self._open.append(link_of(digest))
        if len(self._open) == _INDEX_LINKS:
            self.close()

    def close(self) -> None:
        if self._open:
            self.pages.append(link_of(self.car.add_content(self._open)))
            self._open = []


class _Wanted(NamedTuple):
    """A block to fetch, and the node whose partition holds it."""

    digest: Digest
    place: str


class Exporter:
    """Exports the snapshot at ``as_of``, or a current one.

    ``tables`` replace the sinks of ``nodes`` and ``edges`` if the cluster serves record pages.
    """

    def __init__(
        self,
        api: Api,
        meter: Meter,
        *,
        connections: int,
        as_of: str | None = None,
        tables: Mapping[str, Callable[[TableBatch], None]] | None = None,
    ) -> None:
        self._api = api
        self._meter = meter
        self._connections = connections
        self._snapshot = Snapshot(api, as_of)
        self._tables = tables or {}

    async def export(
        self, *, nodes: Sink | None, edges: Sink | None, car: BinaryIO | None
    ) -> Exported:
        """Produce the requested outputs: nodes, edges, and an archive of both."""
        done = Exported(timestamp="")
        archive = None if car is None else CarWriter(car)
        node_pages: list[Link] = []
        edge_pages: list[Link] = []
        async with aclosing(self._snapshot):
            counts = await self._take_tables() if self._tables and archive is None else {}
            done.nodes, done.edges = counts.get("nodes", 0), counts.get("edges", 0)
            if "nodes" not in counts and (nodes is not None or archive is not None):
                done.nodes, node_pages = await self._take("nodes", nodes, archive, done)
            if "edges" not in counts and (edges is not None or archive is not None):
                done.edges, edge_pages = await self._take("edges", edges, archive, done)
        await self._api.require_same_database()
        done.timestamp = self._snapshot.timestamp or ""
        if archive is not None:
            archive.finish(self._manifest(archive, done, node_pages, edge_pages))
            done.blocks = archive.blocks
        return done

    async def _take_tables(self) -> dict[str, int]:
        """Fill all tables in one scan. Return their row counts, or none if that is not possible."""
        counts = dict.fromkeys(self._tables, 0)
        kind: RecordKind = "all" if len(counts) > 1 else "nodes" if "nodes" in counts else "edges"
        if (batches := await self._snapshot.table_batches(kind, self._meter.note)) is None:
            return {}
        self._meter.begin(" and ".join(counts), 1.0)
        async for what, batch, progress in one_ahead(batches):
            self._tables[what](batch)
            counts[what] += len(batch)
            self._meter.advance(progress, len(batch))
        return counts

    async def _take(
        self, what: str, sink: Sink | None, archive: CarWriter | None, done: Exported
    ) -> tuple[int, list[Link]]:
        """Export nodes or edges; return their count and their index pages in the archive."""
        index = None if archive is None else _Index(archive)
        count = 0
        self._meter.begin(what, 1.0)
        async for rows, progress in one_ahead(self._snapshot.entities(what)):
            if sink is not None:
                sink(rows)
            if index is not None:
                await self._archive(index, rows, done)
            count += len(rows)
            self._meter.advance(progress, len(rows))
        if index is None:
            return count, []
        index.close()
        return count, index.pages

    # Blocks

    async def _archive(self, index: _Index, rows: Sequence[dict[str, Any]], done: Exported) -> None:
        """Add every version of the entities in ``rows``, newest first."""
        wanted = [_Wanted(parse_cid(row["version"]), home_of(row)) for row in rows]
        for one in wanted:
            index.add(one.digest)
        blocks = await self._blocks(wanted)
        gone = next((one.digest for one in wanted if one.digest not in blocks), None)
        if gone is not None:
            raise CommandFailed(f"the cluster has no block of the version {cid_text(gone)}")
        while wanted:
            before: list[_Wanted] = []
            for one in wanted:
                block = blocks.get(one.digest)
                if block is None:
                    done.collected += 1
                    continue
                index.car.add(one.digest, block)
                prev = decode_block(block).get("prev")
                if isinstance(prev, Link):
                    before.append(_Wanted(linked_digest(prev), one.place))
            wanted = before
            blocks = await self._blocks(wanted)

    async def _blocks(self, wanted: Sequence[_Wanted]) -> dict[Digest, bytes]:
        """Fetch the blocks that exist, over all connections. They are not verified here."""
        blocks: dict[Digest, bytes] = {}
        starts = iter(range(0, len(wanted), _BLOCKS_ASKED))

        async def fetch() -> None:
            for start in starts:
                rest = wanted[start : start + _BLOCKS_ASKED]
                while rest:
                    found, rest = await self._some_blocks(rest)
                    blocks.update(found)

        await together(fetch() for _ in range(self._connections))
        return blocks

    async def _some_blocks(
        self, wanted: Sequence[_Wanted]
    ) -> tuple[dict[Digest, bytes], Sequence[_Wanted]]:
        """Send one request; return the blocks received and those still to be requested."""
        body = {
            "cids": [cid_text(one.digest) for one in wanted],
            "source_cids": [one.place for one in wanted],
            "timeout_ms": TIMEOUT_MS,
        }
        answer = await self._api.request("POST", "/v1/blocks", body=body, accept=(404,))
        if answer.status == HTTPStatus.NOT_FOUND:
            return {}, ()
        found = dict(archived_blocks(answer.content))
        if "kotoba-truncated" not in answer.headers:
            return found, ()
        places = (place for place, one in enumerate(wanted) if one.digest in found)
        last = max(places, default=len(wanted))
        return found, wanted[last + 1 :]

    def _manifest(
        self,
        archive: CarWriter,
        done: Exported,
        node_pages: list[Link],
        edge_pages: list[Link],
    ) -> Digest:
        return archive.add_content(
            {
                "kind": "kotoba-export",
                "format": 1,
                "cluster": self._api.cluster_id,
                "timestamp": done.timestamp,
                "counts": {
                    "nodes": done.nodes,
                    "edges": done.edges,
                    "blocks": archive.blocks + 1,
                },
                "collected": done.collected,
                "nodes": node_pages,
                "edges": edge_pages,
            }
        )
