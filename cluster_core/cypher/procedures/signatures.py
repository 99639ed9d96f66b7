"""Procedure signatures, and the context that a built-in procedure runs in."""

from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, Protocol, TypeAlias

from cluster_core.columns.primitives.arrays import Array
from cluster_core.columns.reads.view import GraphView
from cluster_core.columns.shard import Traffic
from cluster_core.common.config import LimitConfig
from cluster_core.common.security.actions import DESCENDANTS, SCHEMA_CHANGES
from cluster_core.cypher.dynamic_order import DEFAULT_ORDER, DynamicOrder
from cluster_core.cypher.functions import FunctionContext, Signature
from cluster_core.cypher.functions.signatures import Meter, defaults_of, literals
from cluster_core.cypher.functions.special_forms import SpecialForm
from cluster_core.cypher.list_paths import NO_LISTS, ListPaths
from cluster_core.cypher.requirements import ADMIN
from cluster_core.cypher.statements import Program, Table
from cluster_core.cypher.store import Intent, Store
from cluster_core.cypher.values import Datum, Kind

__all__ = [
    "Calls",
    "Invocation",
    "NodeColumns",
    "Output",
    "Pages",
    "ProceduralAggregate",
    "Procedure",
    "Records",
    "RowCollector",
    "batch_function",
    "built_in",
    "defaults_by_name",
    "function_signature",
    "graph_scan_cost",
    "type_text",
]

_DEFINITIONS: Final = SCHEMA_CHANGES | DESCENDANTS["token"]
_TYPE_NAMES: Final = {
    Kind.LIST: "LIST<ANY>",
    Kind.TIME: "ZONED TIME",
    Kind.DATETIME: "ZONED DATETIME",
}


@dataclass(frozen=True, slots=True)
class NodeColumns:
    """A page of records by column, for which no Python objects are made."""

    nodes: Array
    """The first output: the numbers of nodes in :attr:`Invocation.view`."""
    values: Sequence[Array | None]
    """The other outputs: arrays of int64 or float64, or None for nulls."""


Records: TypeAlias = Iterable[Sequence[Datum]]
Pages: TypeAlias = AsyncGenerator[Records | NodeColumns]
"""A stream of records. The next page is requested only when the statement needs it."""
Output: TypeAlias = list[Sequence[Datum]] | Pages
Calls: TypeAlias = Sequence[Sequence[Datum]]
"""The arguments for each row of a batch."""


class Invocation(Protocol):
    """One call of a procedure. Its time and memory count against the calling statement."""

    @property
    def store(self) -> Store: ...

    @property
    def view(self) -> GraphView | None:
        """The column cache at the statement's snapshot, if its plan reads the cache."""
        ...

    @property
    def limits(self) -> LimitConfig: ...

    @property
    def functions(self) -> FunctionContext: ...

    @property
    def meter(self) -> Meter:
        """Counts work that cannot yield to the event loop, and bounds it."""
        ...

    @property
    def yielded(self) -> frozenset[str]:
        """The outputs that the statement reads. The others need not be computed."""
        ...

    @property
    def intent(self) -> Intent:
        """For the assignments of values that the statement has computed."""
        ...

    @property
    def shared(self) -> dict[type, Any]:
        """The objects that :attr:`Procedure.ahead` leaves for the calls of its batch, by class."""
        ...

    @property
    def searched(self) -> Traffic:
        """Counts the answers to sharded searches, for ``PROFILE``."""
        ...

    async def spend(self, work: int) -> None:
        """Count about so many microseconds of work, and yield to the event loop when it is due."""
        ...

    def keep(self, size_bytes: int) -> None:
        """Count memory until the call ends, or free it if negative. Raises TooLarge."""
        ...

    def release(self) -> None:
        """Free all memory that :meth:`keep` has counted."""
        ...

    async def load(self, values: Iterable[Datum]) -> None:
        """Load the unloaded elements among ``values``."""
        ...

    def on(self, store: Store) -> Invocation:
        """Return this call as the work of a batch sees it, with that batch's ``store``."""
        ...

    async def prepare(self, text: str, order: DynamicOrder = DEFAULT_ORDER) -> Program:
        """Prepare dynamic Cypher, whose parameters may contain elements.

        Raises CypherError if it needs more access than the procedure has declared.
        """
        ...

    async def run(
        self, program: Program, store: Store, parameters: Mapping[str, Datum], *, stream: bool
    ) -> Table:
        """Run a prepared statement on this store, or on that of a batch."""
        ...

    async def rows_of(self, text: str) -> list[list[Datum]]:
        """Run a read that returns no elements. Its plan may use the caches of all servers."""
        ...


