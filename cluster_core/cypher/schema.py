"""Schema commands: execution of ``CREATE`` and ``DROP`` for indexes and constraints."""

from __future__ import annotations

from collections.abc import Mapping

from cluster_core.cypher.errors import SchemaError, SchemaFault
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex
from cluster_core.cypher.procedures import name_of
from cluster_core.cypher.statements import Access, PlanStep, Table
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.values import Datum

__all__ = ["SchemaProgram"]


class SchemaProgram:
    """A prepared schema command."""

    in_transactions = False

    def __init__(self, command: CreateIndex | DropIndex, mode: str) -> None:
        self._command = command
        self._mode = mode
        self._noun = "constraint" if command.unique else "index"
        self.access: Access = "read" if mode == "explain" else "schema"

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: bool = False,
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
        index = Index(
            command.label,
            tuple(command.properties),
            command.unique,
            command.name or "",
            for_relationships=command.for_relationships,
        )
        existing = await store.create_index(index)
        if existing is not None and not command.if_not_exists:
            raise _already_exists(index, existing)

    async def _drop(self, command: DropIndex, store: Store) -> None:
        name = command.name
        named = [index for index in await store.indexes() if name_of(index) == name]
        for index in named:
            if index.unique == command.unique and await store.drop_index(index):
                return
        if command.if_exists:
            return
        if command.unique:
            message = f"Unable to drop constraint `{name}`: No such constraint."
            raise SchemaError("ConstraintDropFailed", f"{message} SHOW CONSTRAINTS lists them.")
        if any(index.unique for index in named):
            message = f"Unable to drop index: Index belongs to constraint: `{name}`."
            raise SchemaError("IndexDropFailed", f"{message} Use DROP CONSTRAINT.")
        message = f"Unable to drop index called `{name}`. There is no such index."
        raise SchemaError("IndexDropFailed", f"{message} SHOW INDEXES lists them.")


def _already_exists(wanted: Index, existing: Index) -> SchemaError:
    """Programs match the first words of these messages, which are therefore Neo4j's."""
    name = name_of(existing)
    fault: SchemaFault = "ConstraintAlreadyExists" if existing.unique else "IndexAlreadyExists"
    called = f"{'a constraint' if existing.unique else 'an index'} called `{name}`"
    if _target(wanted) != _target(existing):
        return SchemaError(fault, f"There already exists {called}. Choose another name.")
    if wanted.for_relationships != existing.for_relationships:
        message = (
            f"There already exists {called} on the same property. It serves both the nodes with "
            f"the label `{existing.label}` and the relationships of that type."
        )
    elif name_of(wanted) == name:
        fault = "EquivalentSchemaRuleAlreadyExists"
        noun = "constraint" if existing.unique else "index"
        message = f"An equivalent {noun} already exists, `{name}`."
    elif existing.unique:
        message = f"Constraint already exists: `{name}` is on the same properties."
    else:
        message = f"There already exists {called} on the same property."
    return SchemaError(fault, f"{message} Add IF NOT EXISTS to accept it.")


def _target(index: Index) -> tuple[str, frozenset[str], bool]:
    return index.label, frozenset(index.properties), index.unique
