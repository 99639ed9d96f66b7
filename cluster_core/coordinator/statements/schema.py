"""Schema commands: named indexes and constraints. Creating a constraint waits until it holds."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from cluster_core.catalog.indexes import IndexTable
from cluster_core.common.deadlines import left_ms
from cluster_core.common.status import IndexStatus
from cluster_core.cypher.errors import SchemaError
from cluster_core.cypher.procedures import name_of
from cluster_core.cypher.store import Index
from cluster_core.errors import NotFound, OutcomeUnknown
from cluster_core.graph.cid import cid_text
from cluster_core.graph.indexes import IndexDefinition, IndexState
from cluster_core.graph.values import invalid

__all__ = ["Schema"]

NAME_MAX: Final = 256
"""The longest name, in characters. It enters the log of every partition."""
POLL_INTERVAL_S: Final = 0.05
LAST_POLL_MS: Final = 250
"""A wait for a constraint ends this long before its deadline, to report the build's progress."""


class Schema:
    """Adapts the cluster's index table to Cypher's view of indexes."""

    def __init__(self, table: IndexTable) -> None:
        self._table = table

    def ready(self) -> list[Index]:
        """Return the ready indexes known to this server."""
        return [_as_index(one) for one in self._table.known() if one.state is IndexState.READY]

    async def declared(self, deadline: float) -> list[Index]:
        found = await self._table.declared(deadline)
        alive = [(one, status) for one, status in found if one.state < IndexState.DROPPING]
        return [_as_index(one)._replace(state=status.state) for one, status in alive]

    async def create(self, index: Index, deadline: float) -> Index | None:
        """Implements ``Store.create_index``."""
        if len(index.name) > NAME_MAX:
            raise invalid([{"where": "name", "why": f"has more than {NAME_MAX} characters"}])
        status, existing = await self._table.declare(
            index.label,
            index.properties,
            deadline,
            unique=index.unique,
            name=index.name,
            for_relationships=index.for_relationships,
        )
        if status.unique and (twins := (await self._built(status, deadline)).twins):
            if existing is None:
                await self.drop(index, deadline)
            first, second = map(cid_text, twins[0])
            cause = f"nodes {first} and {second} have the same {' and '.join(status.properties)}"
            raise SchemaError("ConstraintCreationFailed", f"Unable to create Constraint: {cause}")
        return None if existing is None else _as_index(existing)

    async def _built(self, status: IndexStatus, deadline: float) -> IndexStatus:
        while status.state == "building":
            if left_ms(deadline) < LAST_POLL_MS:
                done = f"{status.partitions_done} of {status.partition_count} partitions are done"
                raise OutcomeUnknown(f"the constraint is declared, and still being built: {done}")
            await asyncio.sleep(POLL_INTERVAL_S)
            same = [
                one
                for one in await self._table.statuses(deadline)
                if (one.label, one.properties) == (status.label, status.properties)
            ]
            if not same:
                break  # it was dropped in the meantime
            status = same[-1]
        return status

    async def drop(self, index: Index, deadline: float) -> bool:
        with suppress(NotFound):
            await self._table.drop(index.label, index.properties, deadline, unique=index.unique)
            return True
        return False


def _as_index(definition: IndexDefinition) -> Index:
    names, unique = definition.unique or (definition.property,), bool(definition.unique)
    index = Index(
        definition.label,
        names,
        unique,
        definition.name,
        for_relationships=definition.for_relationships,
    )
    return index._replace(name=name_of(index))
