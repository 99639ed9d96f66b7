"""``apoc.util.sleep``: pauses a statement, as programs do to test their timeouts."""

from __future__ import annotations

import asyncio
from typing import Final

from cluster_core.cypher.procedures.arguments import present
from cluster_core.cypher.procedures.signatures import Procedure, Records
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Kind

__all__ = ["TABLE"]


async def _sleep(store: Store, duration: int | None) -> Records:
    await asyncio.sleep(max(present(duration, "duration"), 0) / 1000)
    return []


TABLE: Final = (
    Procedure(
        "apoc.util.sleep",
        {"duration": Kind.INTEGER},
        {},
        _sleep,
        "Waits for so many milliseconds, up to the statement's timeout.",
    ),
)
