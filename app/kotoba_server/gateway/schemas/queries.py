"""API schemas for the JSON query language, and their conversion to logical plans."""

from typing import Annotated, Any, Final, Literal, TypeAliasType

from pydantic import ConfigDict, Discriminator, Field, Tag, TypeAdapter, WithJsonSchema

from cluster_core.common import types
from cluster_core.common.types import Digest
from cluster_core.graph.evaluation import keyed_operations
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.values import value_from_json
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan import plan
from cluster_core.scan.plan import LIMIT_DEFAULT, ORDER_BY_MAX
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.schemas.entities import Edge, Entity, Node
from kotoba_server.gateway.schemas.operations import CidOrKey, NodeKey, TimeoutMs
from kotoba_server.gateway.schemas.values import (
    CID_EXAMPLE,
    COUNT_MAX,
    LIMITS,
    VERSION_EXAMPLE,
    CidText,
    Items,
    JsonValue,
    Omissible,
    PastTimeText,
    RequestModel,
    RequestPart,
    ResponseModel,
    TimestampText,
    between,
    convert_in_slices,
)

__all__ = [
    "EXAMPLES",
    "QUERY_REQUEST",
    "Consistency",
    "Direction",
    "EdgesAnswer",
    "HistoryAnswer",
    "Limit",
    "PlanAnswer",
    "QueryAnswer",
    "QueryLabel",
    "QueryRequest",
    "StalenessMs",
]

Named = dict[Digest, keyed_operations.NodeKey]
"""Maps the placeholder digests in a query to unique keys."""

# Named aliases make client generators emit one type instead of one for each use.
Consistency = TypeAliasType("Consistency", types.Consistency)
Direction = TypeAliasType("Direction", plan.Direction)
Operator = TypeAliasType("Operator", plan.Operator)

# Conditions


_OPERANDS: Final[dict[tuple[plan.Operator, ...], dict[str, Any]]] = {
    ("in",): {"type": "array"},
    ("starts_with",): {"anyOf": [{"type": "string"}, {"$ref": "#/components/schemas/Bytes"}]},
    ("lt", "le", "gt", "ge"): {"not": {"type": "null"}},
    ("exists",): {"type": ["boolean", "null"]},
}
"""Value schemas of the operators that restrict their operand. The engine enforces them."""


def _schema_of_operands() -> dict[str, Any]:
    schema: dict[str, Any] = {}
    for operators, value in _OPERANDS.items():
        then = {"properties": {"value": value}, "required": ["value"] * ("exists" not in operators)}
        schema = {"if": {"properties": {"op": {"enum": operators}}}, "then": then, "else": schema}
    return schema


class Comparison(RequestPart):
    """Compares a property with a literal. A missing property counts as null."""

    model_config = ConfigDict(
        json_schema_extra={"additionalProperties": False, **_schema_of_operands()}
    )

    property: Annotated[str, Field(examples=["age"])]
    op: Operator
    value: JsonValue = None

    def to_plan(self, where: str) -> plan.Where:
        value = value_from_json(self.value, f"{where}.value")
        return plan.Comparison(self.property, self.op, value)


class AllOf(RequestPart):
    """True if all conditions are true."""

    and_: Annotated[tuple[Where, ...], Field(alias="and", fail_fast=True)]

    def to_plan(self, where: str) -> plan.Where:
        return plan.AllOf(_conditions(self.and_, f"{where}.and"))


class AnyOf(RequestPart):
    """True if at least one condition is true."""

    or_: Annotated[tuple[Where, ...], Field(alias="or", fail_fast=True)]

    def to_plan(self, where: str) -> plan.Where:
        return plan.AnyOf(_conditions(self.or_, f"{where}.or"))


class Negation(RequestPart):
    """True if the condition is false."""

    not_: Annotated[Where, Field(alias="not")]

    def to_plan(self, where: str) -> plan.Where:
        return plan.Negation(_condition(self.not_, f"{where}.not"))


def _shape(condition: Any) -> str | None:
    if isinstance(condition, dict):
        for key, tag in _TAGS.items():
            if key in condition:
                return tag
    return None


# Tags must differ from the keys, because an error's path is derived from pydantic's report.
_TAGS: Final = {"property": "comparison", "and": "all", "or": "any", "not": "negation"}


Where = TypeAliasType(
    "Where",
    Annotated[
        Annotated[Comparison, Tag("comparison")]
        | Annotated[AllOf, Tag("all")]
        | Annotated[AnyOf, Tag("any")]
        | Annotated[Negation, Tag("negation")],
        Discriminator(
            _shape,
            custom_error_type="condition",
            custom_error_message='must be {"property", "op", "value"}, {"and": […]}, {"or": […]} '
            'or {"not": …}',
        ),
    ],
)


