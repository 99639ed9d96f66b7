"""The schema and administration commands of a transaction, which take effect when it commits.

The graph, the schema and the accounts with the databases each commit in their own way, so a
transaction changes only one of them. The refused mixtures and their errors are Neo4j's.
"""

from enum import StrEnum
from functools import cached_property
from typing import Final

from cluster_core.common.reports.activity import SYSTEM_DATABASE
from cluster_core.common.reports.deployment import AdministrationTransaction
from cluster_core.common.security.principals import Principal
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.context import StatementContext
from cluster_core.coordinator.statements.execution.services.staged_schema import StagedSchema
from cluster_core.cypher.errors import MixedTransaction
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.statements import Program

__all__ = ["StagedCommands"]


class _Kind(StrEnum):
    READ = "Read query"
    WRITE = "Write query"
    SCHEMA = "Schema modification"
    POLICY = "Change of an expiry policy"
    ADMINISTRATION = "Administration command"


_KINDS: Final = {"read": _Kind.READ, "write": _Kind.WRITE, "schema": _Kind.SCHEMA}
_MIXTURES: Final = {
    order: pair[1]
    for pair in (
        (_Kind.READ, _Kind.WRITE),
        (_Kind.READ, _Kind.SCHEMA),
        (_Kind.READ, _Kind.POLICY),
        (_Kind.POLICY, _Kind.WRITE),
        (_Kind.POLICY, _Kind.SCHEMA),
    )
    for order in (pair, pair[::-1])
}
"""The different kinds that may share a transaction, and the kind that it then has.

A procedure that changes the schema counts as a write, so beside a policy only an actual change of
the graph is refused.
"""


def _kind_of(program: Program) -> _Kind:
    if program.traits.is_administration:
        return _Kind.ADMINISTRATION
    is_policy = program.access == "write" and program.traits.changes_only_policies
    return _Kind.POLICY if is_policy else _KINDS[program.access]


class StagedCommands:
    _kind: _Kind | None = None
    _schema: StagedSchema | None = None
    _requirements: frozenset[Requirements] = frozenset()
    """Those of the administration commands."""

    def __init__(self, context: StatementContext, activity: Activity) -> None:
        self._context = context
        self._activity = activity

    @property
    def schema(self) -> StagedSchema:
        self._schema = self._schema or StagedSchema(self._context)
        return self._schema

    @cached_property
    def administration(self) -> AdministrationTransaction:
        return self._context.deployment.administration.begin()

    def admit(self, program: Program) -> None:
        """Note the next statement. Raises MixedTransaction."""
        kind = _kind_of(program)
        if self._kind not in (None, kind):
            if (self._kind, kind) not in _MIXTURES:
                raise MixedTransaction(f"Tried to execute {kind} after executing {self._kind}")
            kind = _MIXTURES[self._kind, kind]
        self._kind = kind
        if kind is _Kind.ADMINISTRATION and program.access == "schema":
            self._requirements |= {program.requirements}

    @property
    def changes_schema(self) -> bool:
        return self._schema is not None and self._schema.change_count > 0

    @property
    def is_empty(self) -> bool:
        return not (self._requirements or self.changes_schema)

    def require_no_schema_changes(self) -> None:
        """Refuse changes of the graph, which may follow a procedure that changed the schema."""
        if self.changes_schema:
            raise MixedTransaction(
                "Cannot perform data updates in a transaction that has performed schema updates"
            )

    async def commit(self, deadline: float) -> None:
        """Raises Conflict if a concurrent command is in the way."""
        if self._requirements:
            self._activity.begin_commit()
            await self.administration.commit(self._activity.client, deadline, self._authorize)
        elif self.changes_schema:
            await self.schema.commit(deadline, self._activity)

    def _authorize(self, principal: Principal) -> None:
        for requirements in self._requirements:
            requirements.authorize(principal, SYSTEM_DATABASE)
