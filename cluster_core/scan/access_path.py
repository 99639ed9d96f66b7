"""Access path selection: the rule-based planner that chooses an index for a JSON query.

It uses no statistics, so the choice depends only on the query's shape and ``explain`` can be
understood without knowing the data. A seek in a **unique index** (``unique_seeks.py``) comes first.
Otherwise, in order of preference:

1. A **property index** on one of the query's labels whose property the condition bounds (through
   ``and``, and through ``or`` if every branch bounds it). The tightest bound wins: single values
   (``eq``, ``in``), then closed ranges and ``starts_with``, then half-open ranges, then
   ``contains`` in a text index. A composite index counts by its first property. Ties go to the
   index that bounds the most properties, then to one that provides ``order_by``, then to the label
   named first, then by property name.
2. A property index that provides a single-property ``order_by``, or that alone can answer a grouped
   count.
3. The **label index** of the first label, so queries should name the rarest label first.
4. A full scan of nodes or edges. Edges are counted by label from the label index.

Every record found is checked against all labels and the condition, except in an index-only count
(``records_read`` is false). A grouped one still reads one record per group, because index keys
preserve the order of values but not the values themselves.
"""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

import msgspec

from cluster_core.graph.indexes.definitions import IndexDefinition, properties_of
from cluster_core.graph.model.ordering import NAN_KEY
from cluster_core.scan.plan import (
    GROUP_BY_LABEL,
    Count,
    FindEdges,
    FindNodes,
    Query,
    ShortestPath,
    Traverse,
    Where,
)
from cluster_core.scan.ranges import (
    EVERY_VALUE,
    Range,
    bounds_of,
    composite_ranges,
    is_single_value,
    listed_keys,
    required_substring,
)
from cluster_core.scan.tasks import Access
from cluster_core.scan.unique_seeks import Seek

__all__ = ["Explanation", "choose_access", "explain", "explain_seek", "labels_of"]

_SUBSTRING: Final = 1
_HALF_OPEN: Final = 2
_CLOSED: Final = 3
_SINGLE_VALUES: Final = 4
"""Tightness of the bounds on a property; larger is tighter."""


class _Candidate(NamedTuple):
    definition: IndexDefinition
    ranges: tuple[Range, ...]
    exact: bool
    tightness: int
    ordered: bool
    place: int
    """Position of the label in the query."""
    depth: int = 1
    """The number of leading properties that ``ranges`` bound."""
    substring: bytes = b""

    @property
    def rank(self) -> tuple[int, int, bool, int, tuple[str, ...]]:
        """Sort key: the smallest is the best candidate."""
        names = properties_of(self.definition)
        return -self.tightness, -self.depth, not self.ordered, self.place, names


def choose_access(
    query: FindNodes | FindEdges | Count, indexes: Sequence[IndexDefinition], preferred: int = 0
) -> Access:
    """Choose the access path for ``query`` among the ``indexes`` that its snapshot may use.

    A caller with statistics may name the id of a ``preferred`` index, which wins if it applies.
    """
    labels = labels_of(query)
    if not labels:
        counts_labels = _counts_edges_by_label(query)
        return Access(exact=counts_labels, every_label=counts_labels)
    where = query.where
    found = [
        candidate
        for definition in indexes
        if definition.label in labels
        and (candidate := _candidate(definition, query, labels)) is not None
    ]
    if not found:
        exact = where is None and len(labels) == 1
        return Access(label=labels[0], exact=exact)
    best = min(found, key=lambda it: (it.definition.id != preferred, it.rank))
    names = properties_of(best.definition)
    return Access(
        label=best.definition.label,
        index=best.definition.id,
        property_name=names[0] if len(names) == 1 else f"({', '.join(names)})",
        ranges=best.ranges,
        ordered=best.ordered,
        exact=best.exact and len(labels) == 1,
        spans_values=_spans_values(best, where),
        substring=best.substring,
    )


def _spans_values(candidate: _Candidate, where: Where | None) -> bool:
    """A range between two values, or of a composite key's prefix, can look like one value."""
    names = properties_of(candidate.definition)
    if len(names) == 1 and all(len(begin) == 1 for begin, _ in candidate.ranges):
        return False  # null, a bool or a whole family
    listed = (listed_keys(where, name) for name in names)
    return candidate.depth < len(names) or any(it is None or len(it) != 1 for it in listed)


def labels_of(query: Query) -> tuple[str, ...]:
    """Return the labels whose indexes could serve ``query``."""
    if not isinstance(query, FindNodes | FindEdges | Count):
        return ()
    if isinstance(query, FindNodes) or (isinstance(query, Count) and query.of == "nodes"):
        return tuple(dict.fromkeys(query.labels))
    return () if query.label is None else (query.label,)


