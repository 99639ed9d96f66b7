"""Conversion of the nodes, edges and paths in a result to a NetworkX graph."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Set
from typing import Any, Final

import msgspec

from kotoba_client.column_types import column_type
from kotoba_client.extras import require
from kotoba_client.models import Edge, Node
from kotoba_client.spatial import Point
from kotoba_client.vectors import Vector

__all__ = ["networkx_graph"]

_RESERVED: Final = frozenset(("id", "start", "end", "viz", "spells", "slices"))
"""Attributes that NetworkX's writers take for the structure of the file."""
_RESERVED_OF_NODES: Final = _RESERVED | {"pid", "parents"}
_RESERVED_OF_EDGES: Final = _RESERVED | {"type", "key"}
_NOT_IN_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")


def networkx_graph(values: Iterable[Any], key: str | None, flat: bool = False) -> Any:
    """Return a ``MultiDiGraph`` of the nodes and edges at any depth in ``values``."""
    nx = require("networkx", "networkx")
    graph = nx.MultiDiGraph()
    for entity in _entities(values):
        if isinstance(entity, Node):
            graph.add_nodes_from([(entity.cid, {"_labels": entity.labels, **entity.properties})])
        else:
            attributes = {"_label": entity.label, **entity.properties}
            graph.add_edges_from([(entity.source_cid, entity.target_cid, entity.cid, attributes)])
    if key is not None:
        graph = nx.relabel_nodes(graph, _names(graph, key))
    if flat:
        _flatten([data for _, data in graph.nodes(data=True)], _RESERVED_OF_NODES - {key})
        _flatten([data for _, _, data in graph.edges(data=True)], _RESERVED_OF_EDGES)
    return graph


def _flatten(elements: list[dict[str, Any]], reserved: Set[str]) -> None:
    """Give each attribute of all nodes, or of all edges, one type that GraphML and GEXF have."""
    columns: dict[str, list[dict[str, Any]]] = defaultdict(list)
    for attributes in elements:
        for name in attributes:
            columns[name].append(attributes)
    for name, owners in columns.items():
        values = [attributes.pop(name) for attributes in owners]
        kind, new_name = column_type(values), name
        if name in reserved or (name == "weight" and kind not in (int, float)):
            while new_name in columns:
                new_name += "_"
        convert = kind if kind in (bool, int, float) else _labels if name == "_labels" else _text
        for attributes, value in zip(owners, values, strict=True):
            attributes[new_name] = convert(value)


def _labels(value: Any) -> str:
    return _text(":".join(map(str, value)) if isinstance(value, list) else value)


def _text(value: Any) -> str:
    plain = msgspec.to_builtins(value, enc_hook=_plain)
    return _NOT_IN_XML.sub(
        "\ufffd", plain if isinstance(plain, str) else json.dumps(plain, ensure_ascii=False)
    )


def _plain(value: Any) -> Any:
    if isinstance(value, Vector):
        return value.to_list()
    return value.to_dict() if isinstance(value, Point) else str(value)


def _entities(values: Iterable[Any]) -> Iterator[Node | Edge]:
    for value in values:
        if isinstance(value, Node | Edge):
            yield value
        elif isinstance(value, list):
            yield from _entities(value)
        elif isinstance(value, dict):
            yield from _entities(value.values())
        elif isinstance(value, msgspec.Struct):  # such as a path or a search hit
            yield from _entities(msgspec.structs.astuple(value))


def _names(graph: Any, key: str) -> dict[str, Any]:
    """Map each CID to its node's ``key``. Raises ValueError rather than merge two nodes."""
    values = graph.nodes(data=key)
    names = {cid: tuple(name) if isinstance(name, list) else name for cid, name in values}
    for name, count in Counter(names.values()).items():
        if name is None:
            raise ValueError(
                f"{count} of the nodes lack the property {key!r}, or are only the end of an edge; "
                "return both ends of each edge, or omit key"
            )
        if count > 1:
            raise ValueError(f"{key!r} is not a key: {count} nodes have the value {name!r}")
    return names
