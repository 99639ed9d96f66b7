"""The table of procedures that ``CALL`` can name."""

from dataclasses import replace
from typing import Final

from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS, Aggregate, Signature
from cluster_core.cypher.functions.apoc import aggregates as apoc_aggregates
from cluster_core.cypher.procedures import (
    administration,
    database,
    expiry,
    indexes,
    schema,
    search,
    settings,
    statistics,
)
from cluster_core.cypher.procedures.algo import procedures as algo
from cluster_core.cypher.procedures.apoc import (
    atomic,
    create,
    cypher_literals,
    dijkstra,
    dynamic,
    export,
    load,
    merge,
    meta,
    nodes,
    paths,
    periodic,
    refactor,
    rewire,
    trees,
    ttl,
    type_properties,
)
from cluster_core.cypher.procedures.apoc import schema as apoc_schema
from cluster_core.cypher.procedures.apoc import util as apoc_util
from cluster_core.cypher.procedures.apoc.help import help_procedure
from cluster_core.cypher.procedures.cdc import procedures as cdc
from cluster_core.cypher.procedures.gds import library as gds
from cluster_core.cypher.procedures.restricted import with_least_privilege
from cluster_core.cypher.procedures.signatures import ProceduralAggregate, Procedure

__all__ = [
    "ALL_AGGREGATES",
    "GRAPH_FUNCTIONS",
    "PROCEDURES",
    "all_functions",
    "is_user_defined",
    "register",
    "unregister",
    "user_defined_functions",
]

_CONFINED: Final = (search, create, dijkstra, meta, nodes, paths, trees, type_properties)
"""The modules all of whose procedures are confined."""

PROCEDURES: Final[dict[str, Procedure]] = {
    procedure.name: with_least_privilege(
        replace(procedure, is_confined=True) if subject in _CONFINED else procedure
    )
    for subject in (
        *(administration, database, indexes, schema, search, settings, statistics),
        *(apoc_schema, apoc_util, create, merge, meta, paths, periodic, refactor),
        *(atomic, dijkstra, dynamic, export, load, nodes, rewire, trees, type_properties),
        *(algo, cdc, expiry, gds, ttl),
    )
    for procedure in subject.TABLE
}
GRAPH_FUNCTIONS: Final[dict[str, Procedure]] = {
    function.name.lower(): with_least_privilege(function)
    for subject in (apoc_schema, cypher_literals, dynamic, nodes, gds, ttl)
    for function in subject.FUNCTIONS
}
"""Functions that read the graph or the schema. They have to wait, so they run as procedures."""
ALL_AGGREGATES: Final[dict[str, Aggregate | ProceduralAggregate]] = {
    **AGGREGATES,
    **{aggregate.name.lower(): aggregate for aggregate in apoc_aggregates.TABLE},
    gds.PROJECT.name: gds.PROJECT,
}


def all_functions() -> list[Signature]:
    waiting = {name: procedure.as_function for name, procedure in GRAPH_FUNCTIONS.items()}
    return [*(FUNCTIONS | ALL_AGGREGATES | waiting).values()]


PROCEDURES["apoc.help"] = help_procedure(PROCEDURES, all_functions)


def is_user_defined(function: str) -> bool:
    """Test a lower-case name. As in Neo4j, APOC and GDS count: programs detect them that way."""
    procedure = GRAPH_FUNCTIONS.get(function)
    is_plugin = procedure is not None and procedure.is_plugin_function
    return is_plugin or function.startswith(("apoc.", "gds."))


def user_defined_functions() -> list[str]:
    return [*filter(is_user_defined, (*FUNCTIONS, *ALL_AGGREGATES, *GRAPH_FUNCTIONS))]


def register(procedure: Procedure) -> None:
    """Register a procedure for all servers in this process, replacing one of the same name."""
    PROCEDURES[procedure.name] = procedure


def unregister(name: str) -> None:
    del PROCEDURES[name]
