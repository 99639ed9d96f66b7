"""Statement interfaces and results: prepared programs, plans, counters and transactions."""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol

import msgspec

from cluster_core.common.resources.memory import Reservation
from cluster_core.common.types import Timestamp
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.list_paths import NO_LISTS, ListPaths
from cluster_core.cypher.notifications import Notification, Review
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.store import Assignment, Store
from cluster_core.cypher.values import Datum, Element, Path
from cluster_core.errors import KotobaError
from cluster_core.graph.evaluation.node_usage import NodeUsage
from cluster_core.graph.model.values import Problem
from cluster_core.scan.previews import preview
from cluster_core.scan.results import ServedConsistency

if TYPE_CHECKING:
    from kotoba_client.previews import Preview

__all__ = [
    "Access",
    "BatchForm",
    "CypherResult",
    "CypherTransaction",
    "Effects",
    "Execution",
    "PlanStep",
    "Program",
    "ResultStream",
    "Statement",
    "Streaming",
    "Table",
    "Traits",
]

Access = Literal["read", "write", "schema"]
"""The access mode of a statement. "schema" also stands for users, roles and databases."""
Execution = Literal["columns", "rows", "both"]
Streaming = bool | Literal["overflow"]
"""True lets a read stream its result. With "overflow", a result is streamed only if it exceeds
``query_bytes_max``, so that a smaller one is retried and fails as a whole.
"""


class PlanStep(msgspec.Struct, frozen=True, kw_only=True):
    """An operator and its inputs in the plan tree that ``EXPLAIN`` and ``PROFILE`` return."""

    name: str
    details: str = ""
    variables: Sequence[str] = ()
    estimated_rows: float | None = None
    rows: int | None = None
    """The rows produced. Like ``scanned`` and ``time_ms``, it is set only by ``PROFILE``."""
    scanned: int | None = None
    children: Sequence[PlanStep] = ()
    time_ms: float | None = None
    """The elapsed time in the operator itself, without its input and its subplans."""
    execution: Execution | None = None
    """With ``PROFILE``: whether it ran on vectors or on Python objects, unless it had no rows."""


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """The output of a program. Elements in its rows may be unloaded."""

    columns: Sequence[str]
    rows: list[list[Datum]]
    plan: PlanStep | None = None
    explained_access: Access | None = None
    """For ``EXPLAIN``, which only reads: the access of the statement that it explains."""
    system_updates: int = 0
    size_bytes: int = 0
    """The approximate size of ``rows`` in memory."""
    memory: Reservation | None = None
    notifications: Sequence[Notification] = ()
    has_more: bool = False
    """True in every part of a streamed result but the last. No part is empty."""
    rest: AsyncGenerator[Table] | None = None
    """In the first part of a streamed result: the other parts. The caller must close it."""


class BatchForm(NamedTuple):
    """Describes the form of a query that runs for many calls (``prepared/batch_form.py``)."""

    parameters: frozenset[str]
    """Each call must have these."""
    keeps_order: bool
    """False if the rows of one call may come in another order than if it ran alone."""


class Traits(NamedTuple):
    """The properties of a statement's text on which concurrency control and write order depend."""

    reads_graph: bool = False
    """It has a pattern or a procedure."""
    summarizes: bool = False
    """It aggregates or ranks rows before it writes, so any new match may change its result."""
    merges: bool = False
    """It has ``MERGE``, or a procedure that writes and so may merge."""
    uses_positions: bool = False
    """The positions of its rows may decide what it stores."""
    unsorted: ListPaths = NO_LISTS
    """For dynamic Cypher, the unsorted lists in its rows, taken as a list of maps."""
    is_administration: bool = False
    """It changes or lists users, roles, privileges, aliases or databases."""
    changes_only_policies: bool = False
    """It sets or removes expiry policies, and writes nothing else."""
    batch_form: BatchForm | None = None
    """Set only for dynamic Cypher."""


