"""Logical plans of the JSON query language, and their validation against the limits.

In ``where`` conditions, a type *family* is one of null, bool, number (int and float), string,
bytes, link, list, point, and each of the six temporal types:

- A missing property counts as null. A stored property is never null.
- ``eq`` and ``in`` compare within a family; values of different families are never equal.
  Unlike in Cypher, null equals null, and NaN equals NaN.
- ``ne`` holds if the property exists and is not equal, so ``ne`` null means "exists".
- ``lt le gt ge`` hold only between two values of one family, and never for null or NaN.
- ``starts_with`` compares strings with strings and bytes with bytes.
- ``contains`` finds a substring in a string or in bytes, or an element in a list.
- ``exists`` takes true (the default) or false.

``order_by`` uses one total order over all families: null < bool < number < string < bytes < link <
list < temporal values < point. Ties are broken by digest.
"""

from collections.abc import Iterator
from typing import Final, Literal

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest
from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.values import Value, problem_of, problem_of_text

__all__ = [
    "GROUP_BY_LABEL",
    "GROUP_BY_SOURCE",
    "GROUP_BY_TARGET",
    "AllOf",
    "AnyOf",
    "Blocks",
    "Comparison",
    "Count",
    "Direction",
    "FindEdges",
    "FindNodes",
    "Get",
    "History",
    "Negation",
    "Neighbours",
    "Operator",
    "OrderBy",
    "Query",
    "ShortestPath",
    "Traverse",
    "Where",
    "WhereSize",
    "check_query",
    "check_where",
]

Direction = Literal["out", "in", "both"]
Operator = Literal["eq", "ne", "lt", "le", "gt", "ge", "in", "starts_with", "contains", "exists"]

LIMIT_DEFAULT: Final = 100
CONDITIONS_MAX: Final = 1_000
"""Comparisons and combinations in one ``where``: each is evaluated for every record scanned."""
CONDITION_DEPTH_MAX: Final = 50
LITERALS_MAX: Final = 10_000
"""Literals in one ``where``, including list elements. Every server sorts and compiles them."""
ORDER_BY_MAX: Final = 8
GROUP_BY_LABEL: Final = "@label"
GROUP_BY_SOURCE: Final = "@source"
GROUP_BY_TARGET: Final = "@target"
"""Values of ``Count.group_by`` other than property names."""


class Comparison(msgspec.Struct, frozen=True, array_like=True, tag="is"):
    """Compares one property with a literal, by the rules at the top of this module."""

    property: str
    op: Operator
    value: Value = None


class AllOf(msgspec.Struct, frozen=True, array_like=True, tag="and"):
    """Conjunction, ``{"and": […]}``. True if empty."""

    conditions: tuple[Where, ...]


class AnyOf(msgspec.Struct, frozen=True, array_like=True, tag="or"):
    """Disjunction, ``{"or": […]}``. False if empty."""

    conditions: tuple[Where, ...]


class Negation(msgspec.Struct, frozen=True, array_like=True, tag="not"):
    """Negation, ``{"not": …}``. True exactly when the condition is false."""

    condition: Where


Where = Comparison | AllOf | AnyOf | Negation


class OrderBy(msgspec.Struct, frozen=True, array_like=True):
    property: str
    descending: bool = False


class Get(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="get"):
    """Looks up entities by CID. Rows are in the order of ``cids``; missing entities are omitted.

    An entity's first CID returns its state at the read timestamp. The CID of a later version
    returns exactly that version, even if the entity has since changed or been deleted; with
    ``exact`` the first CID also means the first version. ``source`` is a hint: the source vertex of
    the requested edges, whose partition is tried first.
    """

    cids: tuple[Digest, ...]
    source: Digest | None = None
    exact: bool = False


class FindNodes(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="find_nodes"):
    """Pages through the vertices that have all of ``labels`` and satisfy ``where``.

    Without ``order_by`` they are ordered by partition and digest. All pages read the same snapshot.
    """

    labels: tuple[str, ...] = ()
    where: Where | None = None
    order_by: tuple[OrderBy, ...] = ()
    limit: int = LIMIT_DEFAULT
    cursor: str | None = None