def _conditions(conditions: tuple[Where, ...], where: str) -> tuple[plan.Where, ...]:
    return tuple(_condition(c, f"{where}.{i}") for i, c in enumerate(conditions))


def _condition(condition: Where, where: str) -> plan.Where:
    condition.refuse_unknown(where)
    return condition.to_plan(where)


def _optional(condition: Where | None, where: str) -> plan.Where | None:
    if condition is None:
        return None
    _refuse_oversized(condition, f"query.{where}")
    return _condition(condition, f"query.{where}")


def _refuse_oversized(root: Where, where: str) -> None:
    """Raise InvalidRequest for more conditions or literals than a query may have, before any of
    them is converted."""
    size = plan.WhereSize()
    waiting = [(root, 1)]
    while waiting:
        condition, depth = waiting.pop()
        too_large = size.add(depth, condition.value if isinstance(condition, Comparison) else [])
        if too_large is not None:
            raise invalid(where, too_large)
        waiting += [(inner, depth + 1) for inner in _inner(condition)]


def _inner(condition: Where) -> tuple[Where, ...]:
    match condition:
        case AllOf():
            return condition.and_
        case AnyOf():
            return condition.or_
        case Negation():
            return (condition.not_,)
    return ()


# Queries


class OrderBy(RequestPart):
    property: Annotated[str, Field(examples=["age"])]
    descending: bool = False


Limit = Annotated[
    int,
    Field(ge=1, le=COUNT_MAX, description="The maximum number of rows."),
    between(1, LIMITS.query_rows_max),
]
StalenessMs = Annotated[int, Field(ge=0, le=COUNT_MAX)]
Depth = Annotated[int, Field(ge=0, le=COUNT_MAX), between(0, LIMITS.query_depth_max)]
Cursor = Annotated[
    str | None,
    Field(description="The cursor from the previous page. Continues in the same snapshot."),
]
Order = Annotated[
    Items[OrderBy] | None,
    Field(
        description="Without it, the order is unspecified.",
        json_schema_extra={"maxItems": ORDER_BY_MAX},
    ),
]


QueryLabel = Annotated[str, WithJsonSchema({"type": "string", "pattern": "^[^\\x00]*$"})]
"""A label in a query. Labels cannot contain NUL."""


class GetQuery(RequestPart):
    """Get entities by CID, in the requested order. Missing ones are omitted."""

    kind: Literal["get"]
    cids: Annotated[Items[CidOrKey], Field(examples=[[CID_EXAMPLE]])]

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.Get(cids=await _digests(self.cids, "cids", named))


class FindNodes(RequestPart):
    """Find the nodes that have all of the labels and satisfy the condition."""

    kind: Literal["find_nodes"]
    labels: Annotated[Items[QueryLabel], Field(examples=[["Person"]])] = ()
    where: Where | None = None
    order_by: Order = None
    limit: Limit = LIMIT_DEFAULT
    cursor: Cursor = None

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.FindNodes(
            labels=self.labels,
            where=_optional(self.where, "where"),
            order_by=_order(self.order_by),
            limit=self.limit,
            cursor=self.cursor,
        )


class FindEdges(RequestPart):
    """Find the edges that have the label and satisfy the condition."""

    kind: Literal["find_edges"]
    label: Annotated[QueryLabel | None, Field(examples=["KNOWS"])] = None
    where: Where | None = None
    order_by: Order = None
    limit: Limit = LIMIT_DEFAULT
    cursor: Cursor = None

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.FindEdges(
            label=self.label,
            where=_optional(self.where, "where"),
            order_by=_order(self.order_by),
            limit=self.limit,
            cursor=self.cursor,
        )


class CountQuery(RequestPart):
    """Count the nodes or edges that satisfy the condition."""

    kind: Literal["count"]
    of: Literal["nodes", "edges"] = "nodes"
    labels: Annotated[Items[QueryLabel], Field(description="For counting nodes.")] = ()
    label: Annotated[QueryLabel | None, Field(description="For counting edges.")] = None
    where: Where | None = None
    group_by: Annotated[
        str | None,
        Field(
            description=f"A property, or `{plan.GROUP_BY_LABEL}` for the labels themselves. "
            f"Edges also take `{plan.GROUP_BY_SOURCE}` or `{plan.GROUP_BY_TARGET}`, "
            "which group by CID.",
            examples=[plan.GROUP_BY_LABEL],
        ),
    ] = None

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.Count(
            of=self.of,
            labels=self.labels,
            label=self.label,
            where=_optional(self.where, "where"),
            group_by=self.group_by,
        )