class Program(Protocol):
    """A prepared statement. It keeps no execution state, so concurrent runs can share it."""

    @property
    def access(self) -> Access: ...

    @property
    def requirements(self) -> Requirements: ...

    @property
    def fingerprint(self) -> str:
        """Its text without values, by which the statement statistics know it."""
        ...

    @property
    def columns(self) -> Sequence[str]:
        """The columns of a query. Those of a command are known only from its result."""
        ...

    @property
    def in_transactions(self) -> bool:
        """True if it has ``CALL { … } IN TRANSACTIONS``, and so commits by itself."""
        ...

    @property
    def may_batch(self) -> bool:
        """True if it commits batches where it can. Only with :attr:`in_transactions` it must."""
        ...

    @property
    def reads_files(self) -> bool:
        """True if it has ``LOAD CSV``."""
        ...

    @property
    def node_usage(self) -> NodeUsage | None:
        """The labels and properties of nodes that it reads, or None for all."""
        ...

    @property
    def traits(self) -> Traits: ...

    @property
    def review(self) -> Review: ...

    @property
    def is_autonomous(self) -> bool:
        """True if only procedures commit its batches. It may then open an explicit transaction."""
        ...

    @property
    def at_end(self) -> Assignment:
        """Describes an assignment that follows a run, such as one by its caller."""
        ...

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        function_context: FunctionContext,
        governor: ResourceGovernor,
        *,
        stream: Streaming = False,
    ) -> Table:
        """Execute the statement. The caller cancels it on timeout.

        With ``stream``, a large result of a read comes in parts instead of being refused.
        Raises CypherError, TooLarge and the errors of the store.
        """
        ...


class Effects(msgspec.Struct, kw_only=True):
    """Counters of a statement's changes: of its net effect, or of its operations."""

    nodes_created: int = 0
    nodes_deleted: int = 0
    relationships_created: int = 0
    relationships_deleted: int = 0
    properties_set: int = 0
    """Includes removed properties."""
    labels_added: int = 0
    labels_removed: int = 0
    indexes_added: int = 0
    indexes_removed: int = 0
    constraints_added: int = 0
    constraints_removed: int = 0

    def add(self, other: Effects) -> None:
        for name in self.__struct_fields__:
            setattr(self, name, getattr(self, name) + getattr(other, name))


class CypherResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a statement.

    Every element in ``rows`` has a ``record`` with its state after the statement; a deleted element
    has its earlier state. The ends of a relationship may be unloaded; its record identifies them.
    """

    columns: Sequence[str]
    rows: list[list[Datum]]
    access: Access
    timestamp: Timestamp
    """The commit timestamp, or the snapshot's if nothing was committed."""
    effects: Effects = msgspec.field(default_factory=Effects)
    """The net effect: without unchanged values, or elements that were created and deleted."""
    operations: Effects = msgspec.field(default_factory=Effects)
    """Every creation, assignment and deletion, as Neo4j counts them. Removing an absent property
    or label, or adding a label that is present, is no operation.
    """
    system_updates: int = 0
    """1 if an administration command changed anything."""
    bound: str | None = None
    """Always None, since no limit cuts a result short. JSON queries have the same field."""
    plan: PlanStep | None = None
    scanned: int = 0
    elapsed_ms: float = 0.0
    consistency: ServedConsistency = "strong"
    asked_session: Timestamp = 0
    explained_access: Access | None = None
    """For ``EXPLAIN``, which only reads: the access of the statement that it explains."""
    notifications: Sequence[Notification] = ()
    """Those about the text need ``ClientInfo.wants_notifications``."""
    memory: Reservation | None = None
    """The reservation of large ``rows``, unless they belong to an embedding program."""
    rest: ResultStream | None = None
    """Set if ``rows`` are only a part of a streamed result. The caller must exhaust or close it.

    No part is empty. All have the same ``timestamp``; take ``session`` from the first, and the
    counters and the plan from the last. Any part may add ``notifications``.
    """
    size_bytes: int = 0
    """The estimated memory of ``rows``."""

    @property
    def truncated(self) -> bool:
        return self.bound is not None

    @property
    def session(self) -> Timestamp:
        """The timestamp that the client's next read must observe."""
        return max(self.timestamp, self.asked_session)

    def notifications_after(self, earlier: Sequence[Notification]) -> Sequence[Notification]:
        """Return the notifications of the ``earlier`` parts and of this one, each once."""
        return (*earlier, *(new for new in self.notifications if new not in earlier))

    def __repr__(self) -> str:
        return self._preview().line("CypherResult")

    def _repr_html_(self) -> str:
        return self._preview().html()

    def _preview(self) -> Preview:
        counters = msgspec.structs.asdict(self.effects) | {"system_updates": self.system_updates}
        return preview(self.columns, self.rows, truncated=False, counters=counters, stored=_stored)


