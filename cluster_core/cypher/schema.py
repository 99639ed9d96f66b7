"""``CREATE`` and ``DROP`` of an index or a constraint."""

from __future__ import annotations

from collections.abc import Mapping

from cluster_core.cypher.commons import Commons
from cluster_core.cypher.errors import CypherError
from cluster_core.cypher.functions import World
from cluster_core.cypher.procedures import name_of
from cluster_core.cypher.statements import Access, PlanStep, Table
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.syntax.clauses import CreateIndex, DropIndex
from cluster_core.cypher.values import Datum

__all__ = ["SchemaProgram"]


class SchemaProgram:
    in_transactions = False

    def __init__(self, command: CreateIndex | DropIndex, mode: str) -> None:
        self._command = command
        self._mode = mode
        self._noun = "constraint" if command.unique else "index"
        self.access: Access = "read" if mode == "explain" else "schema"

    async def run(
        self, store: Store, parameters: Mapping[str, Datum], world: World, commons: Commons
    ) -> Table:
        command = self._command
        if self._mode != "explain":
            if isinstance(command, CreateIndex):
                await self._create(command, store)
            else:
                await self._drop(command, store)
        name = ("Create" if isinstance(command, CreateIndex) else "Drop") + self._noun.title()
        plan = None if self._mode == "run" else PlanStep(name=name, details=command.name or "")
        explained: Access | None = "schema" if self._mode == "explain" else None
        return Table(columns=[], rows=[], plan=plan, explained_access=explained)

    async def _create(self, command: CreateIndex, store: Store) -> None:
        index = Index(command.label, tuple(command.properties), command.unique, command.name or "")
        if not await store.create_index(index) and not command.if_not_exists:
            sentence = f"this {self._noun} is there already, or one of that name"
            raise CypherError("SemanticError", "AlreadyExists", f"{sentence}: add IF NOT EXISTS")

    async def _drop(self, command: DropIndex, store: Store) -> None:
        for index in await store.indexes():
            named = name_of(index) == command.name and index.unique == command.unique
            if named and await store.drop_index(index):
                return
        if not command.if_exists:
            sentence = f"no {self._noun} is called `{command.name}`: SHOW INDEXES tells the names"
            raise CypherError("SemanticError", "NotFound", sentence)
