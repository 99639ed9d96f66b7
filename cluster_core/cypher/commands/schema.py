"""Schema commands: execution of ``CREATE`` and ``DROP`` for indexes and constraints."""

from collections.abc import Callable, Mapping

from cluster_core.cypher.errors import SchemaError
from cluster_core.cypher.functions import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.notifications import NOTHING_TO_REVIEW
from cluster_core.cypher.parser.clauses import CreateIndex, DropIndex, Item, Projection, Query
from cluster_core.cypher.parser.expressions import Constant, MapOf, Parameter
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.schema.index_creation import checked_name, create_index
from cluster_core.cypher.statements import Access, PlanStep, Program, Streaming, Table, Traits
from cluster_core.cypher.store import Store, blind
from cluster_core.cypher.values import Datum

__all__ = ["SchemaProgram"]


class SchemaProgram:
    """A prepared schema command. ``prepare`` compiles the query for its name and options."""

    reads_files = False
    in_transactions = is_autonomous = may_batch = False
    node_usage = None
    at_end = staticmethod(blind)
    traits = Traits()
    columns = ()
    fingerprint = ""
    review = NOTHING_TO_REVIEW

    def __init__(
        self, command: CreateIndex | DropIndex, mode: str, prepare: Callable[[Query], Program]
    ) -> None:
        self._command = command
        self._mode = mode
        arguments = _arguments(command)
        self._arguments = None if arguments is None else prepare(arguments)
        self.access: Access = "read" if mode == "explain" else "schema"
        verb = "create" if isinstance(command, CreateIndex) else "drop"
        action = f"{verb}_{'constraint' if command.is_constraint else 'index'}"
        # The options may hold a subquery.
        inner = self._arguments.requirements if self._arguments else Requirements()
        privileges = {"access", *inner.privileges, *[action] * (mode != "explain")}
        self.requirements = Requirements.of(privileges, inner.calls)

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: Streaming = False,
    ) -> Table:
        command = self._command
        name = f"${command.name.name}" if isinstance(command.name, Parameter) else command.name
        if self._mode != "explain":
            options: Datum = {}
            if self._arguments is not None:
                table = await self._arguments.run(store, parameters, function_context, governor)
                given, options = table.rows[0]
                name = None if command.name is None else checked_name(given)
            if isinstance(command, CreateIndex):
                await create_index(command, name or "", options, store)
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


async def _drop(command: DropIndex, name: str, store: Store) -> None:
    named = await store.indexes_named(name)
    for index in named:
        is_meant = index.is_constraint == command.is_constraint
        if is_meant and await store.drop_index(index, may_be_gone=command.if_exists):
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
