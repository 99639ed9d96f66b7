"""Read-only checks of the graph before an import: what is still there, and what is there already.

A check that needs a scan may time out on a large graph, and then returns None.
"""

import math
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from datetime import datetime, time
from http import HTTPStatus
from typing import Any, Final, NamedTuple

import orjson

from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.values import INT_MAX
from kotoba_server.connection.api import Api
from kotoba_server.importer.model.rows import EdgeRow, NodeRow
from kotoba_server.importer.model.sources import Kind

__all__ = ["GraphChecks", "Match", "other_types"]

_WITH_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d")
_SCAN_MS: Final = 30_000
_ROWS_MAX: Final = 2_000
_VALUES_SAMPLED: Final = 100
_CONDITIONS_MAX: Final = 500
_GROUPS_MAX: Final = 20
"""Kinds of nodes in one file that are searched for; each costs two scans of its label."""
_SPLITS: Final = 8
"""The number of requests that replace one that was too large or too slow."""
_VALUE_CHARACTERS_MAX: Final = 1_000
_UNANSWERED: Final = (
    HTTPStatus.GATEWAY_TIMEOUT,
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
    HTTPStatus.UNPROCESSABLE_ENTITY,
)
_EDGES_BETWEEN: Final = """
UNWIND $rows AS row
MATCH (a) WHERE elementId(a) = row[0]
MATCH (a)-[e]->(b) WHERE elementId(b) IN row[1]
RETURN row[0], elementId(b), type(e), properties(e)
"""


class Match(NamedTuple):
    """A row that resembles an entity of the graph."""

    line: int
    is_equal: bool
    """False if only a node's ID, or an edge's type and ends, are the same."""


class GraphChecks:
    def __init__(self, api: Api) -> None:
        self._api = api

    async def has_any(self, kind: Kind, label: str | None = None) -> bool:
        """Return whether there is a node or edge with ``label``; True if that is unknown."""
        query: dict[str, Any] = {"kind": f"find_{kind}", "limit": 1}
        if label is not None:
            query |= {"labels": [label]} if kind == "nodes" else {"label": label}
        return await self._rows(query) != []

    async def values_of(
        self, kind: Kind, label: str, names: Set[str]
    ) -> dict[str, list[Any]] | None:
        """Sample the stored values of some properties. The label "" stands for none."""
        query: dict[str, Any] = {"kind": f"find_{kind}", "limit": _VALUES_SAMPLED}
        if label:
            query |= {"labels": [label]} if kind == "nodes" else {"label": label}
        found: defaultdict[str, list[Any]] = defaultdict(list)
        while missing := names - found.keys():
            exists = [{"property": name, "op": "exists"} for name in sorted(missing)]
            rows = await self._rows(query | {"where": {"or": exists[:_CONDITIONS_MAX]}})
            if rows is None:
                return None
            for properties in (row["properties"] for row in rows if label or not row.get("labels")):
                for name in missing & properties.keys():
                    found[name].append(properties[name])
            if missing.isdisjoint(found):
                names = names - set(sorted(missing)[:_CONDITIONS_MAX])
        return dict(found)

    async def count(self, kind: Kind) -> int | None:
        rows = await self._rows({"kind": "count", "of": kind})
        return None if rows is None else sum(row["count"] for row in rows)

    async def count_existing(self, digests: Sequence[bytes]) -> int:
        """Count the entities that exist. If they are too large for one response, all do."""
        if not digests:
            return 0
        body = {"query": {"kind": "get", "cids": list(map(cid_text, digests))}}
        page = await self._api.request("POST", "/v1/query", body=body | {"timeout_ms": _SCAN_MS})
        found = page.json()
        return len(digests) if found.get("truncated") else len(found["rows"])

    async def matching_nodes(self, rows: Sequence[NodeRow]) -> list[Match] | None:
        """Find the rows for which a node has the same labels and the same ID property or, if the
        ID is not stored, the same values.
        """
        groups: defaultdict[tuple[str, ...], list[NodeRow]] = defaultdict(list)
        for row in rows:
            if all(isinstance(label, str) and label for label in row.labels):
                groups[tuple(row.labels)].append(row)
        matches: list[Match] = []
        for labels, group in list(groups.items())[:_GROUPS_MAX]:
            for name in _most_selective(group):
                found = await self._matching_group(labels, group, name)
                if found is None:
                    return None
                matches += found
        return matches

    async def _matching_group(
        self, labels: tuple[str, ...], rows: Sequence[NodeRow], name: str | None
    ) -> list[Match] | None:
        query: dict[str, Any] = {"kind": "find_nodes", "labels": labels, "limit": _ROWS_MAX}
        if name is not None:
            rows = [row for row in rows if _is_searchable(row.properties.get(name))]
            values = [row.properties[name] for row in rows]
            values += [other for value in values for other in other_types(value)]
            query["where"] = {"property": name, "op": "in", "value": values}
        nodes = await self._rows(query)
        if nodes is None:
            return None
        by_value: defaultdict[str, list[dict[str, Any]]] = defaultdict(list)
        for node in nodes:
            if labels or not node["labels"]:
                by_value[_text(node["properties"].get(name))].append(node["properties"])
        matches = []
        for row in rows:
            value = _text(None if name is None else row.properties[name])
            is_id = row.key is not None and value == _text(row.key[1])
            is_equal = any(_are_same(row.properties, one) for one in by_value[value])
            if is_equal or (is_id and by_value[value]):
                matches.append(Match(row.line, is_equal))
        return matches

    async def matching_edges(self, rows: Sequence[tuple[EdgeRow, str, str]]) -> list[Match] | None:
        """Find the rows, given with the CIDs of their ends, whose type and ends an edge has."""
        targets: defaultdict[str, list[str]] = defaultdict(list)
        for _, source, target in rows:
            targets[source].append(target)
        body = {"statement": _EDGES_BETWEEN, "parameters": {"rows": list(targets.items())}}
        edges = await self._answer("/v1/cypher", body) if rows else []
        if edges is None:
            return await self._matching_in_parts(rows) if len(rows) > 1 else None
        found: defaultdict[tuple[str, ...], list[dict[str, Any]]] = defaultdict(list)
        for source, target, label, properties in edges:
            found[source, target, label].append(properties)
        return [
            Match(row.line, any(_agree(row.properties, one) for one in parallel))
            for row, source, target in rows
            if (parallel := found.get((source, target, str(row.label))))
        ]

    async def _matching_in_parts(
        self, rows: Sequence[tuple[EdgeRow, str, str]]
    ) -> list[Match] | None:
        matches: list[Match] = []
        size = math.ceil(len(rows) / _SPLITS)
        for begin in range(0, len(rows), size):
            if (found := await self.matching_edges(rows[begin : begin + size])) is None:
                return None
            matches += found
        return matches

    async def has_under_other_labels(self, rows: Sequence[NodeRow]) -> bool:
        """Return whether a node with any labels has the values of one of the rows."""
        if (name := _most_selective(rows)[0]) is None:
            return False
        values = [row.properties.get(name) for row in rows]
        where = {"property": name, "op": "in", "value": list(filter(_is_searchable, values))}
        nodes = await self._rows({"kind": "find_nodes", "where": where, "limit": _ROWS_MAX})
        stored = [node["properties"] for node in nodes or ()]
        return any(row.properties in stored for row in rows if row.properties)

    async def _rows(self, query: dict[str, Any]) -> list[Any] | None:
        return await self._answer("/v1/query", {"query": query})

    async def _answer(self, path: str, body: dict[str, Any]) -> list[Any] | None:
        answer = await self._api.request(
            "POST", path, body=body | {"timeout_ms": _SCAN_MS}, accept=_UNANSWERED
        )
        return None if answer.status in _UNANSWERED else answer.json()["rows"]


