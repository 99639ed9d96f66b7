"""Snapshot reader: the nodes or edges at one timestamp, by partition and then by id.

Queries are open to every reader, on servers of any release. Record pages cost several times less,
but need the role ``admin``, and give only the fields that a table has. A query always fixes the
timestamp, so both sources see the same writes and need the same read privilege.
"""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final, NamedTuple

from cluster_core.common.partitions import Partitions
from cluster_core.common.types import ID_BYTES, Name
from cluster_core.graph.model.cid import parse_cid
from cluster_core.jobs.archive.record_pages import RecordKind, RecordPage, decode_record_page
from kotoba_server.cli.exports.table_batches import TableBatch, batch_of_edges, batch_of_nodes
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, GaveUp, one_ahead

__all__ = ["TIMEOUT_MS", "Page", "Snapshot", "home_of"]

PAGE_ROWS: Final = 2_000
TIMEOUT_MS: Final = 60_000

_UNPINNED_S: Final = 10.0
"""A shorter export takes no pin, which costs two log entries in each partition of all databases."""
_PIN_LEASE_S: Final = 900
_PIN_EVERY_S: Final = 60.0
_OPTIONAL_S: Final = 5.0
"""The patience for a request without which the export can continue."""


class Page(NamedTuple):
    rows: list[dict[str, Any]]
    """Entities in the JSON form of the HTTP API."""
    progress: float
    """The estimated fraction of all nodes, or of all edges, up to the last row."""


class Snapshot:
    """Reads at ``as_of``, or at the present. A long read pins that history until :meth:`aclose`."""

    def __init__(self, api: Api, as_of: str | None) -> None:
        self.timestamp = as_of
        self._api = api
        self._pin = f"/v1/pins/export-{secrets.token_hex(8)}"
        self._pin_due_at = time.monotonic() + _UNPINNED_S
        self._has_requested_pin = False
        self._may_pin = True

    async def entities(self, kind: str) -> AsyncIterator[Page]:
        """Yield the ``nodes`` or ``edges``, from queries."""
        partitions = await self._partitions()
        query: dict[str, Any] = {"kind": f"find_{kind}", "limit": PAGE_ROWS}
        while True:
            document = await self._query(query)
            if rows := document["rows"]:
                home, last = parse_cid(home_of(rows[-1])), parse_cid(rows[-1]["cid"])
                done = _progress(partitions.of(home), last, partitions.count) if partitions else 0
                yield Page(rows, done)
            if document["cursor"] is None:
                if document["truncated"]:
                    why = f"the cluster truncated a response ({document['bound']})"
                    raise CommandFailed(f"{why}: not everything can be exported")
                return
            query["cursor"] = document["cursor"]

    async def table_batches(
        self, kind: RecordKind, note: Callable[[str], None]
    ) -> AsyncIterator[tuple[str, TableBatch, float]] | None:
        """Return batches of ``nodes`` and ``edges`` from record pages, each with the progress.

        Returns None if the cluster does not serve the first page, so that queries must be used.
        If a later export may fare better, ``note`` gets a line for the user.
        """
        await self._query({"kind": "find_nodes", "limit": 1})
        try:
            first = await self._record_page(kind, 0, None, _OPTIONAL_S)
        except GaveUp as error:  # such as for a timestamp that a long write keeps from closing
            note(f"reading with queries, which is several times slower; the faster way {error}")
            return None
        except CommandFailed:  # no admin
            return None
        return (
            (what, batch, progress)
            async for partition, page, progress in one_ahead(self._record_pages(kind, first))
            for what, batch in _decoded(partition, page)
        )

    async def aclose(self) -> None:
        if self._has_requested_pin:
            await self._request_pin("DELETE", None)

    async def _query(self, query: dict[str, Any]) -> Any:
        request: dict[str, Any] = {"query": query, "timeout_ms": TIMEOUT_MS}
        if self.timestamp is not None and "cursor" not in query:
            request["as_of"] = self.timestamp
        document = (await self._api.request("POST", "/v1/query", body=request)).json()
        if "cursor" not in query:
            self.timestamp = document["timestamp"]
        await self._renew_pin()
        return document

    async def _partitions(self) -> Partitions | None:
        """Return the partitions for the progress display, if the cluster lists them."""
        try:
            response = await self._api.request("GET", "/v1/partitions", patience_s=_OPTIONAL_S)
        except CommandFailed:
            return None
        return Partitions(0, len(response.json()["partitions"]))

    async def _record_pages(
        self, kind: RecordKind, page: RecordPage
    ) -> AsyncIterator[tuple[int, RecordPage, float]]:
        """Yield the given first page and all later ones, each with its partition and progress."""
        partition = 0
        while True:
            last = page.cursor or b"\xff" * ID_BYTES
            yield partition, page, _progress(partition, last, page.partition_count)
            if page.cursor is None and (partition := partition + 1) == page.partition_count:
                return
            page = await self._record_page(kind, partition, page.cursor)

    async def _record_page(
        self,
        kind: RecordKind,
        partition: int,
        cursor: bytes | None,
        patience_s: float | None = None,
    ) -> RecordPage:
        await self._renew_pin()
        parameters = {"records": kind, "partition": str(partition), "upto": str(self.timestamp)}
        if cursor is not None:
            parameters["cursor"] = cursor.hex()
        response = await self._api.request(
            "GET", "/v1/archive", parameters=parameters, patience_s=patience_s
        )
        return decode_record_page(response.content)

    async def _renew_pin(self) -> None:
        if time.monotonic() >= self._pin_due_at:
            self._pin_due_at, self._has_requested_pin = time.monotonic() + _PIN_EVERY_S, True
            await self._request_pin("PUT", {"timestamp": self.timestamp, "lease_s": _PIN_LEASE_S})

    async def _request_pin(self, method: str, body: object) -> None:
        """Ignore failures: an unpinned snapshot lasts for the retention, and a lease ends a pin."""
        if not self._may_pin:
            return
        with suppress(CommandFailed, TimeoutError):
            async with asyncio.timeout(_OPTIONAL_S):
                response = await self._api.request(
                    method, self._pin, body=body, accept=(HTTPStatus.FORBIDDEN,)
                )
            self._may_pin = response.status != HTTPStatus.FORBIDDEN


def home_of(row: dict[str, Any]) -> str:
    """Return the CID of the node whose partition holds the entity."""
    home: str = row.get("source_cid") or row["cid"]
    return home


def _progress(partition: int, entity: Name, partition_count: int) -> float:
    """Ids are hashes, so a position in their range estimates the progress without a count."""
    return (partition + int.from_bytes(entity[:ID_BYTES]) / (1 << 8 * ID_BYTES)) / partition_count


def _decoded(partition: int, page: RecordPage) -> Iterator[tuple[str, TableBatch]]:
    try:
        for start in range(0, len(page.nodes), PAGE_ROWS):
            part = slice(start, start + PAGE_ROWS)
            yield "nodes", batch_of_nodes(page.node_ids[part], page.nodes[part])
        for start in range(0, len(page.edges), PAGE_ROWS):
            yield "edges", batch_of_edges(page.edges[start : start + PAGE_ROWS])
    except Exception:  # corrupt bytes can make a decoder raise anything
        raise CommandFailed(f"a record in partition {partition} is damaged") from None