class FindEdges(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="find_edges"):
    """Edges with ``label`` (None: any) that satisfy ``where``; pages as in :class:`FindNodes`."""

    label: str | None = None
    where: Where | None = None
    order_by: tuple[OrderBy, ...] = ()
    limit: int = LIMIT_DEFAULT
    cursor: str | None = None


class Count(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="count"):
    """Counts the vertices with all ``labels``, or edges with ``label``, that satisfy ``where``.

    ``group_by`` is a property name or :data:`GROUP_BY_LABEL`, where a vertex counts once per label.
    Entities without the property or a label form the null group. Edges can also be grouped by
    :data:`GROUP_BY_SOURCE` or :data:`GROUP_BY_TARGET`; the group is then that vertex's CID.
    """

    of: Literal["nodes", "edges"] = "nodes"
    labels: tuple[str, ...] = ()
    label: str | None = None
    where: Where | None = None
    group_by: str | None = None


class Traverse(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="traverse"):
    """Breadth-first traversal from ``start``, visiting each vertex once at its smallest depth.

    ``where_edge`` selects the edges to follow. A reached vertex that fails ``where_node`` is
    neither returned nor expanded. Start vertices are always expanded, and are returned if
    ``min_depth`` is 0 and they satisfy ``where_node``.

    ``return_`` selects the rows:

    - "nodes": one per vertex, by depth and digest. ``via`` adds the edge with the smallest digest
      among those that reach it from the previous depth.
    - "edges": one per edge followed, by the depth of its far end and digest.
    - "graph": one row with all of ``start``, those edges and their end vertices.
    - "count": the number of vertices, regardless of ``limit``; a lower bound if truncated.
    """

    start: tuple[Digest, ...]
    direction: Direction = "out"
    edge_labels: tuple[str, ...] | None = None
    min_depth: int = 1
    max_depth: int = 1
    where_node: Where | None = None
    where_edge: Where | None = None
    limit: int = LIMIT_DEFAULT
    return_: Literal["nodes", "edges", "graph", "count"] = msgspec.field(
        default="nodes", name="return"
    )
    via: bool = True


class ShortestPath(
    msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="shortest_path"
):
    """Finds one shortest path of at most ``max_depth`` edges, or returns no row.

    It minimizes the number of edges, or with ``weight`` the sum of that edge property. An edge
    without the property weighs 1. The query is invalid if the search reaches a negative or
    non-numeric weight, or if the sum overflows a float.
    """

    source: Digest
    target: Digest
    direction: Direction = "out"
    edge_labels: tuple[str, ...] | None = None
    max_depth: int = 15
    weight: str | None = None


class Neighbours(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="neighbours"):
    """Pages through the edges of one vertex: incoming first, then by label and neighbour.

    A self-loop is one row. Raises NotFound if the vertex does not exist.
    """

    vertex: Digest
    direction: Direction = "out"
    label: str | None = None
    limit: int = LIMIT_DEFAULT
    cursor: str | None = None


class History(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="history"):
    """Lists the retained versions of an entity, newest first, including its deletion.

    Any of its CIDs identifies it. Raises NotFound if there is no version.
    """

    digest: Digest
    limit: int = LIMIT_DEFAULT


class Blocks(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="blocks"):
    """Fetches the blocks of versions in the order of ``cids``; missing ones are omitted.

    ``sources``, if not empty, locates each version by its vertex, or by the source of its edge.
    Only that partition is searched; for None, all are. A truncated result is complete up to its
    last row.
    """

    cids: tuple[Digest, ...]
    sources: tuple[Digest | None, ...] = ()


Query = (
    Get | FindNodes | FindEdges | Count | Traverse | ShortestPath | Neighbours | History | Blocks
)

Problem = tuple[str, str]


def check_query(query: Query, limits: LimitConfig) -> None:
    """Raise InvalidRequest, listing every problem and its location, if ``query`` is invalid."""
    _refuse(list(_problems(query, limits)))


