"""The APOC functions of nodes, relationships and paths that read no adjacency list."""

from dataclasses import replace
from types import NoneType
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions import elements
from cluster_core.cypher.functions.apoc.conversions import to_list
from cluster_core.cypher.functions.apoc.declaration import apoc, items_of
from cluster_core.cypher.semantics.sizes import bounded
from cluster_core.cypher.values import Datum, Kind, Node, Path, Relationship

__all__ = ["TABLE"]

_BUILT_IN: Final = {function.name: function for function in elements.TABLE}


def _has_label(element: Datum, name: str) -> bool:
    if isinstance(element, Node):
        return name in element.current_labels()
    return isinstance(element, Relationship) and element.type == name


def _create(start: Node, given: Datum = ()) -> Path:
    nodes, relationships = [start], list(filter(None, items_of(given, Relationship, NoneType)))
    for hop in relationships:
        if nodes[-1] not in (hop.source, hop.target):
            raise argument_error("each relationship must continue from the end of the path")
        nodes.append(hop.target if hop.source == nodes[-1] else hop.source)
    return bounded(Path(nodes, relationships))


def _slice(path: Path, offset: int = 0, length: int = -1) -> Path:
    begin = min(max(offset, 0), len(path.relationships))
    end = len(path.relationships) if length == -1 else begin + max(length, 0)
    return Path(path.nodes[begin : end + 1], path.relationships[begin:end])


def _combine(first: Path | None, second: Path | None) -> Path | None:
    if first is None or second is None:
        return first or second
    if first.nodes[-1] != second.nodes[0]:
        raise argument_error("the second path must start where the first ends")
    return bounded(Path(first.nodes + second.nodes[1:], first.relationships + second.relationships))


TABLE: Final = (
    *(
        replace(
            _BUILT_IN[name],
            name=f"apoc.{noun}.{name}",
            takes=(kind,),
            argument_names=(noun,),
            description=f"Returns the same as {name}().",
        )
        for noun, kind, names in (
            ("node", Kind.NODE, ("id", "labels")),
            ("rel", Kind.RELATIONSHIP, ("id", "type", "startNode", "endNode")),
        )
        for name in names
    ),
    apoc("label.exists(node ANY|NULL, label STRING) BOOLEAN", _has_label, "Tests a label or type."),
    apoc("path.create(startNode NODE, rels LIST|NULL?) PATH", _create, "Builds a path."),
    apoc("path.slice(path PATH, offset INTEGER?, length INTEGER?) PATH", _slice, "Cuts a path."),
    apoc("path.combine(path1 PATH|NULL, path2 PATH|NULL) PATH", _combine, "Joins two paths."),
    apoc("path.elements(path PATH) LIST", to_list, "Lists the nodes and relationships in turn."),
)
