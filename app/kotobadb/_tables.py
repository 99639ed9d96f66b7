"""The tables of ``load_graph``: from its arguments, or from a NetworkX graph."""

import json
import sys
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from numbers import Integral
from typing import Any, Final, NamedTuple, TypeAlias

from kotoba_client.array_values import Frame
from kotoba_client.conversions import without_metadata
from kotoba_client.routing import is_cid
from kotoba_client.row_batches import NodeKey, require_columns
from kotoba_client.values import to_json, value_from_json

__all__ = ["EdgeTable", "Key", "NodeTable", "Tables", "is_networkx", "of_networkx", "tables_of"]

Key: TypeAlias = str | Mapping[str, str]
"""The key column of all labels, or of each."""

_LABEL: Final = "Node"
_TYPE: Final = "EDGE"
_EDGE_KEY: Final = "key"
_ENDS: Final = "\0source", "\0target"
"""No property can have such a name."""


class NodeTable(NamedTuple):
    name: Hashable
    frame: Frame
    labels: tuple[str, ...]
    key: str

    @property
    def title(self) -> str:
        return f"{':'.join(self.labels)} nodes"


class EdgeTable(NamedTuple):
    name: Hashable
    frame: Frame
    label: str
    columns: tuple[str, str]
    keys: tuple[NodeKey, NodeKey]
    is_directed: bool = True

    @property
    def title(self) -> str:
        return f"({self.keys[0][0]})-[{self.label}]->({self.keys[1][0]}) edges"


class Tables(NamedTuple):
    nodes: list[NodeTable]
    edges: list[EdgeTable]


def tables_of(nodes: Any, edges: Any, key: Key, ends: tuple[str, str]) -> Tables:
    """Read and check all tables, so that a wrong argument is refused before any write."""
    if not (isinstance(nodes, Mapping) and isinstance(edges, Mapping)):
        raise TypeError(
            "load_graph takes a NetworkX graph, or nodes={'Person': people} and "
            "edges={('Person', 'KNOWS', 'Person'): knows}"
        )
    tables = Tables([], [])
    for name, data in nodes.items():
        labels = name if isinstance(name, tuple) else (name,)
        if not _are_names(labels):
            raise TypeError(f"nodes are named by a label or a tuple of labels, not by {name!r}")
        column = _key_of(labels[0], key)
        tables.nodes.append(NodeTable(name, _frame(name, data, column), labels, column))
    for name, data in edges.items():
        if not (isinstance(name, tuple) and len(name) == 3 and _are_names(name)):
            raise TypeError(f"edges are named like ('Person', 'KNOWS', 'Person'), not {name!r}")
        source, label, target = name
        keys = (source, _key_of(source, key)), (target, _key_of(target, key))
        tables.edges.append(EdgeTable(name, _frame(name, data, *ends), label, ends, keys))
    return tables


def _are_names(names: tuple[Any, ...]) -> bool:
    return bool(names) and all(isinstance(name, str) and name for name in names)


def _key_of(label: str, key: Key) -> str:
    column = key.get(label) if isinstance(key, Mapping) else key
    if not isinstance(column, str):
        raise ValueError(f"key must name one column for the label {label!r}")
    return column


def _frame(name: Hashable, data: Any, *columns: str) -> Frame:
    try:
        require_columns(frame := Frame(data), columns)
    except (TypeError, ValueError) as error:
        error.args = (f"{name!r}: {error}",)
        raise
    return without_metadata(frame, columns)


def is_networkx(value: object) -> bool:
    return isinstance(value, getattr(sys.modules.get("networkx"), "Graph", ()))


def of_networkx(graph: Any, key: Key) -> Tables:
    """Group nodes by ``_labels`` and edges by ``_label``, the attributes of ``to_networkx``."""
    nodes, edges = defaultdict[Any, list[Any]](list), defaultdict[Any, list[Any]](list)
    ends: dict[Any, tuple[str, Any]] = {}
    for name, attributes in graph.nodes(data=True):
        row = dict(attributes)
        given = row.pop("_labels", None) or _LABEL
        labels = tuple(given.split(":") if isinstance(given, str) else given)
        column = _key_of(labels[0], key)
        if row.setdefault(column, name) != name and not is_cid(str(name)):
            raise ValueError(
                f"the node {name!r} has another value in its attribute {column!r}; "
                "pass key='…' to store the names of the nodes in another property"
            )
        nodes[labels].append(row)
        ends[name] = labels[0], row[column]
    for source, target, attributes in _edges_of(graph):
        row = {**attributes, _ENDS[0]: ends[source][1], _ENDS[1]: ends[target][1]}
        edges[ends[source][0], row.pop("_label", _TYPE), ends[target][0]].append(row)
    named = {labels if len(labels) > 1 else labels[0]: rows for labels, rows in nodes.items()}
    tables = tables_of(named, edges, key, _ENDS)
    tables.edges[:] = (table._replace(is_directed=graph.is_directed()) for table in tables.edges)
    return tables


def _edges_of(graph: Any) -> Iterator[tuple[Any, Any, Mapping[str, Any]]]:
    """Add a multigraph's keys to the attributes, except NetworkX's numbers and our own CIDs."""
    if not graph.is_multigraph():
        yield from graph.edges(data=True)
        return
    for source, target, name, attributes in graph.edges(keys=True, data=True):
        if isinstance(name, Integral) or is_cid(str(name)):
            yield source, target, attributes
        elif not _is_property_value(name):
            raise TypeError(
                f"the key of the edge {(source, target, name)!r} cannot be a property; convert the "
                "keys with str() to store them, or use integer keys, which are not stored"
            )
        elif attributes.get(_EDGE_KEY, name) == name:
            yield source, target, {**attributes, _EDGE_KEY: name}
        else:
            raise ValueError(
                f"the edge {(source, target, name)!r} has another value in its attribute "
                f"{_EDGE_KEY!r}; rename that attribute to store both, or give the edges integer "
                "keys, which are not stored"
            )


def _is_property_value(value: object) -> bool:
    if isinstance(value, str):
        return True
    try:
        sent = value_from_json(json.loads(to_json(value)))
    except TypeError:
        return False
    items = sent if isinstance(sent, list) else [sent]
    return not any(isinstance(item, dict | list) for item in items)