def check_where(where: Where | None) -> None:
    """As :func:`check_query`, for a condition alone."""
    _refuse(list(_check_where("where", where)))


def _refuse(found: list[Problem]) -> None:
    if found:
        problems = [{"where": where, "why": why} for where, why in found]
        detail = "; ".join(f"{p['where']}: {p['why']}" for p in problems[:5])
        raise InvalidRequest(detail, errors=problems)


def _problems(query: Query, limits: LimitConfig) -> Iterator[Problem]:
    match query:
        case Get():
            yield from _check_digests("cids", query.cids, limits.query_rows_max)
            if query.source is not None:
                yield from _check_digests("source", (query.source,), 1)
        case FindNodes() | FindEdges():
            yield from _check_labels(query, limits)
            yield from _check_between(
                "limit", query.limit, 1, limits.query_rows_max, "query_rows_max"
            )
            yield from _check_where("where", query.where)
            yield from _check_order(query.order_by)
        case Count():
            yield from _check_count(query, limits)
        case Traverse():
            yield from _check_traverse(query, limits)
        case ShortestPath():
            yield from _check_digests("source", (query.source,), 1)
            yield from _check_digests("target", (query.target,), 1)
            yield from _check_between(
                "max_depth", query.max_depth, 0, limits.query_depth_max, "query_depth_max"
            )
            yield from _check_edge_labels(query.edge_labels, limits)
        case Neighbours():
            yield from _check_digests("vertex", (query.vertex,), 1)
            yield from _check_label("label", query.label)
            yield from _check_between(
                "limit", query.limit, 1, limits.query_rows_max, "query_rows_max"
            )
        case History():
            yield from _check_digests("digest", (query.digest,), 1)
            yield from _check_between(
                "limit", query.limit, 1, limits.query_rows_max, "query_rows_max"
            )
        case Blocks():
            yield from _check_blocks(query, limits)


def _check_count(query: Count, limits: LimitConfig) -> Iterator[Problem]:
    if query.of == "edges" and query.labels:
        yield "labels", "an edge has one label; use label"
    if query.of == "nodes" and query.label is not None:
        yield "label", "a node has a set of labels; use labels"
    yield from _check_labels(query, limits)
    yield from _check_where("where", query.where)
    yield from _check_group_by(query)


def _check_group_by(query: Count) -> Iterator[Problem]:
    ends = (GROUP_BY_SOURCE, GROUP_BY_TARGET)
    if query.group_by is None or not query.group_by.startswith("@"):
        return
    if query.group_by in ends and query.of == "nodes":
        yield "group_by", f"only edges have a {query.group_by[1:]}; use of: edges"
    elif query.group_by not in (GROUP_BY_LABEL, *ends):
        known = "the name of a property, @label, or for edges @source or @target"
        yield "group_by", f"{query.group_by[:80]!r} is unknown; use {known}"


def _check_blocks(query: Blocks, limits: LimitConfig) -> Iterator[Problem]:
    if not query.cids:
        yield "cids", "must name at least one block"
    yield from _check_digests("cids", query.cids, limits.query_rows_max)
    if query.sources and len(query.sources) != len(query.cids):
        yield "sources", "must have the same length as cids"
    known = tuple(source for source in query.sources if source is not None)
    yield from _check_digests("sources", known, limits.query_rows_max)


def _check_traverse(query: Traverse, limits: LimitConfig) -> Iterator[Problem]:
    if not query.start:
        yield "start", "must name at least one node"
    yield from _check_digests("start", query.start, limits.query_rows_max)
    yield from _check_between(
        "max_depth", query.max_depth, 0, limits.query_depth_max, "query_depth_max"
    )
    yield from _check_between("min_depth", query.min_depth, 0, max(query.max_depth, 0))
    yield from _check_between("limit", query.limit, 1, limits.query_rows_max, "query_rows_max")
    yield from _check_edge_labels(query.edge_labels, limits)
    yield from _check_where("where_node", query.where_node)
    yield from _check_where("where_edge", query.where_edge)


