"""``db.schema``: the schema as a graph, and the properties of each kind of element."""

from collections.abc import Callable
from hashlib import sha256
from typing import Final

from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.common.types import id_of
from cluster_core.cypher.functions.apoc.virtual import VIRTUAL_VERSION
from cluster_core.cypher.procedures.census import census_of
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Records, built_in
from cluster_core.cypher.procedures.survey import Survey
from cluster_core.cypher.store import Of
from cluster_core.cypher.values import Datum, Kind, Node, Relationship
from cluster_core.graph.model.entities import Edge, Vertex

__all__ = ["GRAPH", "TABLE", "virtual_graph"]

GRAPH: Final = {"nodes": Kind.LIST, "relationships": Kind.LIST}

_Properties = dict[str, Datum]


async def virtual_graph(
    call: Invocation,
    survey: Survey,
    of_label: Callable[[str], _Properties],
    of_connection: Callable[[str, str, str], _Properties],
) -> Records:
    """Return a node for each label and a relationship for each connection. None is stored."""

    def digest(*names: str) -> bytes:
        return sha256("\0".join(("virtual", *names)).encode()).digest()

    nodes, relationships = {}, []
    for label in survey.labels:
        node = nodes[label] = Node(id_of(own := digest(label)))
        node.read(Vertex(own, VIRTUAL_VERSION, (label,), of_label(label), 0, 0))
        await call.spend(10)
    for source, type_, target in sorted(survey.connections):
        own = digest(source, type_, target)
        relationships.append(made := Relationship(id_of(own), type_, nodes[source], nodes[target]))
        properties = of_connection(source, type_, target)
        ends = digest(source), digest(target)
        made.read(Edge(own, VIRTUAL_VERSION, type_, *ends, properties, 0, 0))
        await call.spend(10)
    return [[list(nodes.values()), relationships]]


async def _visualization(call: Invocation) -> Records:
    declared: dict[tuple[str, bool], list[str]] = {}
    for it in await call.store.indexes():
        if not it.for_relationships and it.search is None:
            shown = it.name if it.is_constraint else ",".join(it.properties)
            declared.setdefault((it.label, it.is_constraint), []).append(shown)

    def of_label(label: str) -> dict[str, Datum]:
        indexes, constraints = (sorted(declared.get((label, it), ())) for it in (False, True))
        return {"name": label, "indexes": indexes, "constraints": constraints}

    return await virtual_graph(
        call,
        await Survey(call, {}).find_connections(),
        of_label,
        lambda _source, type_, _target: {"name": type_},
    )


async def _properties(call: Invocation, of: Of) -> Pages:
    """Read all elements, and group them by their set of labels or their type."""
    async with census_of(call) as census:
        tally = await census.tally(of, None)
    for (names,), known in sorted(tally.types.items()):
        head: list[Datum] = ["".join(f":`{name}`" for name in names)]
        head += [list(names)] if of == "nodes" else []
        yield [
            [*head, key, sorted(types), types.total() == tally.totals[names,]]
            for key, types in sorted(known.items())
        ] or [[*head, None, None, False]]


_PROPERTY: Final = {
    "propertyName": Kind.STRING,
    "propertyTypes": Kind.LIST,
    "mandatory": Kind.BOOLEAN,
}

TABLE: Final = (
    built_in(
        "db.schema.visualization",
        {},
        GRAPH,
        _visualization,
        "Returns the labels and their connections as a virtual graph.",
        also_needs=SCHEMA_LISTINGS,
    ),
    built_in(
        "db.schema.nodeTypeProperties",
        {},
        {"nodeType": Kind.STRING, "nodeLabels": Kind.LIST, **_PROPERTY},
        lambda call: _properties(call, "nodes"),
        "Lists the properties of each set of labels. It reads all nodes.",
    ),
    built_in(
        "db.schema.relTypeProperties",
        {},
        {"relType": Kind.STRING, **_PROPERTY},
        lambda call: _properties(call, "edges"),
        "Lists the properties of each relationship type. It reads all relationships.",
    ),
)