class Traverse(RequestPart):
    """Breadth-first traversal that visits each node once, at its smallest depth."""

    kind: Literal["traverse"]
    start: Annotated[
        Items[CidOrKey], Field(examples=[[CID_EXAMPLE]], json_schema_extra={"minItems": 1})
    ]
    direction: Direction = "out"
    edge_labels: Items[QueryLabel] | None = None
    min_depth: Depth = 1
    max_depth: Depth = 1
    where_node: Annotated[
        Where | None, Field(description="Selects the nodes to return and expand.")
    ] = None
    where_edge: Annotated[Where | None, Field(description="Selects the edges to follow.")] = None
    limit: Limit = LIMIT_DEFAULT
    return_: Annotated[
        Literal["nodes", "edges", "graph", "count"],
        Field(
            alias="return",
            description="`graph`: one row with all of `start`, at most `limit` followed edges, "
            "and the nodes at their ends. `count`: one row with the number of nodes, "
            "regardless of `limit`.",
        ),
    ] = "nodes"
    via: Annotated[
        bool,
        Field(description="Include the edge that reached each node. `false` is faster."),
    ] = True

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.Traverse(
            start=await _digests(self.start, "start", named),
            direction=self.direction,
            edge_labels=self.edge_labels,
            min_depth=self.min_depth,
            max_depth=self.max_depth,
            where_node=_optional(self.where_node, "where_node"),
            where_edge=_optional(self.where_edge, "where_edge"),
            limit=self.limit,
            return_=self.return_,
            via=self.via,
        )


class ShortestPath(RequestPart):
    """Find one shortest path. There is no row if no path exists."""

    kind: Literal["shortest_path"]
    source: CidOrKey
    target: CidOrKey
    direction: Direction = "out"
    edge_labels: Items[QueryLabel] | None = None
    max_depth: Depth = 15
    weight: Annotated[
        str | None, Field(description="The edge property whose sum is minimized.")
    ] = None

    async def to_plan(self, named: Named) -> plan.Query:
        return plan.ShortestPath(
            source=_digest(self.source, "query.source", named),
            target=_digest(self.target, "query.target", named),
            direction=self.direction,
            edge_labels=self.edge_labels,
            max_depth=self.max_depth,
            weight=self.weight,
        )


async def _digests(
    written: tuple[str | NodeKey, ...], where: str, named: Named
) -> tuple[Digest, ...]:
    return await convert_in_slices(
        written, lambda place, one: _digest(one, f"query.{where}.{place}", named)
    )


def _digest(written: str | NodeKey, where: str, named: Named) -> Digest:
    """Parse a CID, or register a key in ``named`` and return its placeholder digest."""
    if isinstance(written, str):
        return parse_cid(written, where)
    digest = len(named).to_bytes(32, "big")
    named[digest] = written.to_core(where, LIMITS.entity_items_max)
    return digest


def _order(order_by: tuple[OrderBy, ...] | None) -> tuple[plan.OrderBy, ...]:
    for place, order in enumerate(order_by or ()):
        order.refuse_unknown(f"query.order_by.{place}")
    return tuple(plan.OrderBy(o.property, o.descending) for o in order_by or ())


Query = TypeAliasType(
    "Query",
    Annotated[
        GetQuery | FindNodes | FindEdges | CountQuery | Traverse | ShortestPath,
        Field(discriminator="kind"),
    ],
)


class QueryRequest(RequestModel):
    """A query and its consistency options."""

    query: Query
    consistency: Consistency = "strong"
    as_of: Annotated[
        PastTimeText | None,
        Field(description="A past time: a timestamp of the database or RFC 3339."),
    ] = None
    session: Annotated[
        TimestampText | None, Field(description="Same as the Kotoba-Session header.")
    ] = None
    max_staleness_ms: Annotated[
        StalenessMs | None,
        Field(description="With `eventual`: the maximum age of the data."),
    ] = None
    timeout_ms: TimeoutMs | None = None

    async def to_plan(self) -> plan.Query | KeyedQuery:
        self.refuse_unknown()
        self.query.refuse_unknown("query")
        named: Named = {}
        query = await self.query.to_plan(named)
        return KeyedQuery(query, named) if named else query


QUERY_REQUEST: TypeAdapter[QueryRequest] = TypeAdapter(QueryRequest)


# Responses


class Counted(ResponseModel):
    """The total count, or the count of one group."""

    group: JsonValue
    count: int


