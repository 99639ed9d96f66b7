"""Duplicate check for ``merge_edge``: finds an existing edge with the same label and ends.

The check runs in the source's partition, under a lock that covers all edges with that label between
the two vertices (``locks_of`` in ``parts.py``). If the merge compares properties, the existing
edges are locked too.
"""

from collections.abc import Iterable, Mapping

from cluster_core.common.types import ID_BYTES
from cluster_core.errors import AlreadyExists, TooLarge
from cluster_core.graph.evaluation.parts import PARALLEL_EDGES_MAX, PutEdge, View
from cluster_core.graph.model.blocks import decode_block
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.ordering import order_key
from cluster_core.graph.model.records import record_created_at, record_entity, record_properties
from cluster_core.graph.model.values import Value
from cluster_core.graph.requests.operations import CreateEdge
from cluster_core.storage import keys

__all__ = ["has_key", "key_values", "require_no_duplicate"]


def require_no_duplicate(view: View, edge: CreateEdge | PutEdge) -> None:
    """Raise AlreadyExists with the CID of the oldest duplicate of ``edge``, if there is one.

    The error's ``is_ambiguous`` is true if there are several.
    """
    prefix = keys.between(view.group, edge.source, edge.label, edge.target)
    wanted = key_values(_properties(edge), edge.like)
    alike = []
    keys_between = view.edges(prefix, PARALLEL_EDGES_MAX + 1)
    if edge.like and len(keys_between) > PARALLEL_EDGES_MAX:
        raise TooLarge(f"a merge can compare at most {PARALLEL_EDGES_MAX} edges between two nodes")
    for key in keys_between:
        found = view.newest(keys.entity(view.group, key[-ID_BYTES:]))
        if found is None or not found[1]:
            continue
        timestamp, record = found
        if key_values(record_properties(record, edge.like), edge.like) == wanted:
            entity = record_entity(key[-ID_BYTES:], record)
            alike.append((record_created_at(record, timestamp), entity))
    if alike:
        cid = cid_text(min(alike)[1])
        raise AlreadyExists(f"edge {cid} already exists", existing=cid, is_ambiguous=len(alike) > 1)


def _properties(edge: CreateEdge | PutEdge) -> Mapping[str, Value]:
    if isinstance(edge, CreateEdge):
        return edge.properties
    properties: Mapping[str, Value] = decode_block(edge.block)["properties"] if edge.like else {}
    return properties


def has_key(properties: Mapping[str, Value], key: Mapping[str, Value]) -> bool:
    return key_values(properties, key) == key_values(key, key)


def key_values(properties: Mapping[str, Value], names: Iterable[str]) -> bytes:
    """Encode the named values for comparison. As in a unique key, 1 equals 1.0 but not true."""
    return b"".join(order_key(properties.get(name)) for name in names)
