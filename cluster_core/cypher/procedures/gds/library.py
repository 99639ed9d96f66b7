"""The procedures that describe the library, and the functions that have to wait."""

from typing import Final

from cluster_core.cypher.errors import ProcedureCallFailed, argument_error
from cluster_core.cypher.functions.gds import TABLE as PLAIN_FUNCTIONS
from cluster_core.cypher.functions.gds import VERSION
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.gds import catalog, element_procedures, graph_procedures, modes
from cluster_core.cypher.procedures.gds.aggregation import CypherProjection
from cluster_core.cypher.procedures.gds.graph import (
    indexes_in,
    is_missing,
    node_ids,
    require_known,
    values_of,
)
from cluster_core.cypher.procedures.gds.query_projection import PROJECT_CYPHER
from cluster_core.cypher.procedures.gds.stored import nodes_by_id, prefetch_nodes
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    ProceduralAggregate,
    Procedure,
    Records,
    built_in,
    function_signature,
)
from cluster_core.cypher.values import Datum, Kind, kind_of

__all__ = ["FUNCTIONS", "PROJECT", "TABLE"]

_S, _L, _M = Kind.STRING, Kind.LIST, Kind.MAP
_NODE_OR_ID: Final = Kind.NODE | Kind.NUMBER | _S

# Functions.


async def _as_nodes(call: Invocation, given: Datum) -> Records:
    """Ids without a node are left out."""
    nodes = await nodes_by_id(call, await node_ids(call, given))
    return [[None if given is None else [node for node in nodes if node is not None]]]


async def _as_node(call: Invocation, given: Datum) -> Records:
    return [await nodes_by_id(call, await node_ids(call, given)) or [None]]


async def _node_property(
    call: Invocation, name: Datum, node: Datum, key: Datum, label: Datum
) -> Records:
    last = catalog.last_opened(call.store)
    graph = last[1] if last and last[0] == name else (await catalog.open_graph(call, name)).graph
    labels = [] if label in (None, "*") else [label]
    require_known([present(key, "propertyKey")], graph.properties, "node property")
    require_known(labels, graph.labels, "label")
    if (place := indexes_in(graph.ids, await node_ids(call, present(node, "nodeId"))))[0] < 0:
        raise argument_error(f"the node is not in the graph `{name}`")
    column = graph.properties[key][place]
    await call.spend(30 + column.size // 8)
    is_member = all(graph.labels[own].members[place] for own in labels)
    return [values_of(column) if is_member and not is_missing(column)[0] else [None]]


async def _exists(call: Invocation, name: Datum) -> Records:
    return [[await catalog.exists(call, name)]]


FUNCTIONS: Final = (
    built_in(
        "gds.util.asNode",
        {"nodeId": _NODE_OR_ID},
        {"value": Kind.NODE},
        _as_node,
        "Returns the node with a nodeId, or null.",
        prefetch=prefetch_nodes,
    ),
    built_in(
        "gds.util.asNodes",
        {"nodeIds": _L},
        {"value": _L},
        _as_nodes,
        "Returns the nodes with some nodeIds.",
        prefetch=prefetch_nodes,
    ),
    built_in(
        "gds.util.nodeProperty",
        {"graphName": _S, "nodeId": _NODE_OR_ID, "propertyKey": _S, "nodeLabel": _S},
        {"value": Kind.NUMBER | _L},
        _node_property,
        "Returns a node's property in a named graph.",
        "*",
    ),
    built_in(
        "gds.graph.exists",
        {"graphName": _S},
        {"value": Kind.BOOLEAN},
        _exists,
        "Tests whether the caller has a graph of this name.",
    ),
)
PROJECT: Final = ProceduralAggregate(
    "gds.graph.project",
    (_S, Kind.NODE | Kind.NUMBER, Kind.NODE | Kind.NUMBER, _M, _M),
    _M,
    optional=3,
    description="Builds a named graph from rows of nodes and relationships.",
    argument_names=("graphName", "sourceNode", "targetNode", "dataConfig", "configuration"),
    default_texts=("null",) * 3,
    start=CypherProjection,
)

# Procedures.


async def _list(call: Invocation, text: Datum) -> Records:
    rows = [[each.name, each.description, each.signature, "procedure"] for each in TABLE]
    functions = (*PLAIN_FUNCTIONS, *(each.as_function for each in FUNCTIONS), PROJECT)
    rows += [
        [each.name, each.description, function_signature(each), "function"] for each in functions
    ]
    return sorted(row for row in rows if (text or "") in row[0])


async def _progress(call: Invocation, job: Datum, _with_completed: Datum) -> Records:
    """No job reports its progress. The Python client knows the message, and keeps quiet."""
    if job:
        raise ProcedureCallFailed(f"No task with job id `{job}` was found: use SHOW TRANSACTIONS")
    return []


def _constant(name: str, description: str, *rows: dict[str, Datum]) -> Procedure:
    async def records(call: Invocation) -> Records:
        return [[*row.values()] for row in rows]

    gives = {column: kind_of(value) for column, value in rows[0].items()}
    return built_in(name, {}, gives, records, description)


TABLE: Final[tuple[Procedure, ...]] = (
    *graph_procedures.TABLE,
    PROJECT_CYPHER,
    *element_procedures.TABLE,
    *modes.TABLE,
    built_in(
        "gds.list",
        {"name": _S},
        dict.fromkeys(("name", "description", "signature", "type"), _S),
        _list,
        "Lists the gds.* procedures and functions whose names contain a text.",
        "",
    ),
    built_in(
        "gds.listProgress",
        {"jobId": _S, "showCompleted": Kind.BOOLEAN},
        dict.fromkeys(
            (
                "username",
                "jobId",
                "taskName",
                "progress",
                "progressBar",
                "status",
                "timeStarted",
                "elapsedTime",
            ),
            _S,
        ),
        _progress,
        "Lists no jobs: SHOW TRANSACTIONS shows the running algorithms.",
        *("", False),
    ),
    _constant(
        "gds.version", "The release of GDS whose interface this follows.", {"gdsVersion": VERSION}
    ),
    _constant(
        "gds.license.state",
        "Reports that there is no GDS license.",
        {"isLicensed": False, "details": "Kotoba's gds.* procedures need no license."},
    ),
    _constant(
        "gds.debug.sysInfo",
        "The version and edition, for clients that ask.",
        {"key": "gdsVersion", "value": VERSION},
        {"key": "gdsEdition", "value": "Unlicensed"},
    ),
    _constant(
        "gds.debug.arrow",
        "Reports that there is no Arrow Flight server.",
        {"running": False, "enabled": False, "listenAddress": "", "versions": []},
    ),
)
