"""Public client API: Cypher, writes, reads, change events and cluster administration."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from copy import copy
from dataclasses import replace
from datetime import datetime
from math import isfinite
from types import TracebackType
from typing import Any, Final, Literal, TypeAlias, TypeVar
from urllib.parse import quote

import httpx
import msgspec

from kotoba_client._async.bulk import Outcome, write_many
from kotoba_client._async.connection import AsyncConnection, Tls
from kotoba_client._async.cypher_lines import cypher_lines
from kotoba_client._async.loading import ensure_unique_index, find_ends, load
from kotoba_client._async.rows import ROWS_MAX, AsyncFound, AsyncRows, AsyncTraversal
from kotoba_client._async.world import Source
from kotoba_client.array_values import Frame, named_values
from kotoba_client.conditions import Condition, Where
from kotoba_client.conversions import RowList
from kotoba_client.cypher import Table, parameter_to_json, row_from_json
from kotoba_client.database_paths import database_path
from kotoba_client.errors import KotobaError, NotFound, Truncated
from kotoba_client.feed import Event
from kotoba_client.load_results import LoadResult
from kotoba_client.models import (
    BackupJob,
    ClusterStatus,
    Database,
    Edge,
    Entity,
    Index,
    Node,
    OperationAnswer,
    PathRow,
    Problem,
    Restore,
    RunningTransactions,
    SearchAnswer,
    SearchHit,
    Termination,
    TraversedNode,
    Version,
    entity_from_json,
)
from kotoba_client.operations import (
    ByKey,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Labels,
    MergeEdge,
    MergeNode,
    NodeRef,
    Operation,
    Properties,
    UpdateEdge,
    UpdateNode,
    place_of,
)
from kotoba_client.pages import Page, read_page
from kotoba_client.progress import Progress
from kotoba_client.routing import Request, new_key
from kotoba_client.row_operations import EdgeRows, NodeKey, NodeRows, require_columns

__all__ = ["AsyncClient"]

T = TypeVar("T")

Consistency: TypeAlias = Literal["strong", "read_your_writes", "eventual"]
Direction: TypeAlias = Literal["out", "in", "both"]
OrderBy: TypeAlias = str | Sequence[str]
"""Property names to sort by. A leading minus, as in ``-age``, sorts in descending order."""

TIMEOUT_S: Final = 30.0


class AsyncClient:
    """Cluster client, given some or all server addresses: ``AsyncClient("db1:8080", "db2:8080")``.

    Each call goes to a responsive server and is retried on other servers for up to ``timeout_s``.
    Writes carry an Idempotency-Key, so a retried write is applied only once. See
    :mod:`kotoba_client.errors` for the exception hierarchy.

    ``api_key``, or ``user`` and ``password``, are sent to these addresses and to the servers they
    advertise. ``tls`` is the cluster's CA certificate file or an SSL context. An ``https://``
    address needs neither if the system trusts the CA. For ``session``, see :attr:`session`.
    ``on_retry`` is called with the error before each retry.

    ``database`` is the database of every call that concerns one graph. The default is ``neo4j``.
    """

    def __init__(
        self,
        *addresses: str,
        database: str | None = None,
        api_key: str | None = None,
        user: str | None = None,
        password: str | None = None,
        tls: Tls = None,
        timeout_s: float | None = None,
        session: str | None = None,
        on_retry: Callable[[KotobaError], None] | None = None,
    ) -> None:
        self._connection = AsyncConnection(
            addresses,
            api_key,
            tls,
            session,
            on_retry,
            user=user,
            password=password,
            database=database,
        )
        self._timeout_s = TIMEOUT_S if timeout_s is None else timeout_s
        self._has_timeout = timeout_s is not None
        self._reading: dict[str, Any] = {}

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        await self._connection.aclose()

    @property
    def session(self) -> str | None:
        """The session token: the newest timestamp this client has written or read.

        A client created with this token, even in another process, never reads older state under
        ``read_your_writes``.
        """
        return self._connection.session or None

    def using(
        self,
        *,
        consistency: Consistency | None = None,
        as_of: str | datetime | None = None,
        max_staleness_ms: int | None = None,
        timeout_s: float | None = None,
    ) -> AsyncClient:
        """Return a client with different settings that shares these connections and this session.

        ``client.using(as_of=yesterday)`` reads a past snapshot.
        ``using(consistency="eventual")`` reads a server's local, possibly stale, state.
        """
        given = {
            "consistency": consistency,
            "as_of": as_of.isoformat() if isinstance(as_of, datetime) else as_of,
            "max_staleness_ms": max_staleness_ms,
        }
        other = copy(self)
        other._reading = {**self._reading, **{k: v for k, v in given.items() if v is not None}}
        other._timeout_s = self._timeout_s if timeout_s is None else timeout_s
        other._has_timeout = self._has_timeout or timeout_s is not None
        return other

    async def cypher(
        self,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> Table:
        """Run a Cypher statement as one transaction. ``$name`` refers to a parameter.

        A statement that writes is applied only once, even if it is retried. An invalid statement
        raises InvalidRequest, whose ``problem.cypher`` gives the position of the error.

        It may run for ``timeout_s`` if that was given, else for the server's default of a minute.
        """
        return await self._answer(self._statement(statement, parameters, idempotency_key), Table)

    async def cypher_rows(
        self,
        statement: str,
        parameters: Mapping[str, Any] | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> AsyncGenerator[dict[str, Any], None]:
        """Like :meth:`cypher`, but yield each row as it arrives, so a read may have any size.

        The statement is sent when the first row is requested. A failure after that row is raised
        and not retried. Closing the generator stops the statement.
        """
        request = self._statement(statement, parameters, idempotency_key)
        lines = cypher_lines(await self.ask(replace(request, streamed=True)))
        try:
            columns: list[str] = []
            async for line in lines:
                if type(line) is list:
                    yield dict(zip(columns, row_from_json(line), strict=True))
                elif "columns" in line:
                    columns = line["columns"]
                elif line["truncated"]:
                    raise Truncated(line["bound"])
        finally:
            await lines.aclose()

    async def change_password(self, new_password: str) -> None:
        """Change the password of this client's user, and use the new one from then on.

        The request is not repeated once it may have been executed, because the old password would
        then be refused. After Timeout or Unreachable, either password may be the valid one.
        """
        if self._connection.login is None:
            raise ValueError("this client has no user and password")
        user, old_password = self._connection.login
        body = {
            "statement": "ALTER CURRENT USER SET PASSWORD FROM $old TO $new",
            "parameters": {"old": old_password, "new": new_password},
        }
        await self.request("POST", "/v1/cypher", body)
        self._connection.use_password(user, new_password)

    def _statement(
        self, statement: str, parameters: Mapping[str, Any] | None, idempotency_key: str | None
    ) -> Request:
        given = {name: parameter_to_json(value) for name, value in named_values(parameters).items()}
        return Request(
            method="POST",
            path="/v1/cypher",
            body={"statement": statement, "parameters": given, **self._reading},
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
            statement_timeout="client" if self._has_timeout else "server",
            open_ended=True,
        )

    # Search

    async def search(
        self,
        index: str,
        text: str | None = None,
        *,
        query: str | None = None,
        vector: Iterable[float] | None = None,
        limit: int = 10,
    ) -> RowList[SearchHit]:
        """Return the best ``limit`` matches in a full-text or vector index, best first.

        Give exactly one of ``text`` (plain words, in which nothing is an operator), ``query``
        (Lucene syntax) and ``vector`` (such as a list or a numpy array). Raises NotFound if there
        is no such index, and Truncated if the hits exceed the size limit of a result.
        """
        numbers = None if vector is None else list(map(float, vector))
        if not all(map(isfinite, numbers or ())):
            raise ValueError("the query vector must not contain NaN or an infinity")
        sought = {"text": text, "query": query, "vector": numbers}
        given = {name: value for name, value in sought.items() if value is not None}
        body = {"index": index, **given, "limit": limit, **self._reading}
        request = Request(method="POST", path="/v1/search", body=body, repeatable=True)
        answer = await self._answer(request, SearchAnswer)
        if answer.truncated:
            raise Truncated("bytes")
        return RowList(answer.hits, SearchHit)

    # Writes

    async def create_node(
        self,
        labels: Labels = (),
        properties: Properties | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Create a node. The response contains its ``cid``."""
        return await self.write(CreateNode(labels, named_values(properties)), idempotency_key)

    async def update_node(
        self,
        cid: NodeRef,
        properties: Properties | None = None,
        *,
        labels: Labels | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Merge ``properties`` into the node and, if ``labels`` is given, replace its labels.

        A value of None removes the property. Raises PreconditionFailed if the node's version
        differs from ``if_version``.
        """
        operation = UpdateNode(cid, named_values(properties), labels, if_version)
        return await self.write(operation, idempotency_key)

    async def delete_node(
        self,
        cid: NodeRef,
        *,
        detach: bool = False,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Delete a node. Raises HasEdges if it has edges, unless ``detach`` deletes them too."""
        return await self.write(DeleteNode(cid, detach, if_version), idempotency_key)

    async def merge_node(
        self,
        label: str,
        key: Properties,
        properties: Properties | None = None,
        *,
        labels: Labels = (),
        on_create: Properties | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Find or create the node with this unique key. Concurrent calls never create duplicates.

        ``properties`` and ``labels`` are always applied, ``on_create`` only to a new node.
        """
        operation = MergeNode(label, key, named_values(properties), labels, named_values(on_create))
        return await self.write(operation, idempotency_key)

    async def create_edge(
        self,
        label: str,
        source: NodeRef,
        target: NodeRef,
        properties: Properties | None = None,
        *,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        return await self.write(
            CreateEdge(label, source, target, named_values(properties)), idempotency_key
        )

    async def update_edge(
        self,
        cid: str,
        properties: Properties,
        *,
        source: NodeRef | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Like :meth:`update_node`. Passing the edge's ``source`` node avoids a search."""
        return await self.write(UpdateEdge(cid, properties, source, if_version), idempotency_key)

    async def delete_edge(
        self,
        cid: str,
        *,
        source: NodeRef | None = None,
        if_version: str | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Delete an edge. Passing its ``source`` node avoids a search."""
        return await self.write(DeleteEdge(cid, source, if_version), idempotency_key)

    async def merge_edge(
        self,
        label: str,
        source: NodeRef,
        target: NodeRef,
        properties: Properties | None = None,
        *,
        key: Properties | None = None,
        idempotency_key: str | None = None,
    ) -> OperationAnswer:
        """Find or create the edge with this label between the two nodes.

        With a ``key`` such as ``{"role": "author"}``, there can be one edge per key value.
        """
        operation = MergeEdge(label, source, target, named_values(properties), key)
        return await self.write(operation, idempotency_key)

    async def write(
        self, operation: Operation, idempotency_key: str | None = None
    ) -> OperationAnswer:
        """Execute one operation.

        Pass your own ``idempotency_key`` if the program may restart and retry. For one hour, the
        same key returns the original response.
        """
        request = Request(
            method="POST",
            path="/v1/operations",
            body=operation,
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
            cid=place_of(operation),
            forwarded=True,
        )
        return await self._answer(request, OperationAnswer)

    async def transact(
        self, operations: Iterable[Operation], *, idempotency_key: str | None = None
    ) -> list[OperationAnswer]:
        """Execute up to 1,000 operations atomically.

        An operation that creates an entity can set ``ref="a"``. Later operations can then use
        ``"$a"`` in place of its CID.
        """
        request = Request(
            method="POST",
            path="/v1/transactions",
            body={"operations": list(operations)},
            idempotency_key=idempotency_key or new_key(),
            repeatable=True,
        )
        return (await self._answer(request, _Transaction)).results

    def write_many(
        self, operations: Source[Operation], *, batch_size: int = 1_000, at_once: int = 4
    ) -> AsyncGenerator[Outcome, None]:
        """Execute any number of independent operations in batches.

        Nothing is sent until you iterate over the result. It yields each operation's response or
        error in input order. These errors are not raised.

        ``operations`` is consumed lazily, with ``at_once`` batches in flight. If you stop early,
        the outcome of those batches is unknown. So is the outcome of an operation whose error is a
        RetryError. Batches may execute in any order, so write nodes in one call and their edges in
        the next. With ``at_once=1``, an edge can refer to an earlier node with :class:`ByKey`.
        """
        if batch_size < 1 or at_once < 1:
            raise ValueError("batch_size and at_once must be 1 or more")
        return write_many(
            self._connection,
            operations,
            batch_size=batch_size,
            at_once=at_once,
            timeout_s=self._timeout_s,
        )

    # Data frames

    async def load_nodes(
        self,
        data: Any,
        labels: Labels = (),
        *,
        key: str | Sequence[str] = (),
        progress: Progress = True,
        idempotency_key: str | None = None,
    ) -> LoadResult:
        """Write a node for each row of a pandas or polars DataFrame, or of an Arrow table.

        With ``key`` columns, a row updates the node that has its key and the first label, and a
        missing value removes that property. The unique index for this is created if necessary.

        The load is not atomic. If rows fail, the others are written and LoadIncomplete is raised.
        After any other error, repeat the call with ``idempotency_key=error.retry_with``.
        """
        frame, labels, key = Frame(data), _listed(labels), _listed(key)
        require_columns(frame, key)
        if key and not labels:
            raise ValueError("a key identifies a node within a label, so give a label")
        if key:
            await ensure_unique_index(self, labels[0], key, self._timeout_s)
        rows, subject = NodeRows(labels, key), f"{':'.join(labels)} nodes".lstrip()
        return await load(
            self._connection, frame, rows, subject, progress, idempotency_key, self._timeout_s
        )

    async def load_edges(
        self,
        data: Any,
        label: str,
        *,
        source: str = "source",
        target: str = "target",
        source_key: NodeKey | None = None,
        target_key: NodeKey | None = None,
        upsert: bool = False,
        key: str | Sequence[str] = (),
        progress: Progress = True,
        idempotency_key: str | None = None,
    ) -> LoadResult:
        """Like :meth:`load_nodes`, for edges. The columns ``source`` and ``target`` name the ends.

        ``source_key=("Airport", "code")`` finds an end by that label and property, and is the
        default of ``target_key``. Without them, the columns hold CIDs. A row fails unless exactly
        one node matches each end.

        With ``upsert``, a row updates the edge with this label between its ends. ``key`` implies
        ``upsert``, and names the columns that distinguish parallel edges.
        """
        frame, key = Frame(data), _listed(key)
        require_columns(frame, [source, target, *key])
        columns = [(source, _node_key(source_key)), (target, _node_key(target_key or source_key))]
        ends = await find_ends(self.using(consistency="strong"), frame, columns)
        rows, subject = EdgeRows(label, ends, key, upsert), f"{label} edges"
        return await load(
            self._connection, frame, rows, subject, progress, idempotency_key, self._timeout_s
        )

    # Reads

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
        """Return up to 10,000 nodes and edges in the order of ``cids``, omitting missing ones."""
        found: Page[Any] = await self._query({"kind": "get", "cids": cids}, dict)
        return RowList(map(entity_from_json, found.rows))

    async def history(self, node: NodeRef, *, limit: int = 100) -> list[Version]:
        """Return the retained versions of a node, newest first."""
        cid = await self._cid_of(node)
        request = self._get(f"/v1/nodes/{quote(cid)}/history", {"limit": str(limit)}, cid)
        return (await self._page(request, Version)).rows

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

        async def ask(query: Mapping[str, Any], row: type[T]) -> Page[T]:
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
        query = {"kind": "find_nodes", "labels": _listed(labels), "where": _json(where)}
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
            "edge_labels": None if edge_labels is None else _listed(edge_labels),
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
            "edge_labels": None if edge_labels is None else _listed(edge_labels),
            "direction": direction,
            "max_depth": max_depth,
            "weight": weight,
        }
        found = await self._query(query, PathRow)
        return found.rows[0] if found.rows else None

    def events(
        self,
        *types: str,
        since: str | None = None,
        labels: Labels = (),
        entities: bool = False,
    ) -> AsyncGenerator[Event, None]:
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
            "labels": ",".join(_listed(labels)),
            "include": "entity" if entities else "",
        }
        parameters = {name: value for name, value in chosen.items() if value}
        return follow(self._connection, parameters, since, self._timeout_s)

    # Cluster administration

    async def status(self) -> ClusterStatus:
        """Return the cluster status as seen by one server."""
        return await self._answer(_plain("GET", "/v1/status"), ClusterStatus)

    async def databases(self) -> list[Database]:
        """List the databases that this client may access."""
        return (await self._answer(_plain("GET", "/v1/databases"), _Databases)).databases

    async def create_database(self, name: str, *, partition_count: int = 1) -> Database:
        """Create an empty database. Raises AlreadyExists."""
        body = {"name": name, "partition_count": partition_count}
        return await self._answer(_plain("POST", "/v1/databases", body), Database)

    async def drop_database(self, name: str) -> None:
        """Delete a database with all its data and history. Raises NotFound.

        The request is not repeated once it may have been executed, because the name may by then
        belong to a new database.
        """
        await self.ask(_plain("DELETE", database_path(name)))

    async def running_transactions(self) -> RunningTransactions:
        """List the running Cypher transactions: all for an admin, else those of this API key."""
        return await self._answer(_plain("GET", "/v1/cypher/transactions"), RunningTransactions)

    async def terminate_transaction(self, id: str) -> Termination:
        """Roll back a running Cypher transaction. Raises NotFound if it has ended."""
        path = f"/v1/cypher/transactions/{quote(id, safe='')}"
        return await self._answer(_plain("DELETE", path), Termination)

    async def indexes(self) -> list[Index]:
        return (await self._answer(_plain("GET", "/v1/indexes"), _Indexes)).indexes

    async def create_index(self, label: str, *properties: str, unique: bool = False) -> Index:
        """Create an index. It is built in the background without blocking writes.

        Queries use the index once its ``state`` is ``ready``. A ``unique`` index allows one node
        per value; see :meth:`merge_node`.
        """
        body: dict[str, Any] = {"label": label}
        body |= {"property": properties[0]} if len(properties) == 1 else {"properties": properties}
        body |= {"unique": True} if unique else {}
        return await self._answer(_plain("POST", "/v1/indexes", body, repeatable=True), Index)

    async def drop_index(self, label: str, *properties: str, unique: bool = False) -> None:
        names = ",".join(quote(name, safe="") for name in properties)
        parameters = {"unique": "true"} if unique else {}
        path = f"/v1/indexes/{quote(label, safe='')}/{names}"
        await self.request("DELETE", path, parameters=parameters)

    async def back_up(
        self,
        target: str,
        *,
        full: bool = False,
        every_s: int | None = None,
        full_every_s: int | None = None,
        share: float | None = None,
        databases: Sequence[str] | None = None,
    ) -> BackupJob:
        """Start a backup job, which repeats if ``every_s`` is given.

        It covers all databases, unless this or an earlier request has chosen ``databases``.

        Returns once the job is accepted. The new backup is the first entry of ``backups``, and
        :meth:`backup_jobs` reports its progress.
        """
        schedule = {"every_s": every_s, "full_every_s": full_every_s}
        body: dict[str, Any] = {"target": target, "full": full, "share": share, **schedule}
        if databases is not None:  # an older server refuses the field
            body["databases"] = list(databases)
        return await self._answer(_plain("POST", "/v1/backups", body), BackupJob)

    async def backup_jobs(self) -> list[BackupJob]:
        return (await self._answer(_plain("GET", "/v1/backups"), _BackupJobs)).jobs

    async def stop_backup_job(self, id: str) -> None:
        await self.request("DELETE", f"/v1/backups/{quote(id, safe='')}")

    async def restore(
        self,
        target: str,
        *,
        as_of: str | None = None,
        cluster: str | None = None,
        with_keys: bool = False,
        forget_keys: bool = False,
        source_database: str | None = None,
        partition_count: int | None = None,
    ) -> Restore:
        """Restore a backup into an empty cluster.

        With ``source_database``, or on a client of a database besides ``neo4j``, only the client's
        database is restored. It is created with ``partition_count``, or else must be empty.

        Returns once the restore is accepted. The cluster serves requests again when
        :meth:`restoring` reports ``done``.
        """
        keys = {"with_keys": with_keys, "forget_keys": forget_keys}
        newer = {"source_database": source_database, "partition_count": partition_count}
        given = {name: value for name, value in newer.items() if value is not None}
        body = {"target": target, "as_of": as_of, "cluster": cluster, **keys, **given}
        return await self._answer(_plain("POST", "/v1/restore", body), Restore)

    async def restoring(self) -> Restore:
        """Return the most recent restore. Raises NotFound if there has been none."""
        return await self._answer(_plain("GET", "/v1/restore"), Restore)

    async def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
    ) -> Any:
        """Call any other HTTP API endpoint and return the decoded JSON.

        A route of one graph, such as ``/v1/indexes``, is that of this client's database. A POST is
        not retried if it may already have been executed.
        """
        request = _plain(method, path, body, parameters or {}, repeatable=method != "POST")
        return msgspec.json.decode((await self.ask(request)).content)

    async def ask(self, request: Request) -> httpx.Response:
        """Send a request under its own retry policy and return the raw response."""
        return await self._connection.ask(request, self._timeout_s)

    # Internals

    async def _cid_of(self, node: NodeRef) -> str:
        """Resolve ``node`` to a CID, because a URL path cannot contain a unique key."""
        return node if isinstance(node, str) else (await self.get_node(node)).cid

    async def _answer(self, request: Request, kind: type[T]) -> T:
        return msgspec.json.decode((await self.ask(request)).content, type=kind)

    async def _page(self, request: Request, row: type[T]) -> Page[T]:
        return read_page((await self.ask(request)).content, row)

    async def _query(self, query: Mapping[str, Any], row: type[T]) -> Page[T]:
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


class _Transaction(msgspec.Struct):
    results: list[OperationAnswer]


class _BackupJobs(msgspec.Struct):
    jobs: list[BackupJob]


class _Databases(msgspec.Struct):
    databases: list[Database]


class _Indexes(msgspec.Struct):
    indexes: list[Index]


def _plain(
    method: str,
    path: str,
    body: Any = None,
    parameters: Mapping[str, str] | None = None,
    *,
    repeatable: bool | None = None,
) -> Request:
    return Request(
        method=method,
        path=path,
        parameters=parameters or {},
        body=body,
        repeatable=method == "GET" if repeatable is None else repeatable,
        timed=False,
    )


def _listed(names: Labels) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def _node_key(key: NodeKey | None) -> NodeKey | None:
    match key:
        case None:
            return None
        case (str(label), str(name)):
            return label, name
    raise TypeError(f"expected a label and a property, such as ('Airport', 'code'), not {key!r}")


def _json(where: Where) -> Mapping[str, Any] | None:
    return where.json if isinstance(where, Condition) else where


def _order(order_by: OrderBy) -> list[dict[str, Any]] | None:
    names = _listed(order_by)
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
