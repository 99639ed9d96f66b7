"""``apoc.util``: procedures that pause a statement, or fail it."""

import asyncio
from typing import Final

from cluster_core.cypher.functions.apoc.validation import validate
from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum, Kind

__all__ = ["TABLE"]


async def _sleep(store: Store, duration: int | None) -> Records:
    await asyncio.sleep(max(present(duration, "duration"), 0) / 1000)
    return []


async def _validate(store: Store, predicate: Datum, message: Datum, params: Datum) -> Records:
    validate("procedure `apoc.util.validate`", present(predicate, "predicate"), message, params)
    return []


TABLE: Final = (
    Procedure(
        "apoc.util.validate",
        {"predicate": Kind.BOOLEAN, "message": Kind.STRING, "params": Kind.LIST},
        {},
        _validate,
        "Fails the statement with the message if the predicate is true.",
        is_guard=True,
        is_confined=True,
    ),
    Procedure(
        "apoc.util.sleep",
        {"duration": Kind.INTEGER},
        {},
        _sleep,
        "Waits for so many milliseconds, up to the statement's timeout.",
    ),
)
