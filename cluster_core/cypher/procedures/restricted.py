"""The procedures and graph functions that restricted users may call. All others need ``read``.

List one here only if all that it returns comes from the schema, its arguments, ``Store``'s reads or
the methods of a ``GraphView``, which apply the policy. Estimates, the change log, named graphs and
the structures of a generation do not. Plugins need no entry, since they read by dynamic Cypher.

One that writes must not replace an element by a copy, as ``apoc.refactor.*`` does: the copy would
lack the hidden properties.
"""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.procedures.signatures import Procedure

__all__ = ["OPEN_TO_RESTRICTED", "with_least_privilege"]

_BY_NAMESPACE: Final = {
    "db": "labels relationshipTypes propertyKeys awaitIndex awaitIndexes",
    "db.create": "setNodeVectorProperty setRelationshipVectorProperty setVectorProperty",
    "db.schema": "visualization nodeTypeProperties relTypeProperties",
    "db.index.vector": "queryNodes queryRelationships",
    "db.index.fulltext": "queryNodes queryRelationships listAvailableAnalyzers "
    "awaitEventuallyConsistentIndexRefresh",
    "apoc": "when case",
    "apoc.algo": "allSimplePaths cover",
    "apoc.atomic": "add subtract concat insert remove update",
    "apoc.convert": "toTree",
    "apoc.create": "vNode vNodes vRelationship node nodes relationship addLabels removeLabels "
    "setLabels setProperty setProperties setRelProperty setRelProperties removeProperties "
    "removeRelProperties uuids",
    "apoc.cypher": "run runManyReadOnly runFirstColumnSingle runFirstColumnMany doIt runWrite "
    "runMany runTimeboxed",
    "apoc.do": "when case",
    "apoc.load": "json jsonArray",
    "apoc.lock": "all nodes rels read.nodes read.rels",
    "apoc.merge": "node nodeWithStats relationship relationshipWithStats node.eager "
    "nodeWithStats.eager relationship.eager relationshipWithStats.eager",
    "apoc.meta": "data schema graph graphSample subGraph stats nodeTypeProperties "
    "relTypeProperties",
    "apoc.neighbors": "tohop athop",
    "apoc.node": "degree degree.in degree.out relationship.exists relationship.types "
    "relationships.exist",
    "apoc.nodes": "connected get rels link",
    "apoc.path": "expand expandConfig spanningTree subgraphNodes subgraphAll",
    "apoc.paths": "toJsonTree",
    "apoc.periodic": "commit iterate",
    "apoc.schema.node": "indexExists constraintExists",
    "apoc.schema.relationship": "indexExists constraintExists",
    "apoc.util": "validate sleep",
    "kotoba": "bytes link",
}
OPEN_TO_RESTRICTED: Final = frozenset(
    f"{namespace}.{name}" for namespace, names in _BY_NAMESPACE.items() for name in names.split()
)


def with_least_privilege(procedure: Procedure) -> Procedure:
    if procedure.name not in OPEN_TO_RESTRICTED:
        return procedure
    assert procedure.privilege == "read"
    return replace(procedure, privilege="match")
