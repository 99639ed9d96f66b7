"""The conversion methods of results, and the layout of nodes and edges as columns."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias

from kotoba_client.array_values import Frame
from kotoba_client.column_types import column_type
from kotoba_client.exact_arrow import ARROW_OFFSETS, POLARS_OFFSETS, exact_table
from kotoba_client.extras import require
from kotoba_client.models import Edge, Node, SearchHit, TraversedEdge, TraversedNode
from kotoba_client.networkx_graphs import networkx_graph
from kotoba_client.pandas_frames import pandas_frame
from kotoba_client.paths import Path
from kotoba_client.previews import ROWS_MAX, Chain, Element, Preview

__all__ = ["Columns", "Convertible", "RowList", "notation", "without_metadata"]


Columns: TypeAlias = dict[str, list[Any]]

_METADATA: Final[Mapping[type, tuple[str, ...]]] = {
    Node: ("cid", "labels"),
    Edge: ("cid", "label", "source_cid", "target_cid"),
}
_WRAPPERS: Final[Mapping[type, tuple[str, type, tuple[str, ...]]]] = {
    TraversedNode: ("node", Node, ("depth", "via")),
    TraversedEdge: ("edge", Edge, ("depth",)),
    SearchHit: ("entity", Node, ("score",)),
}
"""Rows that hold an entity: its field, its type if there are no rows, and the other fields."""


class Convertible:
    """Base class of results that convert to the types of pandas, polars, Arrow and NetworkX.

    With ``expand``, a column ``n`` of nodes, edges or maps becomes one column per property, such as
    ``n.name``. A result that a limit cut short raises Truncated.
    """

    __slots__ = ()

    def _columns(self) -> Columns:
        raise NotImplementedError

    def _values(self) -> Iterable[Any]:
        raise NotImplementedError

    def _laid_out(self, expand: bool) -> Columns:
        return _expanded(self._columns()) if expand else self._columns()

    def to_pandas(self, expand: bool = False) -> Any:
        """Return a ``pandas.DataFrame``. Values that no dtype holds exactly stay objects."""
        return pandas_frame(self._laid_out(expand))

    to_df = to_pandas

    def to_arrow(self, expand: bool = False) -> Any:
        """Return a ``pyarrow.Table``. :mod:`kotoba_client.exact_arrow` describes the types."""
        return exact_table(self._laid_out(expand), ARROW_OFFSETS)

    def __arrow_c_stream__(self, requested_schema: object = None) -> Any:
        """Implement the Arrow PyCapsule interface, as for ``polars.DataFrame(result)``."""
        return exact_table(self._columns(), POLARS_OFFSETS).__arrow_c_stream__(requested_schema)

    def to_polars(self, expand: bool = False) -> Any:
        """Return a ``polars.DataFrame`` with the types of :meth:`to_arrow`."""
        polars = require("polars", "polars")
        return polars.from_arrow(exact_table(self._laid_out(expand), POLARS_OFFSETS))

    def to_networkx(self, key: str | None = None, *, flat: bool = False) -> Any:
        """Return a ``networkx.MultiDiGraph`` of all nodes, edges and paths in the result.

        Nodes are named by their CID, or by the property ``key``. The attributes are the properties,
        and ``_labels`` or ``_label``. An end of an edge that is not in the result has none.

        With ``flat``, the graph can be written as GraphML or GEXF: labels are joined by colons, an
        attribute that is not all numbers or all booleans becomes text, and a name that these
        formats reserve, such as ``id``, gets a trailing underscore.
        """
        return networkx_graph(self._values(), key, flat)


class RowList[T](list[T], Convertible):
    """A list of nodes or edges, or of rows that hold one. Each property converts to a column.

    The names of the other columns, such as ``_cid``, start with an underscore.
    """

    def __init__(self, rows: Iterable[T] = (), row_type: type = Node) -> None:
        super().__init__(rows)
        self._row_type = row_type

    def _columns(self) -> Columns:
        if self._row_type not in _WRAPPERS:
            return _entity_columns(self, self._row_type, {})
        field, kind, others = _WRAPPERS[self._row_type]
        extra = {name: [getattr(row, name) for row in self] for name in others}
        return _entity_columns([getattr(row, field) for row in self], kind, extra)

    def _values(self) -> Iterable[Any]:
        return self

    def _repr_html_(self) -> str:
        columns = RowList(self[:ROWS_MAX], self._row_type)._columns()
        rows = list(zip(*columns.values(), strict=True))
        return Preview(
            columns=list(columns), rows=rows, row_count=len(self), notation=notation
        ).html()


def notation(value: Any) -> Any:
    """Return a node, an edge or a path in the form that :class:`Preview` prints."""
    if isinstance(value, Node):
        return Element("({})", value.labels, value.properties)
    if isinstance(value, Edge):
        return Element("[{}]", [value.label], value.properties)
    if not isinstance(value, Path):
        return value
    hops = zip(value.edges, value.nodes[1:], strict=True)
    return Chain(value.nodes[0], ((edge, edge.target_cid == node.cid, node) for edge, node in hops))


def without_metadata(frame: Frame, used: Iterable[str]) -> Frame:
    """Drop the columns of a :class:`RowList` that are no properties, except the ``used`` ones.

    They are recognised as a set: ``_cid`` with ``_labels`` or ``_label``, and the fields of a
    wrapper directly after those.
    """
    metadata = set[str]()
    for fields in _METADATA.values():
        own = [_metadata_name(field, frame.names) for field in fields]
        if own[0] in frame.names and own[1] in frame.names:
            metadata.update(name for name in own if name in frame.names)
    if not metadata:
        return frame
    following = frame.names[max(map(frame.names.index, metadata)) + 1 :]
    for _, _, fields in _WRAPPERS.values():
        own = [_metadata_name(field, frame.names) for field in fields]
        if following[: len(own)] == own:
            metadata.update(own)
    return frame.without(metadata.difference(used))


def _metadata_name(field: str, names: Sequence[str]) -> str:
    """Undo :func:`_unused`: a shorter one of these names is a property."""
    name = f"_{field}"
    while name in names and f"{name}_" in names:
        name += "_"
    return name


def _entity_columns(entities: Sequence[Any], default: type, extra: Columns) -> Columns:
    present = set(map(type, entities)) or {default}
    names = (name for kind in _METADATA if kind in present for name in _METADATA[kind])
    metadata = {name: [getattr(entity, name, None) for entity in entities] for name in names}
    properties = _map_columns([entity and entity.properties for entity in entities])
    return {
        _unused(f"_{name}", properties): values for name, values in (metadata | extra).items()
    } | properties


def _map_columns(maps: Sequence[Mapping[str, Any] | None]) -> Columns:
    keys = dict.fromkeys(chain.from_iterable(filter(None, maps)))
    return {key: [entries.get(key) if entries else None for entries in maps] for key in keys}


def _expanded(columns: Columns) -> Columns:
    expanded: Columns = {}
    for name, values in columns.items():
        kind = column_type(values)
        if kind in _METADATA:
            parts = _entity_columns(values, kind, {})
        else:
            parts = _map_columns(values) if kind is dict else {}
        if not parts:
            expanded[name] = values
        for key, part in parts.items():
            expanded[_unused(f"{name}.{key}", columns, expanded)] = part
    return expanded


def _unused(name: str, *taken: Columns) -> str:
    """Append underscores to ``name`` until it hides no other column."""
    while any(name in columns for columns in taken):
        name += "_"
    return name