@dataclass(frozen=True, slots=True)
class Procedure:
    """A procedure for ``CALL``, with its named arguments (``takes``) and outputs (``gives``)."""

    name: str
    takes: Mapping[str, Kind]
    gives: Mapping[str, Kind]
    body: Callable[..., Awaitable[Records] | Pages]
    """Takes the store and the arguments, and returns records with a value for each of ``gives``,
    or yields pages of them.

    It runs on the event loop, and runs again when its statement is retried.
    """
    description: str = ""
    writes: bool = False
    """A statement that calls it is a write, and needs that privilege."""
    optional: int = 0
    """The number of trailing arguments that may be omitted."""
    _: KW_ONLY
    defaults: Sequence[Datum] = ()
    """The values of the ``optional`` arguments. Without them the body gets fewer arguments."""
    takes_invocation: bool = False
    """The body takes an :class:`Invocation` instead of the store."""
    prefetch: Callable[[Store, Calls], Awaitable[dict[int, Datum] | None]] | None = None
    """Gets the arguments of a batch of calls first, so that the store caches their lookups.

    It may predict the last output of some calls, by their index, for the lookups that follow.
    """
    batch_body: Callable[..., AsyncGenerator[list[Datum]]] | None = None
    """For a function: takes an :class:`Invocation` and rows of arguments, and yields their values
    in pages."""
    ahead: Callable[[Invocation, Calls], Awaitable[list[Output | None]]] | None = None
    """Gets a batch of calls that only read. Returns the outputs of the first ones, or None for
    those that are left to the body."""
    is_confined: bool = False
    """A call has no effect outside its statement, so it may run ahead of the later clauses."""
    loads_arguments: bool = False
    """A call reads the records of the elements among its arguments."""
    is_plugin_function: bool = False
    """Such a function reads only its arguments."""
    in_transactions: bool = False
    """It commits batches by itself, like ``CALL { … } IN TRANSACTIONS``."""
    may_batch: bool = False
    """It commits batches if :attr:`Store.runs_batches`, and otherwise writes like any clause."""
    is_guard: bool = False
    """It may be called for the error that it raises, so a plan must not avoid the call."""
    reads_files: bool = False
    """It reads a file or a URL, so its statement has the rules of one with ``LOAD CSV``."""
    scans_graph: bool = False
    """It may read the whole graph, so its statement waits for the column cache."""
    traverses: bool = False
    """It follows paths, and so costs as much as a variable-length pattern."""
    privilege: str | None = "read"
    """The required privilege. With None the procedure uses no graph, and works on ``system``."""
    also_needs: Collection[str] = ()
    """Further privileges, such as those to list what it returns."""
    admin: bool = False
    """Only an admin may call it."""
    brief: Sequence[str] = ()
    """For a ``SHOW`` command, its columns without ``YIELD``. The default is all."""
    ranked_by: int | None = None
    """The output by which its records are sorted. Equal values tie in the write order."""
    gives_positions: bool = False
    """Each record ends with a further output, ``POSITION``, and ``params`` may have that key."""
    unsorted_parameters: ListPaths = NO_LISTS
    """In the copy for one clause, the unsorted lists in the argument ``params``."""

    @property
    def orders_records(self) -> bool:
        """Its later record wins a write. A scan of the graph has the order of CIDs instead."""
        return bool(self.gives) and not self.scans_graph

    @property
    def privileges(self) -> set[str]:
        """All that a caller needs. A change of the schema is no write to the graph."""
        privileges = {*self.also_needs, *[ADMIN] * self.admin}
        if self.privilege is not None:
            privileges |= {"access", self.privilege}
        if self.reads_files:
            privileges |= {"access", "load"}
        if self.writes and self.privilege not in _DEFINITIONS:
            privileges |= {"access", "change"}
        return privileges

    @property
    def accepted(self) -> list[Kind]:
        """The argument types that the binder accepts: also those that always convert."""
        kinds = (it | Kind.INTEGER if it & Kind.FLOAT else it for it in self.takes.values())
        return [it | Kind.ELEMENT if it & Kind.MAP else it for it in kinds]

    @property
    def as_function(self) -> Signature:
        """The signature of a function whose value is the only output of the first record."""
        (gives,), names = self.gives.values(), tuple(self.takes)
        return Signature(
            self.name,
            tuple(self.accepted),
            gives,
            self.optional,
            description=self.description,
            argument_names=names,
            default_texts=self.default_texts,
        )

    @property
    def default_texts(self) -> tuple[str, ...]:
        return literals(self.defaults or defaults_of(self.body, self.optional))

    @property
    def signature(self) -> str:
        """Without outputs it has no result list: Neo4j Browser fails on an empty one."""
        call = f"{self.name}({_declarations(self.takes, self.default_texts)})"
        return f"{call} :: ({_declarations(self.gives)})" if self.gives else call


