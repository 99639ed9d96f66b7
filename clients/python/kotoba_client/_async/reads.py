"""Client methods that read nodes, edges and changes."""

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from math import isfinite
from typing import Any, Literal, TypeAlias
from urllib.parse import quote

from kotoba_client._async.base import AsyncBase, listed
from kotoba_client._async.rows import ROWS_MAX, AsyncFound, AsyncRows, AsyncTraversal
from kotoba_client.conditions import Condition, Where
from kotoba_client.conversions import RowList
from kotoba_client.cypher import parameters_to_json
from kotoba_client.errors import NotFound, Truncated
from kotoba_client.feed import Event
from kotoba_client.foreign_types import from_driver
from kotoba_client.models import (
    Edge,
    Entity,
    Node,
    PathRow,
    Problem,
    SearchAnswer,
    SearchHit,
    TraversedNode,
    Version,
    entity_from_json,
)
from kotoba_client.operations import ByKey, Labels, NodeRef
from kotoba_client.pages import Page, read_page
from kotoba_client.routing import Request
from kotoba_client.vectors import Vector

__all__ = ["AsyncReads"]


Direction: TypeAlias = Literal["out", "in", "both"]
OrderBy: TypeAlias = str | Sequence[str]
"""Property names to sort by. A leading minus, as in ``-age``, sorts in descending order."""


