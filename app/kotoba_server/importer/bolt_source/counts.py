"""Counts of nodes by label and of relationships by type, in the source and in the target."""

from collections import Counter
from http import HTTPStatus
from typing import Any, Final, NamedTuple

from kotoba_server.connection.api import Api
from kotoba_server.importer.bolt_source.connection import Connection
from kotoba_server.importer.model.sources import Kind

__all__ = ["Compared", "Tally", "compared", "count_source", "count_target"]

Tally = dict[str, int]
"""Counts by pattern: ``(:Label)``, ``()`` for nodes without a label, and ``[:TYPE]``."""

_SCAN_MS: Final = 30_000
_PAGE_ROWS: Final = 10_000
_BEYOND_LIMITS: Final = (HTTPStatus.GATEWAY_TIMEOUT, HTTPStatus.REQUEST_ENTITY_TOO_LARGE)


class Compared(NamedTuple):
    pattern: str
    source: int
    imported: int


def count_source(connection: Connection) -> Tally:
    """Count in two scans, which need no procedure and no quoted name."""
    tally: Counter[str] = Counter()
    with connection.transaction() as reading:
        for labels, count in reading.run("MATCH (n) RETURN labels(n), count(*)"):
            for label in labels or [None]:
                tally[_pattern("nodes", label)] += count
        for type_, count in reading.run("MATCH ()-[r]->() RETURN type(r), count(*)"):
            tally[_pattern("edges", type_)] += count
    return dict(+tally)


async def count_target(api: Api) -> Tally:
    return await _count(api, "nodes") | await _count(api, "edges")


async def _count(api: Api, kind: Kind) -> Tally:
    body = {"query": {"kind": "count", "of": kind, "group_by": "@label"}, "timeout_ms": _SCAN_MS}
    answer = await api.request("POST", "/v1/query", body=body, accept=_BEYOND_LIMITS)
    if answer.status in _BEYOND_LIMITS or answer.json()["truncated"]:
        return await _count_by_pages(api, kind)
    rows = answer.json()["rows"]
    return {_pattern(kind, row["group"]): row["count"] for row in rows if row["count"]}


async def _count_by_pages(api: Api, kind: Kind) -> Tally:
    """Count a graph that is too large for one query."""
    tally: Counter[str] = Counter()
    query: dict[str, Any] = {"kind": f"find_{kind}", "limit": _PAGE_ROWS}
    while True:
        body = {"query": query, "timeout_ms": _SCAN_MS}
        page = (await api.request("POST", "/v1/query", body=body)).json()
        for row in page["rows"]:
            labels = (row["labels"] or [None]) if kind == "nodes" else [row["label"]]
            tally.update(_pattern(kind, label) for label in labels)
        if page["cursor"] is None:
            return dict(tally)
        query["cursor"] = page["cursor"]


def compared(source: Tally, target: Tally, existing: Tally) -> list[Compared]:
    """Set the source against what the target has gained since it had ``existing``."""
    rows = (
        Compared(pattern, source.get(pattern, 0), target.get(pattern, 0) - existing.get(pattern, 0))
        for pattern in sorted({*source, *target, *existing})
    )
    return [row for row in rows if row.source or row.imported]


def _pattern(kind: Kind, label: str | None) -> str:
    if label is None:
        return "()"
    return f"(:{label})" if kind == "nodes" else f"[:{label}]"
