"""``SHOW PROCEDURES`` and ``SHOW FUNCTIONS``."""

from __future__ import annotations

from typing import Final

from cluster_core.cypher.functions import AGGREGATES, FUNCTIONS
from cluster_core.cypher.procedures.registry import PROCEDURES
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Kind

__all__ = ["SHOWN"]


async def _procedures(store: Store) -> Records:
    return [
        [name, it.description, "WRITE" if it.writes else "READ", it.signature]
        for name, it in sorted(PROCEDURES.items())
    ]


async def _functions(store: Store) -> Records:
    return [[it.name, name in AGGREGATES] for name, it in sorted((FUNCTIONS | AGGREGATES).items())]


_PROCEDURE: Final = dict.fromkeys(("name", "description", "mode", "signature"), Kind.STRING)
_FUNCTION: Final = {"name": Kind.STRING, "aggregating": Kind.BOOLEAN}

SHOWN: Final = {
    "procedures": Procedure("SHOW PROCEDURES", {}, _PROCEDURE, _procedures),
    "functions": Procedure("SHOW FUNCTIONS", {}, _FUNCTION, _functions),
}
