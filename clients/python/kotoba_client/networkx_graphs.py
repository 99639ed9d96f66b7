"""Conversion of the nodes, edges and paths in a result to a NetworkX graph."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from kotoba_client.extras import require
from kotoba_client.models import Edge, Node

__all__ = ["networkx_graph"]


def networkx_graph(values: Iterable[Any], key: str | None) -> Any:
    """Return a ``MultiDiGraph`` of the nodes and edges at any depth in ``values``."""
    nx = require("networkx", "networkx")
    graph = nx.MultiDiGraph()
    for entity in _entities(values):
        if isinstance(entity, Node):
            graph.add_nodes_from([(entity.cid, {"_labels": entity.labels, **entity.properties})])
        else:
            attributes = {"_label": entity.label, **entity.properties}
            graph.add_edges_from([(entity.source_cid, entity.target_cid, entity.cid, attributes)])
    return graph if key is None else nx.relabel_nodes(graph, _names(graph, key))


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
    names = dict(graph.nodes(data=key))
    for name, count in Counter(names.values()).items():
        if name is None:
            raise ValueError(
                f"{count} of the nodes lack the property {key!r}, or are only the end of an edge; "
                "return both ends of each edge, or omit key"
            )
        if count > 1:
            raise ValueError(f"{key!r} is not a key: {count} nodes have the value {name!r}")
    return names