def _stored(value: Datum) -> Datum:
    if isinstance(value, Path):
        hops = zip(value.relationships, value.nodes[1:], strict=True)
        return (value.nodes[0].record, *(element.record for hop in hops for element in hop))
    return value.record or value if isinstance(value, Element) else value


class ResultStream(Protocol):
    """The unread parts of a streamed result. The statement runs only during :meth:`next`."""

    async def next(self) -> CypherResult:
        """Return the next part. An error ends the statement, and its transaction if it has one."""
        ...

    def close(self) -> None:
        """Stop the statement and release its resources, unless it has already ended."""
        ...

    def end_error(self) -> KotobaError:
        """Return the error that its calls raise once it has ended."""
        ...


class Statement(NamedTuple):
    """A prepared statement with its parameters."""

    text: str
    program: Program
    parameters: Mapping[str, Datum]
    now_ms: int
    integer_ids: bool = False
    seed: bytes = b""
    """If set, every run draws the same random values."""
    on_end: Callable[[str, BaseException | None, Sequence[str]], object] | None = None
    """Called when a run has ended, with its transaction's id, its error and ``Usage.inner``."""
    unsupported: Sequence[Problem] = ()
    """The parameters of an embedding program that hold something other than Cypher values."""
    target: str | None = None
    """The database for which the alias in its ``USE`` stands in this run."""

    @property
    def requirements(self) -> Requirements:
        """Those of the program, with the alias resolved."""
        needs, target = self.program.requirements, self.target
        if target is None:
            return needs
        return needs._replace(use=needs.use and target, inner_use=needs.inner_use and target)

    @property
    def required_access(self) -> Access | Literal["load"]:
        """The access that it needs. "load" is a read that uses ``LOAD CSV``."""
        program = self.program
        return "load" if program.access == "read" and program.reads_files else program.access


class CypherTransaction(Protocol):
    """An explicit transaction of several statements, with optimistic concurrency control.

    Its statements see one snapshot and their own changes, and lock what they change until it ends.
    Any error or a timeout ends it. Calls must not overlap, also with those of its
    streamed results.
    """

    is_implicit: bool
    """Set it to let the first statement use ``IN TRANSACTIONS``. No rollback undoes its batches."""

    @property
    def id(self) -> str:
        """Its id in ``SHOW TRANSACTIONS``."""
        ...

    @property
    def is_open(self) -> bool: ...

    async def run(
        self, statement: str | Statement, parameters: Mapping[str, Datum] | None = None
    ) -> CypherResult:
        """Run a statement. A new element has its final CID, but no timestamps yet.

        Schema and administration commands take effect with the commit. Raises CypherError for a
        schema command beside a write, and for an administration command beside any other kind.
        """
        ...

    def renew(self) -> float:
        """Restart the timeout, up to ``cypher_timeout_ms_max`` in all. Return the seconds left."""
        ...

    async def commit(self) -> Timestamp:
        """Commit the transaction.

        A RetryError means that it did not commit and can be retried; Conflict means that its read
        set has changed. After OutcomeUnknown it may or may not have committed.
        """
        ...

    def rollback(self) -> None:
        """Abort the transaction, unless it has already ended."""
        ...

    def end_error(self) -> KotobaError:
        """Return the error that its calls raise once it has ended."""
        ...
