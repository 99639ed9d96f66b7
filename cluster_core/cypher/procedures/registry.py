"""The table of procedures that ``CALL`` can name."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.procedures import administration, database, indexes, schema, search
from cluster_core.cypher.procedures.algo import procedures as algo
from cluster_core.cypher.procedures.apoc import create, merge, meta, paths, periodic, refactor
from cluster_core.cypher.procedures.apoc import schema as apoc_schema
from cluster_core.cypher.procedures.apoc import util as apoc_util
from cluster_core.cypher.procedures.signatures import Procedure

__all__ = ["PROCEDURES", "register", "unregister"]

PROCEDURES: Final[dict[str, Procedure]] = {
    procedure.name: procedure
    for subject in (
        *(administration, database, indexes, schema, search),
        *(apoc_schema, apoc_util, create, merge, meta, paths, periodic, refactor),
        algo,
    )
    for procedure in subject.TABLE
}


def register(procedure: Procedure) -> None:
    """Register a procedure for all servers in this process, replacing one of the same name."""
    PROCEDURES[procedure.name] = procedure


def unregister(name: str) -> None:
    del PROCEDURES[name]
