"""Result formats of Neo4j's HTTP APIs. Each writes the members of one statement's JSON object."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import structs, to_builtins
from orjson import dumps
from pydantic.alias_generators import to_camel

from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.cypher.values import Datum, Node, Relationship
from cluster_core.graph.model.cid import cid_text
from kotoba_server.gateway.neo4j import values
from kotoba_server.gateway.rendering.nested_json import Write, check_size, separated, write_nested
from kotoba_server.gateway.transaction_options import NotificationFilter

if TYPE_CHECKING:
    from cluster_core.cypher.statements import CypherResult, PlanStep

__all__ = ["Format", "Output", "QueryFormat", "TransactionalFormat", "plan_arguments"]


@dataclass(slots=True)
class Output:
    """A response body that is written in time slices."""

    body: bytearray
    time_slice: TimeSlice
    bytes_max: int

    async def write(self, items: Iterable[Datum], write: Write) -> None:
        """Raises TooLarge."""
        for _ in write_nested(iter(items), self.body, write, self.bytes_max):
            await self.time_slice.yield_now()
        check_size(len(self.body), self.bytes_max)
        await self.time_slice.spend(1)

    async def array(self, start: bytes, items: Iterable[Datum], write: Write) -> None:
        self.body += start + b"["
        await self.write(separated(items, self.body, b","), write)
        self.body += b"]"


class Format(Protocol):
    def head(self, columns: Sequence[str]) -> bytes:
        """The text before the first row."""
        ...

    async def row(self, row: list[Datum], out: Output) -> None: ...

    def tail(self, last: CypherResult | None) -> bytes:
        """The text after the last row. Without a result, the statement has failed."""
        ...


def _members(document: dict[str, Any]) -> bytes:
    return b"," + dumps(document)[1:-1] if document else b""


def _counters(result: CypherResult) -> dict[str, int | bool]:
    counts, system = structs.asdict(result.operations), result.system_updates
    flags = {"contains_updates": any(counts.values()), "contains_system_updates": bool(system)}
    return {**flags, **counts, "system_updates": system}


def plan_arguments(step: PlanStep, is_root: bool) -> dict[str, Any]:
    arguments: dict[str, Any] = {"Details": step.details}
    if is_root:  # Neo4j's names for a cost-based planner, and for execution in batches
        arguments.update(planner="COST", runtime="PIPELINED")
    if step.estimated_rows is not None:
        arguments["EstimatedRows"] = float(step.estimated_rows)
    if step.execution is not None:
        arguments["Execution"] = step.execution
    if step.rows is not None:
        arguments.update(Rows=step.rows, DbHits=step.scanned or 0)
    return arguments


def _plan(
    step: PlanStep, fields: Callable[[PlanStep, bool], dict[str, Any]], *, is_root: bool = True
) -> dict[str, Any]:
    children = [_plan(child, fields, is_root=False) for child in step.children]
    return {
        "operatorType": "ProduceResults" if is_root else step.name,
        **fields(step, is_root),
        "identifiers": step.variables,
        "children": children,
    }


def _query_plan_fields(step: PlanStep, is_root: bool) -> dict[str, Any]:
    fields: dict[str, Any] = {"arguments": plan_arguments(step, is_root)}
    if step.rows is not None:
        fields.update(dbHits=step.scanned or 0, records=step.rows)
        fields.update(time=round((step.time_ms or 0) * 1e6), hasPageCacheStats=False)
        fields.update(pageCacheHits=0, pageCacheMisses=0, pageCacheHitRatio=0.0)
    return fields


@dataclass(frozen=True, slots=True)
class QueryFormat:
    typed: values.TypedWriter | None
    """None for plain JSON."""
    has_counters: bool
    wanted: NotificationFilter

    def head(self, columns: Sequence[str]) -> bytes:
        return b'"data":{"fields":%b,"values":[' % dumps(columns)

    async def row(self, row: list[Datum], out: Output) -> None:
        await out.array(b"", row, self.typed.write if self.typed else values.write_plain)

    def tail(self, last: CypherResult | None) -> bytes:
        summary: dict[str, Any] = {}
        if last and self.has_counters:
            summary["counters"] = {to_camel(name): it for name, it in _counters(last).items()}
        own = self.wanted.select(self.typed.placeholders.take_notifications()) if self.typed else []
        if last and (notifications := [*last.notifications, *own]):
            summary["notifications"] = to_builtins(notifications)
        if last and last.plan:
            key = "queryPlan" if last.plan.rows is None else "profiledQueryPlan"
            summary[key] = _plan(last.plan, _query_plan_fields)
        return b"]}" + _members(summary)


@dataclass(frozen=True, slots=True)
class TransactionalFormat:
    contents: frozenset[str]
    has_counters: bool
    find_nodes: Callable[[list[str]], Awaitable[list[Node]]]
    """Reads nodes by their CIDs. A graph has the ends of its relationships too."""

    def head(self, columns: Sequence[str]) -> bytes:
        return b'{"columns":%b,"data":[' % dumps(columns)

    async def row(self, row: list[Datum], out: Output) -> None:
        out.body += b"{"
        if "row" in self.contents:
            await out.array(b'"row":', row, values.write_row)
            out.body += b',"meta":['
            await out.write(row, values.write_meta)
            if out.body.endswith(b","):
                del out.body[-1]
            out.body += b"]," if "graph" in self.contents else b"]"
        if "graph" in self.contents:
            await self._graph(row, out)
        out.body += b"}"

    async def _graph(self, row: list[Datum], out: Output) -> None:
        nodes: dict[bytes, Node] = {}
        relationships: dict[bytes, Relationship] = {}
        ends: dict[bytes, None] = {}

        def collect(value: Datum, _: bytearray) -> Iterator[Datum] | None:
            if type(value) is Node and value.record is not None:
                nodes[value.record.digest] = value
            elif type(value) is Relationship and (edge := value.record) is not None:
                relationships[edge.digest] = value
                ends[edge.source] = ends[edge.target] = None
            return values.items_of(value)

        await out.write(row, collect)
        missing = [cid_text(end) for end in ends if end not in nodes]
        found = await self.find_nodes(missing) if missing else []
        await out.array(b'"graph":{"nodes":', [*nodes.values(), *found], values.write_graph_element)
        await out.array(b',"relationships":', relationships.values(), values.write_graph_element)
        out.body += b"}"

    def tail(self, last: CypherResult | None) -> bytes:
        summary: dict[str, Any] = {}
        if last and self.has_counters:
            stats = summary["stats"] = _counters(last)
            stats["relationship_deleted"] = stats.pop("relationships_deleted")  # Neo4j's spelling
        if last and last.plan:
            summary["plan"] = {"root": _plan(last.plan, plan_arguments)}
        return b"]" + _members(summary) + b"}"
