"""Graph functions: the ids, labels and properties of nodes, relationships, paths and maps."""

from typing import Final

from cluster_core.common.types import ID_BYTES, Name
from cluster_core.cypher.functions.signatures import Function, FunctionContext
from cluster_core.cypher.semantics.ids import integer_id
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship
from cluster_core.graph.model.cid import cid_text

__all__ = ["TABLE", "id_of", "properties_of"]


def properties_of(value: Element | dict[str, Datum]) -> dict[str, Datum]:
    """As in Neo4j, a deleted node has no properties, while a deleted relationship is an error."""
    if isinstance(value, dict):
        return value
    return value.remaining_properties() if type(value) is Node else value.current_properties()


def _cid(context: FunctionContext, element: Element) -> str:
    return cid_text(context.digest_of(element))


def id_of(context: FunctionContext, element: Element) -> str | int:
    if not context.integer_ids:
        return _cid(context, element)
    home = element.source if isinstance(element, Relationship) else element
    return integer_id(_name(context, element), _name(context, home))


def _name(context: FunctionContext, element: Element) -> Name:
    """A stored element needs no read; a new one has only a temporary id until it gets its CID."""
    return element.id if len(element.id) == ID_BYTES else context.digest_of(element)


_KEYED: Final = Kind.ELEMENT | Kind.MAP

TABLE: Final = (
    Function(
        "elementId", (Kind.ELEMENT,), Kind.STRING, body=_cid, needs_context=True, reads_records=True
    ),
    Function(
        "id",
        (Kind.ELEMENT,),
        Kind.STRING | Kind.INTEGER,
        body=id_of,
        needs_context=True,
        reads_records=True,
    ),
    Function(
        "labels",
        (Kind.NODE,),
        Kind.LIST,
        body=lambda node: list(node.current_labels()),
        reads_records=True,
    ),
    Function(  # a statement sees only the elements of its own database
        "db.nameFromElementId",
        (Kind.STRING,),
        Kind.STRING,
        argument_names=("elementId",),
        body=lambda context, _: context.database,
        needs_context=True,
    ),
    Function(
        "properties",
        (_KEYED,),
        Kind.MAP,
        body=properties_of,
        reads_records=True,
        is_constant_time=True,
    ),
    Function(
        "keys", (_KEYED,), Kind.LIST, body=lambda it: [*properties_of(it)], reads_records=True
    ),
    Function("type", (Kind.RELATIONSHIP,), Kind.STRING, body=lambda it: it.type),
    Function("startNode", (Kind.RELATIONSHIP,), Kind.NODE, body=lambda it: it.source),
    Function("endNode", (Kind.RELATIONSHIP,), Kind.NODE, body=lambda it: it.target),
    Function("nodes", (Kind.PATH,), Kind.LIST, body=lambda path: path.nodes),
    Function("relationships", (Kind.PATH,), Kind.LIST, body=lambda path: path.relationships),
    Function(
        "length",
        (Kind.PATH,),
        Kind.INTEGER,
        body=lambda path: len(path.relationships),
        is_constant_time=True,
    ),
)