class AsyncReads(AsyncBase):
    """Look-ups, queries, traversals, search and events."""

    async def get_node(self, node: NodeRef) -> Node:
        """Return a node by CID or unique key. Raises NotFound."""
        if isinstance(node, ByKey):
            found = await self._query({"kind": "get", "cids": [node]}, Node)
            if not found.rows:
                raise _nobody(node)
            return found.rows[0]
        return await self._answer(self._get(f"/v1/nodes/{quote(node)}", cid=node), Node)

    async def get_edge(self, cid: str, *, source: NodeRef | None = None) -> Edge:
        """Return an edge, or raise NotFound. Passing its ``source`` node avoids a search."""
        source = None if source is None else await self._cid_of(source)
        hint = {} if source is None else {"source_cid": source}
        return await self._answer(self._get(f"/v1/edges/{quote(cid)}", hint, source), Edge)

    async def get_many(self, cids: Sequence[NodeRef]) -> RowList[Entity]:
        """Return up to 10,000 nodes and edges in the order of ``cids``, omitting missing ones.

        Raises Truncated if they exceed the size limit of a result.
        """
        found: Page[Any] = await self._query({"kind": "get", "cids": cids}, dict)
        if found.truncated:
            raise Truncated(found.bound)
        return RowList(map(entity_from_json, found.rows))

    async def history(self, node: NodeRef, *, limit: int | None = None) -> list[Version]:
        """Return the retained versions of a node, newest first: all, or the newest ``limit``.

        Raises Truncated if they exceed a limit of the server.
        """
        cid = await self._cid_of(node)
        path = f"/v1/nodes/{quote(cid)}/history"
        given = {} if limit is None else {"limit": str(limit)}
        page = await self._page(self._get(path, given, cid), Version)
        if limit is None and page.bound == "limit":  # a server may not allow ROWS_MAX
            page = await self._page(self._get(path, {"limit": str(ROWS_MAX)}, cid), Version)
        if page.bound not in (None, "history") and len(page.rows) != limit:
            raise Truncated(page.bound)
        return page.rows

    def edges(
        self,
        node: NodeRef,
        *,
        direction: Direction = "out",
        label: str | None = None,
        limit: int | None = None,
    ) -> AsyncRows[Edge]:
        """Return the edges of one node."""
        cid = ""

        async def ask[T](query: Mapping[str, Any], row: type[T]) -> Page[T]:
            nonlocal cid
            if not cid or "cursor" not in query:  # a key can change owner between pages
                cid = await self._cid_of(node)
            parameters = {name: str(value) for name, value in query.items()}
            return await self._page(self._get(f"/v1/nodes/{quote(cid)}/edges", parameters), row)

        chosen = {"direction": direction, **({} if label is None else {"label": label})}
        return AsyncRows(ask, chosen, Edge, limit)

    def find_nodes(
        self,
        labels: Labels = (),
        *,
        where: Where = None,
        order_by: OrderBy = (),
        limit: int | None = None,
    ) -> AsyncFound[Node]:
        """Find nodes that have all ``labels`` and satisfy ``where``: ``prop("age") >= 18``."""
        query = {"kind": "find_nodes", "labels": listed(labels), "where": _json(where)}
        return AsyncFound(self._query, {**query, "order_by": _order(order_by)}, Node, limit)

    def find_edges(
        self,
        label: str | None = None,
        *,
        where: Where = None,
        order_by: OrderBy = (),
        limit: int | None = None,
    ) -> AsyncFound[Edge]:
        """Find edges that have ``label`` and satisfy ``where``."""
        query = {"kind": "find_edges", "label": label, "where": _json(where)}
        return AsyncFound(self._query, {**query, "order_by": _order(order_by)}, Edge, limit)

    def traverse(
        self,
        start: NodeRef | Sequence[NodeRef],
        edge_labels: Labels | None = None,
        *,
        direction: Direction = "out",
        min_depth: int = 1,
        max_depth: int = 1,
        where_node: Where = None,
        where_edge: Where = None,
        limit: int | None = None,
    ) -> AsyncTraversal:
        """Traverse the graph breadth-first from ``start``.

        The traversal follows edges that have one of ``edge_labels`` and satisfy ``where_edge``,
        through nodes that satisfy ``where_node``.
        """
        query = {
            "kind": "traverse",
            "start": [start] if isinstance(start, str | ByKey) else start,
            "edge_labels": None if edge_labels is None else listed(edge_labels),
            "direction": direction,
            "min_depth": min_depth,
            "max_depth": max_depth,
            "where_node": _json(where_node),
            "where_edge": _json(where_edge),
            "via": True,
        }
        return AsyncTraversal(self._query, query, TraversedNode, limit, ROWS_MAX)

    async def shortest_path(
        self,
        source: NodeRef,
        target: NodeRef,
        edge_labels: Labels | None = None,
        *,
        direction: Direction = "out",
        max_depth: int = 15,
        weight: str | None = None,
    ) -> PathRow | None:
        """Return the shortest path, or None if there is no path.

        The length of a path is its number of edges, or the sum of the edge property ``weight``.
        """
        query = {
            "kind": "shortest_path",
            "source": source,
            "target": target,
            "edge_labels": None if edge_labels is None else listed(edge_labels),
            "direction": direction,
            "max_depth": max_depth,
            "weight": weight,
        }
        found = await self._query(query, PathRow)
        return found.rows[0] if found.rows else None

    async def search(
        self,
        index: str,
        text: str | None = None,
        *,
        query: str | None = None,
        vector: Vector | Iterable[float] | None = None,
        limit: int = 10,
        filter: str | None = None,
        parameters: Mapping[str, Any] | None = None,
        include_vectors: bool = True,
    ) -> RowList[SearchHit]:
        """Return the best ``limit`` matches in a full-text or vector index, best first.

        Give exactly one of ``text`` (plain words, in which nothing is an operator), ``query``
        (Lucene syntax) and ``vector`` (a ``Vector``, a list or an array). ``filter`` is a Cypher
        condition on the variable ``hit``, with ``parameters``; only the nodes or edges that meet it
        are searched. ``include_vectors=False`` leaves the vectors out of the hits.

        Raises NotFound if there is no such index, and Truncated if the hits exceed the size limit
        of a result.
        """
        coordinates = from_driver(vector)
        if isinstance(coordinates, Vector):
            coordinates = coordinates.to_list()
        numbers = None if coordinates is None else list(map(float, coordinates))
        if not all(map(isfinite, numbers or ())):
            raise ValueError("the query vector must not contain NaN or an infinity")
        fields = {
            "text": text,
            "query": query,
            "vector": numbers,
            "filter": filter,
            "parameters": parameters_to_json(parameters) if parameters else None,
            "include_vectors": None if include_vectors else False,
        }
        given = {name: value for name, value in fields.items() if value is not None}
        body = {"index": index, **given, "limit": limit, **self._reading}
        request = Request(method="POST", path="/v1/search", body=body, repeatable=True)
        answer = await self._answer(request, SearchAnswer)
        if answer.truncated:
            raise Truncated("bytes")
        return RowList(answer.hits, SearchHit)

    def events(
        self,
        *types: str,
        since: str | None = None,
        labels: Labels = (),
        entities: bool = False,
    ) -> AsyncGenerator[Event]:
        """Subscribe to events from now on, or from ``since``, the timestamp of a Resolved event.

        Without ``types``, all event types are delivered. With ``entities``, each change includes
        the node or edge as it was after the change.

        Each :class:`Change` is delivered exactly once and in order, even if the server fails. A
        :class:`Resolved` event guarantees that all changes up to its timestamp have been delivered.
        Store that timestamp to resume after a restart. A :class:`ClusterEvent` can be missed while
        no server is reachable. Closing the generator ends the subscription.

        Raises HistoryCollected if the changes after ``since`` are no longer retained.
        """
        from kotoba_client._async.events import follow  # most programs need no WebSockets

        chosen = {
            "types": ",".join(types),
            "labels": ",".join(listed(labels)),
            "include": "entity" if entities else "",
        }
        parameters = {name: value for name, value in chosen.items() if value}
        return follow(self._connection, parameters, since, self._timeout_s)

    async def _cid_of(self, node: NodeRef) -> str:
        """Resolve ``node`` to a CID, because a URL path cannot contain a unique key."""
        return node if isinstance(node, str) else (await self.get_node(node)).cid

    async def _page[T](self, request: Request, row: type[T]) -> Page[T]:
        return read_page((await self.ask(request)).content, row)

    async def _query[T](self, query: Mapping[str, Any], row: type[T]) -> Page[T]:
        body = {"query": query, **self._reading}
        return await self._page(
            Request(method="POST", path="/v1/query", body=body, repeatable=True), row
        )

    def _get(
        self, path: str, parameters: Mapping[str, str] | None = None, cid: str | None = None
    ) -> Request:
        settings = {name: str(value) for name, value in self._reading.items()}
        return Request(
            method="GET",
            path=path,
            parameters={**settings, **(parameters or {})},
            repeatable=True,
            cid=cid if self._reading.get("consistency", "strong") == "strong" else None,
        )


def _json(where: Where) -> Mapping[str, Any] | None:
    return where.json if isinstance(where, Condition) else where


def _order(order_by: OrderBy) -> list[dict[str, Any]] | None:
    names = listed(order_by)
    order = [{"property": name.lstrip("-"), "descending": name.startswith("-")} for name in names]
    return order or None


def _nobody(node: ByKey) -> NotFound:
    detail = f"there is no {node.label} with {dict(node.key)}"
    return NotFound(
        Problem(
            type="/problems/not_found",
            title="Not found",
            status=404,
            detail=detail,
            code="not_found",
        )
    )