def _counts_edges_by_label(query: FindNodes | FindEdges | Count) -> bool:
    """Only edges qualify, because the label index omits nodes without a label."""
    if not isinstance(query, Count) or query.of == "nodes":
        return False
    return query.group_by == GROUP_BY_LABEL and query.where is None


def _candidate(
    definition: IndexDefinition, query: FindNodes | FindEdges | Count, labels: tuple[str, ...]
) -> _Candidate | None:
    name = definition.property
    bounds = bounds_of(query.where, name)
    tightness = 0 if bounds.ranges is None else _tightness(bounds.ranges)
    place = labels.index(definition.label)
    if definition.composite:
        ranges, depth = composite_ranges(query.where, definition.composite)
        found = _Candidate(definition, ranges, False, tightness, False, place, depth)
        return found if tightness else None
    substring = required_substring(query.where, name) if definition.kind == "text" else b""
    if substring:
        tightness = max(tightness, _SUBSTRING)
    if isinstance(query, Count):
        ordered = False
        grouped = query.group_by == name and bounds.exact and len(labels) == 1
    else:
        ordered = len(query.order_by) == 1 and query.order_by[0].property == name
        grouped = False
    if not (tightness or ordered or grouped):
        return None
    ranges = EVERY_VALUE if bounds.ranges is None else bounds.ranges
    return _Candidate(definition, ranges, bounds.exact, tightness, ordered, place, 1, substring)


def _tightness(ranges: tuple[Range, ...]) -> int:
    """Return 0 for ranges that span whole type families, which exclude almost nothing."""
    if all(map(is_single_value, ranges)):
        return _SINGLE_VALUES
    inside = [len(bound) > 1 and bound != NAN_KEY for one in ranges for bound in one]
    return _CLOSED if all(inside) else _HALF_OPEN if any(inside) else 0


# Explain


class Explanation(msgspec.Struct, frozen=True, kw_only=True):
    """The plan of a query, as :func:`explain` reports it."""

    kind: str
    access: Literal["property_index", "label_index", "scan", "lookup", "adjacency"]
    index: str | None
    """The index name, as in ``statistics.index``."""
    ranges: int | None
    """Number of index ranges read in each partition."""
    filter: bool
    """True if a condition or another label is checked after the index lookup."""
    records_read: bool
    """False for an index-only count."""
    order: Literal["index", "sort", "place"] | None
    """Source of the row order: the index, a sort, or storage order (partition and CID)."""
    partitions: int | None
    """Number of partitions read; None if that depends on the data."""


def _kind_of(access: Access) -> Literal["property_index", "label_index", "scan"]:
    if access.index:
        return "property_index"
    return "label_index" if access.label or access.every_label else "scan"


def explain_seek(seek: Seek) -> Explanation:
    """Return the plan of a query that a unique index answers. It reads keys, not ranges."""
    query = seek.query
    return Explanation(
        kind="count" if isinstance(query, Count) else "find_nodes",
        access="property_index",
        index=seek.name,
        ranges=None,
        filter=True,
        records_read=True,
        order=None if isinstance(query, Count) else "sort" if query.order_by else "place",
        partitions=None,
    )


def explain(query: Query, indexes: Sequence[IndexDefinition], partition_count: int) -> Explanation:
    """Return the plan of ``query`` without executing it."""
    kind: str = query.__struct_config__.tag  # type: ignore[assignment]
    if not isinstance(query, FindNodes | FindEdges | Count):
        walks = isinstance(query, Traverse | ShortestPath) or kind == "neighbours"
        filters = isinstance(query, Traverse) and (
            query.where_node is not None or query.where_edge is not None
        )
        counts = isinstance(query, Traverse) and query.return_ == "count"
        return Explanation(
            kind=kind,
            access="adjacency" if walks else "lookup",
            index=None,
            ranges=None,
            filter=filters,
            records_read=filters or not counts,
            order=None,
            partitions=None,
        )
    access = choose_access(query, indexes)
    order: Literal["index", "sort", "place"] | None = None
    if isinstance(query, Count):
        records_read = not access.counts(query.group_by)
    else:
        records_read = True
        order = "place" if not query.order_by else "index" if access.ordered else "sort"
    return Explanation(
        kind=kind,
        access=_kind_of(access),
        index=access.name,
        ranges=len(access.ranges) if access.index else None,
        filter=not access.exact and (query.where is not None or len(labels_of(query)) > 1),
        records_read=records_read,
        order=order,
        partitions=partition_count,
    )