class RowCollector(Protocol):
    """The state of a :class:`ProceduralAggregate` for one group."""

    async def add(self, rows: Iterable[Sequence[Datum]]) -> None:
        """Add rows of arguments, whose types have not been checked."""
        ...

    async def result(self) -> Datum: ...


@dataclass(frozen=True, kw_only=True)
class ProceduralAggregate(Signature):
    """An aggregate that has to wait, and so gets the context of a procedure."""

    start: Callable[[Invocation], RowCollector]

    @property
    def as_procedure(self) -> Procedure:
        """The aggregate of one row. It gives an :class:`Invocation` its name and privileges."""
        takes, gives = self.arguments, {"value": self.gives}
        return built_in(self.name, takes, gives, self._aggregate, self.description)

    async def _aggregate(self, call: Invocation, *arguments: Datum) -> Records:
        await (collector := self.start(call)).add([arguments])
        return [[await collector.result()]]


def defaults_by_name(names: Iterable[str], default_texts: Sequence[str]) -> dict[str, str]:
    """Pair the defaults with the last of ``names``."""
    return dict(zip(reversed([*names]), reversed(default_texts), strict=False))


def _declarations(kinds: Mapping[str, Kind], default_texts: Sequence[str] = ()) -> str:
    defaults = {it: f" = {text}" for it, text in defaults_by_name(kinds, default_texts).items()}
    return ", ".join(f"{it}{defaults.get(it, '')} :: {type_text(of)}" for it, of in kinds.items())


def function_signature(function: Signature) -> str:
    if isinstance(function, SpecialForm):
        takes = function.syntax
    else:
        takes = _declarations(function.arguments, function.default_texts)
    return f"{function.name}({takes}) :: {type_text(function.gives)}"


def built_in(
    name: str,
    takes: Mapping[str, Kind],
    gives: Mapping[str, Kind],
    body: Callable[..., Awaitable[Records] | Pages],
    description: str,
    *defaults: Datum,
    **options: Any,
) -> Procedure:
    """Declare a procedure that takes an :class:`Invocation`, and ``defaults`` at its end."""
    options |= {"optional": len(defaults), "defaults": defaults, "takes_invocation": True}
    return Procedure(name, takes, gives, body, description, **options)


def batch_function(
    name: str,
    takes: Mapping[str, Kind],
    gives: Kind,
    values: Callable[[Invocation, Calls], Awaitable[list[Datum]]],
    description: str,
    *defaults: Datum,
    **options: Any,
) -> Procedure:
    """Declare a function that computes its ``values`` for a batch of calls at once."""

    async def body(call: Invocation, *arguments: Datum) -> Records:
        return [await values(call, [arguments])]

    async def pages(call: Invocation, calls: Calls) -> AsyncGenerator[list[Datum]]:
        yield await values(call, calls)

    options["batch_body"] = pages
    return built_in(name, takes, {"value": gives}, body, description, *defaults, **options)


def graph_scan_cost(nodes: float, relationships: float) -> float:
    """Estimate the microseconds that reading a whole graph from the store takes."""
    return 1_000 + 10 * (nodes + relationships)


def type_text(kind: Kind) -> str:
    """Format a type for a signature: ``INTEGER | FLOAT``."""
    if kind is Kind.ANY:
        return "ANY"
    return " | ".join(_TYPE_NAMES.get(it) or f"{it.name}".replace("_", " ") for it in kind)