class TraversedNode(ResponseModel):
    node: Node
    depth: int
    via: Annotated[
        Omissible[CidText],
        Field(
            description="The edge that reached the node. Absent at depth 0, or if `via` is false."
        ),
    ] = None


class TraversedEdge(ResponseModel):
    edge: Edge
    depth: int


class Graph(ResponseModel):
    """A subgraph. Both ends of each edge are among its nodes."""

    nodes: list[Node]
    edges: list[Edge]


class PathRow(ResponseModel):
    nodes: list[Node]
    edges: list[Edge]
    length: float


class Version(ResponseModel):
    """One version of an entity. ``entity`` is null for a deletion."""

    timestamp: TimestampText
    deleted: bool
    entity: Entity | None


class Statistics(ResponseModel):
    """Execution statistics of a query."""

    partitions: int
    cluster_nodes: int
    scanned: int
    elapsed_ms: float
    consistency: Annotated[
        Literal["strong", "read_your_writes", "eventual", "as_of", "follower"],
        Field(description="The consistency provided, which may be stronger than requested."),
    ]
    staleness_ms: Annotated[
        float | None,
        Field(
            description="An upper bound on the snapshot's age, by this server's clock. Null if "
            "unknown, and for a read at a given time."
        ),
    ]
    index: str | None


class _Page(ResponseModel):
    cursor: Annotated[str | None, Field(description="The cursor for the next page.")]
    truncated: Annotated[
        bool, Field(description="True if a limit cut off rows that the query would have returned.")
    ]
    bound: Annotated[
        str | None, Field(description="The limit that truncated the result: limit, visited, …")
    ]
    timestamp: TimestampText
    statistics: Statistics


# Clients take the first type that fits, and a path has all of a graph's fields, so it comes first.
Row = TypeAliasType("Row", Node | Edge | Counted | TraversedNode | TraversedEdge | PathRow | Graph)


class QueryAnswer(_Page):
    """The result of a query. All rows have the type that the query determines."""

    rows: list[Row]


PlanOrder = TypeAliasType("PlanOrder", Literal["index", "sort", "place"])


class Plan(ResponseModel):
    """A query plan. It depends only on the query's shape, not on statistics."""

    kind: str
    access: Annotated[
        Literal["property_index", "label_index", "scan", "lookup", "adjacency"],
        Field(description="`scan`: all nodes, or all edges. `lookup`, `adjacency`: by CID."),
    ]
    index: Annotated[str | None, Field(description="The index name, as in `statistics.index`.")]
    ranges: Annotated[
        int | None, Field(description="Ranges of the property index that are read, per partition.")
    ]
    filter: Annotated[bool, Field(description="True if a filter is applied after the lookup.")]
    records_read: Annotated[
        bool,
        Field(description="False for an index-only count, which reads just one entity per group."),
    ]
    order: Annotated[
        PlanOrder | None,
        Field(description="Rows in the order of the index, sorted, or by partition and CID."),
    ]
    partitions: Annotated[
        int | None, Field(description="Partitions read, or null if that depends on the data.")
    ]


class PlanAnswer(ResponseModel):
    plan: Plan


class EdgesAnswer(_Page):
    """A page of the edges of one node."""

    rows: list[Edge]


class HistoryAnswer(_Page):
    """The retained versions of an entity, newest first."""

    rows: list[Version]


EXAMPLES: dict[str, Any] = {
    "get": {"value": {"query": {"kind": "get", "cids": [CID_EXAMPLE]}}},
    "find_nodes": {
        "value": {
            "query": {
                "kind": "find_nodes",
                "labels": ["Person"],
                "where": {"property": "age", "op": "ge", "value": 30},
                "order_by": [{"property": "age", "descending": True}],
                "limit": 100,
            },
            "consistency": "strong",
        }
    },
    "find_edges": {"value": {"query": {"kind": "find_edges", "label": "KNOWS", "limit": 100}}},
    "count": {"value": {"query": {"kind": "count", "of": "nodes", "labels": ["Person"]}}},
    "traverse": {
        "value": {
            "query": {
                "kind": "traverse",
                "start": [CID_EXAMPLE],
                "direction": "out",
                "edge_labels": ["KNOWS"],
                "min_depth": 1,
                "max_depth": 3,
                "limit": 1000,
                "return": "nodes",
            }
        }
    },
    "shortest_path": {
        "value": {
            "query": {
                "kind": "shortest_path",
                "source": CID_EXAMPLE,
                "target": VERSION_EXAMPLE,
                "direction": "both",
                "max_depth": 15,
            }
        }
    },
}