def _check_edge_labels(labels: tuple[str, ...] | None, limits: LimitConfig) -> Iterator[Problem]:
    yield from _check_several("edge_labels", labels or (), limits)


def _check_labels(query: FindNodes | FindEdges | Count, limits: LimitConfig) -> Iterator[Problem]:
    if not isinstance(query, FindNodes):
        yield from _check_label("label", query.label)
    if not isinstance(query, FindEdges):
        yield from _check_several("labels", query.labels, limits)


def _check_several(where: str, labels: tuple[str, ...], limits: LimitConfig) -> Iterator[Problem]:
    if len(labels) > limits.label_count_max:
        yield where, f"at most {limits.label_count_max} labels (label_count_max)"
        return
    for place, label in enumerate(labels):
        yield from _check_label(f"{where}.{place}", label)


def _check_label(where: str, label: str | None) -> Iterator[Problem]:
    """Reject NUL: it ends the label in index keys, so the rest would be matched against ids."""
    if label is not None and "\0" in label:
        yield where, f"{label[:80]!r} has a NUL in it"
    elif label is not None and (why := problem_of_text(label)) is not None:
        yield where, why


def _check_digests(where: str, digests: tuple[Digest, ...], count_max: int) -> Iterator[Problem]:
    if len(digests) > count_max:
        yield where, f"at most {count_max} CIDs (query_rows_max)"
    if not {32}.issuperset(map(len, digests)):
        yield where, "not a CID of this database"


def _check_between(
    where: str, value: int, low: int, high: int, setting: str = ""
) -> Iterator[Problem]:
    if not low <= value <= high:
        yield where, f"must be {low} to {high}" + (setting and f" ({setting})")


def _check_order(order_by: tuple[OrderBy, ...]) -> Iterator[Problem]:
    if len(order_by) > ORDER_BY_MAX:
        yield "order_by", f"at most {ORDER_BY_MAX} properties"


class WhereSize:
    """Measures a ``where`` condition against the size limits, before it is converted."""

    def __init__(self) -> None:
        self._conditions = 0
        self._literals = 0

    def add(self, depth: int, value: object) -> str | None:
        """Count one condition and its literals. Return the reason if a limit is exceeded."""
        self._conditions += 1
        self._literals += len(value) if isinstance(value, list) else 1
        if depth > CONDITION_DEPTH_MAX or self._conditions > CONDITIONS_MAX:
            bounds = f"{CONDITIONS_MAX} conditions, {CONDITION_DEPTH_MAX} deep"
            return f"too large: at most {bounds}"
        if self._literals > LITERALS_MAX:
            return f"too large: at most {LITERALS_MAX} literals"
        return None


def _check_where(where: str, root: Where | None) -> Iterator[Problem]:
    """Validate with an explicit stack, so that deep nesting cannot hit the recursion limit."""
    open_conditions = [] if root is None else [(where, root, 1)]
    size = WhereSize()
    while open_conditions:
        path, condition, depth = open_conditions.pop()
        value = condition.value if isinstance(condition, Comparison) else []
        too_large = size.add(depth, value)
        if too_large is not None:
            yield where, too_large
            return
        match condition:
            case Comparison():
                why = _comparison_problem(condition)
                if why is not None:
                    yield f"{path}.value", why
            case Negation():
                open_conditions.append((f"{path}.not", condition.condition, depth + 1))
            case AllOf() | AnyOf():
                name = "and" if isinstance(condition, AllOf) else "or"
                for place, inner in enumerate(condition.conditions):
                    open_conditions.append((f"{path}.{name}.{place}", inner, depth + 1))


def _comparison_problem(comparison: Comparison) -> str | None:
    op, value = comparison.op, comparison.value
    if op == "in" and not isinstance(value, list):
        return "in takes a list"
    if op == "starts_with" and not isinstance(value, str | bytes):
        return "starts_with takes a string or bytes"
    if op in ("lt", "le", "gt", "ge") and value is None:
        return f"{op} takes a value that is not null"
    if op == "exists" and not (value is None or isinstance(value, bool)):
        return "exists takes true or false"
    return problem_of(value)