def other_types(value: Any) -> list[Any]:
    """Return what the same field becomes under other options: a number for text, or the reverse."""
    if isinstance(value, str):
        with suppress(ValueError):
            return [int(value)] if str(int(value)) == value and abs(int(value)) <= INT_MAX else []
    return [str(value)] if type(value) in (int, float) else []


def _is_searchable(value: Any) -> bool:
    if isinstance(value, str):
        return len(value) <= _VALUE_CHARACTERS_MAX
    return type(value) in (int, float) and abs(value) <= INT_MAX


def _most_selective(rows: Sequence[NodeRow]) -> Sequence[str | None]:
    """Return the two properties to search by: the ID, then those with the most distinct values.
    One of them may be a new column, which the graph lacks.
    """
    values: defaultdict[str, set[Any]] = defaultdict(set)
    ids: defaultdict[str, int] = defaultdict(int)
    for row in rows:
        for name, value in row.properties.items():
            if _is_searchable(value):
                values[name].add(value)
                ids[name] += row.key is not None and str(value) == row.key[1]
    ranked = sorted(values, key=lambda name: (ids[name] < len(rows), -len(values[name])))
    return ranked[:2] or [None]


def _are_same(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> bool:
    return _agree(ours, theirs) and (bool(ours.keys() & theirs.keys()) or not (ours or theirs))


def _agree(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> bool:
    """Compare the properties that both have, so that a new column hides no duplicate."""
    return all(_text(ours[name]) == _text(theirs[name]) for name in ours.keys() & theirs.keys())


def _text(value: Any) -> str:
    """Return a form in which a typed value equals the text that it was read from."""
    if isinstance(value, dict) and len(value) == 1:
        return _text(*value.values())
    if isinstance(value, (dict, list)):
        return orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()
    text = str(value)
    if text.lower() in ("true", "false"):
        return text.lower()
    if _WITH_TIME.match(text):
        with suppress(ValueError):
            return (time if text[2] == ":" else datetime).fromisoformat(text).isoformat()
    whole, point, fraction = text.partition(".")
    if point and fraction.isdecimal():
        return f"{whole}.{fraction.rstrip('0')}".removesuffix(".")
    return text
