"""Schema commands: execution of ``CREATE`` and ``DROP`` for indexes and constraints."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from cluster_core.cypher.errors import SchemaError, SchemaFault, argument_error
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.index_options import check_options
from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex, Item, Projection, Query
from cluster_core.cypher.parser.expressions import Constant, MapOf, Parameter
from cluster_core.cypher.statements import Access, PlanStep, Program, Table
from cluster_core.cypher.store import Index, Store
from cluster_core.cypher.values import Datum

__all__ = ["SchemaProgram"]


class SchemaProgram:
    """A prepared schema command. ``prepare`` compiles the query for its name and options."""

    reads_files = False
    in_transactions = is_autonomous = False

    def __init__(
        self, command: CreateIndex | DropIndex, mode: str, prepare: Callable[[Query], Program]
    ) -> None:
        self._command = command
        self._mode = mode
        arguments = _arguments(command)
        self._arguments = None if arguments is None else prepare(arguments)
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
        name = f"${command.name.name}" if isinstance(command.name, Parameter) else command.name
        if self._mode != "explain":
            options: Datum = {}
            if self._arguments is not None:
                table = await self._arguments.run(store, parameters, function_context, governor)
                given, options = table.rows[0]
                name = None if command.name is None else _checked_name(given)
            if isinstance(command, CreateIndex):
                check_options(command.kind, options)
                await _create(command, name or "", store)
            else:
                await _drop(command, name or "", store)
        step = "Create" if isinstance(command, CreateIndex) else "Drop"
        step += "Constraint" if command.is_constraint else "Index"
        plan = None if self._mode == "run" else PlanStep(name=step, details=name or "")
        explained: Access | None = "schema" if self._mode == "explain" else None
        return Table(columns=[], rows=[], plan=plan, explained_access=explained)


def _arguments(command: CreateIndex | DropIndex) -> Query | None:
    """Return ``RETURN name, options``, unless there is nothing to evaluate."""
    options = command.options if isinstance(command, CreateIndex) else None
    if options is None and not isinstance(command.name, Parameter):
        return None
    name = command.name if isinstance(command.name, Parameter) else Constant(command.name)
    items = [Item(name, "name", True), Item(options or MapOf([], []), "options", True)]
    return Query([[Projection(True, False, False, items, [], None, None, None)]])


def _checked_name(name: Datum) -> str:
    if not isinstance(name, str) or not name or "\0" in name:
        raise argument_error("the name of an index or a constraint must be a non-empty string")
    return name


async def _create(command: CreateIndex, name: str, store: Store) -> None:
    wanted = Index(
        command.label,
        tuple(command.properties),
        command.kind in ("unique", "key"),
        name,
        for_relationships=command.for_relationships,
        kind=command.kind,
        property_type=command.property_type,
    )
    existing = await store.create_index(wanted)
    if existing is None:
        return
    is_acceptable = _is_acceptable(wanted, existing)
    if not (is_acceptable and command.if_not_exists):
        fault, message = _conflict(wanted, existing)
        raise SchemaError(fault, message + " Add IF NOT EXISTS to accept it." * is_acceptable)


async def _drop(command: DropIndex, name: str, store: Store) -> None:
    named = [index for index in await store.indexes() if index.name == name]
    for index in named:
        if index.is_constraint == command.is_constraint and await store.drop_index(index):
            return
    if command.if_exists:
        return
    if command.is_constraint:
        message = f"Unable to drop constraint `{name}`: No such constraint."
        raise SchemaError("ConstraintDropFailed", f"{message} SHOW CONSTRAINTS lists them.")
    if any(index.unique for index in named):
        message = f"Unable to drop index: Index belongs to constraint: `{name}`."
        raise SchemaError("IndexDropFailed", f"{message} Use DROP CONSTRAINT.")
    message = f"Unable to drop index called `{name}`. There is no such index."
    raise SchemaError("IndexDropFailed", f"{message} SHOW INDEXES lists them.")


def _is_acceptable(wanted: Index, existing: Index) -> bool:
    """Return True if ``IF NOT EXISTS`` takes ``existing`` in place of ``wanted``."""
    if not wanted.is_constraint:
        return existing.unique or not existing.is_constraint
    is_alike = wanted.name == existing.name or _rule(wanted) == _rule(existing)
    return existing.is_constraint and is_alike


def _conflict(wanted: Index, existing: Index) -> tuple[SchemaFault, str]:
    """Programs match the first words of these messages, which are therefore Neo4j's."""
    name, noun = existing.name, "constraint" if existing.is_constraint else "index"
    fault: SchemaFault = "ConstraintAlreadyExists" if noun == "constraint" else "IndexAlreadyExists"
    called = f"There already exists {'an' if noun == 'index' else 'a'} {noun} called `{name}`"
    if _rule(wanted) == _rule(existing) and (wanted.name or wanted.default_name) == name:
        return (
            "EquivalentSchemaRuleAlreadyExists",
            f"An equivalent {noun} already exists, `{name}`.",
        )
    if wanted.name == name:
        return fault, f"{called}. Choose another name."
    if wanted.property_type != existing.property_type:
        required = f"`{name}` requires {existing.property_type}"
        return fault, f"Conflicting constraint already exists: {required}."
    if existing.is_constraint:
        return fault, f"Constraint already exists: `{name}` is on the same properties."
    return fault, f"{called} on the same {'properties' if existing.properties else 'entity type'}."


def _rule(index: Index) -> tuple[object, ...]:
    """Return the parts that equivalent indexes or constraints have in common."""
    properties = sorted(index.properties) if index.unique else list(index.properties)
    return index.kind, index.for_relationships, index.label, properties, index.property_type
