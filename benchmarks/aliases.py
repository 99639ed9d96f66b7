"""Aliases for the commands ``python -m benchmarks.MODULE``, which earlier manuals published."""

from importlib.abc import InspectLoader, MetaPathFinder
from importlib.machinery import ModuleSpec
from typing import Final

__all__ = ["ALIASES", "AliasImporter"]

ALIASES: Final = {
    "benchmarks.access_cost": "access-cost",
    "benchmarks.backup": "backup",
    "benchmarks.batches": "batches",
    "benchmarks.bolt_import": "neo4j-import",
    "benchmarks.capacity": "maintenance-cost",
    "benchmarks.cypher": "cypher",
    "benchmarks.cypher.ldbc": "ldbc",
    "benchmarks.databases": "databases",
    "benchmarks.expiry": "expiry",
    "benchmarks.first_load": "file-import",
    "benchmarks.floor": "floor",
    "benchmarks.following": "standby",
    "benchmarks.graph": "json-queries",
    "benchmarks.growth": "graph-size",
    "benchmarks.hub": "hub-deletion",
    "benchmarks.jobs": "jobs",
    "benchmarks.large_graph": "beyond-memory",
    "benchmarks.large_transactions": "large-transactions",
    "benchmarks.libraries": "libraries",
    "benchmarks.lifecycle": "online-maintenance",
    "benchmarks.liveness": "failover",
    "benchmarks.losses": "disaster-recovery",
    "benchmarks.online_import": (
        "file-import --no-bulk --vertices 40000 --edges 200000 --partitions 64 --rounds 3"
    ),
    "benchmarks.plugins": "plugins",
    "benchmarks.processes": "overload",
    "benchmarks.query_log": "access-cost --all-routes",
    "benchmarks.read_privileges": "read-privileges",
    "benchmarks.scale": "message-cost",
    "benchmarks.scaling": "scale-out",
    "benchmarks.search": "search",
    "benchmarks.sharding": "sharding",
    "benchmarks.space": "disk-space",
    "benchmarks.statement_statistics": "statement-statistics",
    "benchmarks.steady": "interference",
    "benchmarks.steady.soak": "soak",
    "benchmarks.timeline": "timeline",
    "benchmarks.transactions": "transactions",
}
"""The arguments of ``python -m benchmarks`` for each former module. The user's options follow."""

_MAIN: Final = """
import sys
from benchmarks.__main__ import main
main({arguments!r} + sys.argv[1:])
"""


class AliasImporter(MetaPathFinder, InspectLoader):
    """Presents each alias as an empty package, whose ``__main__`` runs the benchmark."""

    def find_spec(self, fullname: str, path: object, target: object = None) -> ModuleSpec | None:
        if fullname.removesuffix(".__main__") not in ALIASES:
            return None
        return ModuleSpec(fullname, self, origin=__file__, is_package=fullname in ALIASES)

    def get_source(self, fullname: str) -> str:
        if fullname in ALIASES:
            return ""
        return _MAIN.format(arguments=ALIASES[fullname.removesuffix(".__main__")].split())
