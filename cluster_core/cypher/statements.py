"""A statement as those see it who do not look inside: what it may do, and what it answers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal, Protocol

import msgspec

from cluster_core.common.types import Timestamp
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.governor import ResourceGovernor
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Datum
from cluster_core.scan.results import ServedConsistency

__all__ = ["Access", "CypherResult", "CypherTransaction", "Effects", "PlanStep", "Program", "Table"]

Access = Literal["read", "write", "schema"]
"""What a statement may do, by its text: for a reader, a writer, an admin."""


class PlanStep(msgspec.Struct, frozen=True, kw_only=True):
    """An operator and those that feed it: what ``EXPLAIN`` and ``PROFILE`` answer."""

    name: str
    details: str = ""
    variables: Sequence[str] = ()
    estimated_rows: float | None = None
    rows: int | None = None
    """That it gave; like ``scanned``, of ``PROFILE`` only."""
    scanned: int | None = None
    children: Sequence[PlanStep] = ()


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """What a program yields. Elements in its rows may be unread."""

    columns: Sequence[str]
    rows: list[list[Datum]]
    bound: str | None = None
    """The limit that cut the rows of a statement that only reads."""
    plan: PlanStep | None = None
    explained_access: Access | None = None
    """For ``EXPLAIN``, which only reads: the access of the statement that it explains."""


class Program(Protocol):
    """A statement that was understood. It keeps nothing of a run, so many may share it."""

    @property
    def access(self) -> Access: ...

    @property
    def in_transactions(self) -> bool:
        """Whether it has ``CALL { … } IN TRANSACTIONS``, and so commits by itself."""
        ...

    async def run(
        self,
        store: Store,
        parameters: Mapping[str, Datum],
        world: FunctionContext,
        governor: ResourceGovernor,
    ) -> Table:
        """Raises CypherError, TooLarge, and what the store raises; is cancelled when its time is
        over."""
        ...


class Effects(msgspec.Struct, kw_only=True):
    """What a statement changed in the end: what it made and deleted again does not count."""

    nodes_created: int = 0
    nodes_deleted: int = 0
    relationships_created: int = 0
    relationships_deleted: int = 0
    properties_set: int = 0
    """Given, changed or removed, of what is not deleted."""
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
    """The answer to a statement.

    Every element in ``rows`` has a ``record`` with what the statement left of it, a deleted one
    with what it was. The ends of a relationship may be unread: its record names them.
    """

    columns: Sequence[str]
    rows: list[list[Datum]]
    access: Access
    timestamp: Timestamp
    """Of the commit, or else of the snapshot."""
    effects: Effects = msgspec.field(default_factory=Effects)
    bound: str | None = None
    plan: PlanStep | None = None
    scanned: int = 0
    elapsed_ms: float = 0.0
    consistency: ServedConsistency = "strong"
    asked_session: Timestamp = 0
    explained_access: Access | None = None
    """For ``EXPLAIN``, which only reads: the access of the statement that it explains."""

    @property
    def truncated(self) -> bool:
        return self.bound is not None

    @property
    def session(self) -> Timestamp:
        """What the client's next read has to see."""
        return max(self.timestamp, self.asked_session)


class CypherTransaction(Protocol):
    """Several statements as one: they see one snapshot and their own changes, and hold nothing
    until the commit. Any error ends it, and so does its time. One call at a time."""

    async def run(
        self, statement: str, parameters: Mapping[str, Datum] | None = None
    ) -> CypherResult:
        """A new element has the CID that it keeps, and no times yet. An index or a constraint is
        changed at once, whatever becomes of the rest."""
        ...

    async def commit(self) -> Timestamp:
        """Raises a RetryError where it is certainly not committed and may be another time: Conflict
        where what it read has changed. After OutcomeUnknown nobody knows."""
        ...

    def rollback(self) -> None:
        """Give it up, unless it has ended."""
        ...
