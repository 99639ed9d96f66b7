"""Virtual elements: nodes and relationships that a statement returns, but that are not stored.

A virtual element has a record with a CID of its own, so it reads like a stored one, and no pattern
finds it. Its version marks it, and the write buffer refuses to change or connect it.
"""

from functools import partial
from types import NoneType
from typing import Final

from cluster_core.common.types import id_of
from cluster_core.cypher.functions.apoc.declaration import apoc, entries_of, items_of
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.semantics.property_values import stored
from cluster_core.cypher.values import Datum, Element, Node, Relationship
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.graph.model.values import Value

__all__ = ["TABLE", "VIRTUAL_VERSION", "is_virtual", "virtual_node", "virtual_relationship"]

VIRTUAL_VERSION: Final = bytes(32)
"""No content has this hash."""


def is_virtual(element: Element) -> bool:
    return element.record is not None and element.record.version == VIRTUAL_VERSION


def _storable(properties: Datum) -> dict[str, Value]:
    return {key: stored(it) for key, it in entries_of(properties).items() if it is not None}


def virtual_node(context: FunctionContext, labels: Datum, properties: Datum = None) -> Node:
    names = tuple(dict.fromkeys(filter(None, items_of(labels, str, NoneType))))
    digest = context.random.randbytes(len(VIRTUAL_VERSION))
    node = Node(id_of(digest))
    node.read(Vertex(digest, VIRTUAL_VERSION, names, _storable(properties), 0, 0))
    return node


def virtual_relationship(
    context: FunctionContext, source: Node, type_: str, properties: Datum, target: Node
) -> Relationship:
    """Raises NotLoaded for an end."""
    ends = context.digest_of(source), context.digest_of(target)
    digest = context.random.randbytes(len(VIRTUAL_VERSION))
    relationship = Relationship(id_of(digest), type_, source, target)
    relationship.read(Edge(digest, VIRTUAL_VERSION, type_, *ends, _storable(properties), 0, 0))
    return relationship


def _from_node(context: FunctionContext, node: Node, keys: Datum, _config: Datum = None) -> Node:
    properties = node.current_properties()
    kept = {key: properties.get(key) for key in items_of(keys, str)}
    return virtual_node(context, list(node.current_labels()), kept)


_making: Final = partial(apoc, needs_context=True, random=True)

TABLE: Final = (
    _making(
        "create.vNode(labels LIST|NULL, props MAP|NULL?) NODE",
        virtual_node,
        "Returns a node that is not stored.",
    ),
    _making(
        "create.vRelationship(from NODE, relType STRING, props MAP|NULL, to NODE) RELATIONSHIP",
        virtual_relationship,
        "Returns a relationship that is not stored.",
    ),
    _making(
        "create.virtual.fromNode(node NODE, propertyNames LIST, config MAP|NULL?) NODE",
        _from_node,
        "Returns a copy of a node, with some of its properties, that is not stored.",
    ),
)
