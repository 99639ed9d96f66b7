"""Activity registry: the Cypher transactions that run on this server, and the slow statement log.

Registration stores references only. Identifiers, texts and progress are computed on request.

Termination is cooperative. It cancels the code inside :meth:`Activity.in_time`, which only reads
and buffers changes, and makes :meth:`Activity.begin_commit` fail. A commit runs outside such a
block, so it is never interrupted and its client learns the true outcome. Nor is a command that
commits by itself. The build of a constraint polls for its termination, and undoes its work.
"""

import logging
from collections.abc import Callable, Hashable, Mapping
from hashlib import sha256
from itertools import count, islice
from math import inf, isfinite
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, Literal

from cluster_core.catalog.access.principals import Principals
from cluster_core.common.hlc import first_of_ms, rfc3339
from cluster_core.common.named_graphs import Addition
from cluster_core.common.ports import Clock
from cluster_core.common.reports.activity import (
    SYSTEM_DATABASE,
    ClientInfo,
    RunningTransaction,
    TerminationOutcome,
    transaction_id,
)
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.resources.memory import preempted
from cluster_core.common.resources.tenants import Owner, Tenant
from cluster_core.common.scheduling.cancellation import Timeout, Timers
from cluster_core.common.scheduling.pacer import Pacer
from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.common.security.principals import Permission, Principal
from cluster_core.common.types import IsolationLevel, NodeId, Timestamp
from cluster_core.coordinator.statements.activity.statistics import StatementTable
from cluster_core.cypher.masking import (
    REDACTED,
    masked,
    masked_passwords,
    masked_value,
    sets_password,
)
from cluster_core.cypher.requirements import Called, Requirements
from cluster_core.errors import (
    KotobaError,
    NoLeader,
    OutcomeUnknown,
    Terminated,
    TerminatedByShutdown,
)
from cluster_core.files.locations import URL_CHARACTERS_MAX
from cluster_core.txn.claims.claimant import Claimant

if TYPE_CHECKING:  # the engine loads numpy, which a server imports only when it needs it
    from cluster_core.cypher.statements import Statement

__all__ = ["Activity", "ActivityRegistry", "abridged_map", "timed_out"]

log = logging.getLogger("kotoba.slow_statements")

STATEMENT_CHARACTERS_MAX: Final = 4_000
_MASKED_CHARACTERS_MAX: Final = STATEMENT_CHARACTERS_MAX + URL_CHARACTERS_MAX
"""Masking needs the whole of a URL that begins in the reported part."""
VALUE_CHARACTERS_MAX: Final = 100
VALUES_MAX: Final = 20
"""Reported entries of the parameters, and of the metadata."""
_ON_DATA: Final = SCHEMA_LISTINGS | {"access", "match", "read", "change", "write", "load"}
_PREEMPTED: Final = "because another user or database needed its memory"
_SHUTDOWN: Final = "because its server is stopping"


def timed_out(kind: type[OutcomeUnknown] = OutcomeUnknown) -> OutcomeUnknown:
    detail = (
        "the statement did not finish within its timeout_ms; ask for a longer timeout, or raise "
        "the server's cypher_timeout_ms"
    )
    return kind(detail, bound="timeout_ms")


class ActivityRegistry:
    """The running transactions of one server. ``incarnation`` differs for each start of it."""

    def __init__(
        self, node_id: NodeId, incarnation: int, clock: Clock, slow_ms: int, pacer: Pacer
    ) -> None:
        self.pacer: Final = pacer
        self.node_id: Final = node_id
        self.clock: Final = clock
        self.slow_ms: Final = slow_ms
        self.running: Final[dict[int, Activity]] = {}
        self.statements: Final = StatementTable()
        self.timers: Final = Timers()
        """The timeouts of the transactions and their statements."""
        start = sha256(f"{node_id} {incarnation}".encode()).digest()[:7]
        self.numbers: Final = count(int.from_bytes(start))
        """It starts at a 56-bit hash, so ids differ between servers and restarts."""

    def begin(self, client: ClientInfo, database: str, outer: Activity | None = None) -> Activity:
        """Register a transaction, until :meth:`Activity.end`."""
        activity = Activity(self, client, database, outer)
        self.running[activity.number] = activity
        if outer is not None:
            outer.batches += (activity,)
        return activity

    def drop_database(self, database: str) -> None:
        """Terminate its transactions, and leave no statistics to a later database of its name."""
        self.statements.reset(database)
        for activity in list(self.running.values()):
            if activity.database == database:
                activity.is_counted = False
                activity.terminate("because its database was dropped")

    def terminate_for_shutdown(self) -> None:
        for activity in list(self.running.values()):
            activity.terminate(_SHUTDOWN)

    def terminate_revoked(self, principals: Principals, now: Timestamp) -> None:
        """Terminate the transactions that have lost their credentials or a used privilege."""
        for activity in list(self.running.values()):
            before = activity.client.principal
            if (caller := activity.client.impersonator) is not None:
                caller = principals.current(caller)
                target = principals.impersonated(caller, before.name) if caller else None
                if target is None or target.uid != before.uid:
                    activity.terminate("because its impersonation was revoked")
                    continue
            if before.id and "access" in activity.privileges:
                current = principals.current(before)
                if principals.has_expired(before, now):
                    activity.terminate("because its API key has expired")
                elif current is None or not activity.is_allowed_to(current):
                    activity.terminate("because its credentials or privileges were revoked")
                else:
                    activity.require_same_policy(current)


class Activity:
    """A running transaction: its current statement, its progress and its termination."""

    rows = 0
    committed_batches = 0
    committed_changes = 0
    details = ""
    """The progress of a wait, such as that for an index build."""
    is_committing = False
    """True if a commit has been sent and has not certainly failed."""
    is_administration = False
    """True if the latest statement is an administrator's, and uses no graph."""
    stages_commands = False
    """True if its schema and administration commands change nothing before the commit."""
    builds_constraint = False
    """True while ``CREATE CONSTRAINT`` runs and will still check :attr:`reason`."""
    on_terminate: Callable[[], None] | None = None
    timeout_refusal: Callable[[], KotobaError | None] | None = None
    """May return a retryable error to replace the timeout of the current statement."""
    reason: str | None = None
    """Why the transaction was terminated."""
    journal: Mapping[Hashable, tuple[object, object]] = MappingProxyType({})
    """The current statement's changes of named graphs, each with its attempt and its outcome."""
    graph_additions: tuple[Addition, ...] = ()
    """The additions of all its statements to named graphs, which a conflict undoes."""
    privileges: frozenset[Permission] = frozenset()
    """The privileges that its statements have needed."""
    calls: frozenset[Called] = frozenset()
    usage: Usage | None = None
    """The counters of its latest statement."""
    isolation: IsolationLevel = "serializable"
    claimant: Claimant | None = None
    """Its claims, once it has asked for any."""
    lock_waits = 0
    """The number of its own and its batches' requests for claims that are under way."""
    batches: tuple[Activity, ...] = ()
    """Its running batches."""
    _ended_batches_waited_s = 0.0
    _locks_before_statement: tuple[int, float] = (0, 0.0)

    def __init__(
        self, registry: ActivityRegistry, client: ClientInfo, database: str, outer: Activity | None
    ) -> None:
        self.client: Final = client
        self.database: Final = database
        self._first_principal: Final = client.principal
        self._policy = client.principal.policy_on(database) if client.principal.policies else None
        self.is_counted = database != SYSTEM_DATABASE  # nobody can read those statistics
        self.tenant: Final = Tenant(database, client.principal.tenant or client.username)
        self.number: Final = next(registry.numbers)
        self._registry = registry
        self._outer = outer
        self._began_s = self._statement_began_s = registry.clock.steady_s()
        self._statement: Statement | None = None
        self._statement_number = 0
        self._attempt: Callable[[], tuple[int, int]] | None = None
        self._is_stalled: Callable[[], bool] | None = None
        self._scope: Timeout | None = None

    @property
    def id(self) -> str:
        return transaction_id(self.database, self.number)

    @property
    def outermost(self) -> Activity:
        return self._outer or self

    def owner(self) -> Owner:
        return Owner(self.tenant, self.preempt, self.holds_claims)

    def holds_claims(self) -> bool:
        """Return True if this transaction, or one of its running batches, has begun to claim."""
        return bool(self._claimants())

    def track(self, attempt: Callable[[], tuple[int, int]], is_stalled: Callable[[], bool]) -> None:
        """Track a new attempt. ``attempt`` counts its scanned and its changed elements, and
        ``is_stalled`` is true if an outage keeps it from getting a snapshot.
        """
        self._attempt, self._is_stalled = attempt, is_stalled

    def begin_statement(self, statement: Statement) -> Usage:
        self._statement, self._statement_number = statement, next(self._registry.numbers)
        needed = statement.program.requirements.privileges
        self.privileges = self.privileges.union(needed)
        if calls := statement.program.requirements.calls:
            self.calls = self.calls.union(calls)
        self.is_administration = self.client.is_admin and "access" not in needed
        steady_s = self._registry.clock.steady_s
        self._statement_began_s = steady_s()
        if self.claimant is not None:
            self._locks_before_statement = self._locks()
        self.journal, self.timeout_refusal = Activity.journal, None
        self.usage = Usage(statement.program.fingerprint, statement.now_ms, steady_s)
        return self.usage

    @property
    def statement_number(self) -> int:
        return self._statement_number

    @property
    def statement_text(self) -> str:
        return "" if self._statement is None else self._statement.text

    def authorize(self, requirements: Requirements) -> None:
        """Check privileges that a statement needs only at run time, and count them as used."""
        requirements.authorize(self.client.principal, self.database)
        owner = self._outer or self
        owner.privileges = owner.privileges.union(requirements.privileges)
        owner.calls = owner.calls.union(requirements.calls)

    def is_allowed_to(self, principal: Principal) -> bool:
        """Return True if ``principal`` has all that the statements so far have needed."""
        has_privileges = all(principal.may(used, self.database) for used in self.privileges)
        return has_privileges and all(principal.may_call(*called) for called in self.calls)

    def require_same_policy(self, principal: Principal) -> None:
        """Terminate the transaction if its stores have other policies than ``principal``."""
        first, database = self._first_principal, self.database
        if principal is first or database == SYSTEM_DATABASE:
            return
        if principal.policy_on(database) != self._policy:
            self.terminate("because its read privileges have changed")
        elif principal.write_policy_on(database) != first.write_policy_on(database):
            self.terminate("because its write privileges have changed")

    def end_statement(
        self, statement: Statement, error: BaseException | None, elapsed_ms: float | None = None
    ) -> None:
        """Count the statement, and log it if it was slow.

        An error's message may quote values, and is omitted.
        """
        if elapsed_ms is None:
            elapsed_ms = 1000 * (self._registry.clock.steady_s() - self._statement_began_s)
        if not isinstance(error, GeneratorExit):  # an abandoned coroutine has no event loop
            self._registry.pacer.note_duration(elapsed_ms / 1000)
        if self.usage is not None:
            self.record(self.usage, elapsed_ms / 1000, has_failed=error is not None)
        if statement.on_end is not None:
            statement.on_end(self.id, error, self.usage.inner if self.usage else ())
        if 0 < self._registry.slow_ms <= elapsed_ms:
            failure = error.code if isinstance(error, KotobaError) else "interrupted"
            log.warning(
                "slow statement: %d ms, %s, %s, user %r, %d scanned, %d changes: %r",
                elapsed_ms,
                "ok" if error is None else failure,
                self.id,
                self.client.username,
                *self._progress(),
                _abridged_statement(statement, masked),
            )
        if self._statement is statement:
            self._statement, self.details = None, ""

    def record(self, usage: Usage, elapsed_s: float, *, has_failed: bool) -> None:
        """Add a run to the statement statistics."""
        if self._policy is not None:
            usage.forget_reads()
        if self.is_counted:
            self._registry.statements.record(
                self.database, self.client.owner, usage, elapsed_s, has_failed=has_failed
            )

    def end(self) -> None:
        self._registry.running.pop(self.number, None)
        if (outer := self._outer) is not None:
            outer.batches = tuple(batch for batch in outer.batches if batch is not self)
            outer._ended_batches_waited_s += self._locks()[1]
        # All of these refer back to this object.
        self._attempt = self._is_stalled = self.on_terminate = self._scope = None
        self.timeout_refusal = None

    # Termination.

    def terminate(self, reason: str) -> TerminationOutcome:
        is_schema = self._statement is not None and self._statement.program.access == "schema"
        is_schema = is_schema and not self.stages_commands
        if is_schema and not self.builds_constraint:
            return "schema_command"  # a single change of the catalog, like a commit
        if self.reason is None:
            if self._scope is not None and not is_schema:
                self._scope.cancel()
            self.reason = reason
            if self.on_terminate is not None:
                self.on_terminate()
        return "committing" if self.is_committing else "terminated"

    def _has_lasting_effects(self) -> bool:
        """Return True if it has had effects that a rollback does not undo."""
        return bool(self.committed_changes or self.graph_additions or self.journal)

    @property
    def rolls_back_fully(self) -> bool:
        """True if it involves no batches, and has changed no named graph."""
        has_batches = self._outer or self.batches or self.committed_batches
        return not (has_batches or self._has_lasting_effects())

    def _is_repeatable(self) -> bool:
        uses_only_data = self.privileges <= _ON_DATA
        return uses_only_data and not (self._outer or self._has_lasting_effects())

    def preempt(self) -> bool:
        is_running = self.reason is None and self.number in self._registry.running
        if not is_running or self.is_committing or self.builds_constraint:
            return False
        return self.terminate(_PREEMPTED) == "terminated"

    def error(self) -> KotobaError:
        if self.reason is _PREEMPTED and self._is_repeatable():
            return preempted()
        may_retry = self.reason is _SHUTDOWN and not self._has_lasting_effects()
        kind = TerminatedByShutdown if may_retry else Terminated
        return kind(f"the transaction was terminated {self.reason}")

    def require_alive(self) -> None:
        if self.reason is not None:
            raise self.error() from None

    def begin_commit(self) -> None:
        """Pass the point after which termination has no effect. Raises Terminated."""
        self.require_alive()
        self.is_committing = True

    def in_time(self, deadline: float) -> Timeout:
        """Cancel the block at ``deadline`` with OutcomeUnknown, or earlier with Terminated."""
        self.require_alive()
        self._scope = Timeout(self._registry.timers, deadline, self._cancellation)
        return self._scope

    def _cancellation(self) -> KotobaError:
        if self.reason is not None:
            return self.error()
        if self._is_stalled is not None and self._is_stalled():
            return NoLeader("not every partition has a leader; nothing was executed")
        if self.timeout_refusal is None:
            return timed_out()
        return self.timeout_refusal() or timed_out()

    def reschedule(self, deadline: float | None) -> None:
        """Move the deadline of the running :meth:`in_time` block. None suspends it."""
        if self._scope is not None:
            self._scope.reschedule(inf if deadline is None else deadline)

    # Reporting.

    def describe(self) -> RunningTransaction:
        client, owner = self.client, self._outer or self
        statement, (scanned, changes) = owner._statement, self._progress()
        lock_count, waited_s = self._locks()
        count_before, waited_before_s = self._locks_before_statement
        return RunningTransaction(
            id=self.id,
            outer_id=None if self._outer is None else self._outer.id,
            server=self._registry.node_id,
            username=client.username,
            protocol=client.protocol,
            client_address="{}:{}".format(*client.address) if client.address else "",
            connection_id=client.connection_id,
            metadata=abridged_map(client.metadata or {}),
            state=self._state(),
            details=self.details,
            started_at=self._instant(self._began_s),
            elapsed_ms=self._ms_since(self._began_s),
            statement_id=f"query-{owner._statement_number}" if statement else None,
            statement=_abridged_statement(statement, masked_passwords) if statement else None,
            parameters=_shown_parameters(statement) if statement else {},
            statement_started_at=self._instant(owner._statement_began_s) if statement else None,
            statement_elapsed_ms=self._ms_since(owner._statement_began_s) if statement else None,
            scanned=scanned,
            rows=self.rows,
            changes=changes,
            committed_batches=self.committed_batches,
            blocked_by=self._blocked_by(),
            lock_count=lock_count,
            waited_ms=int(1000 * waited_s),
            statement_lock_count=max(0, lock_count - count_before) if statement else 0,
            statement_waited_ms=int(1000 * max(0, waited_s - waited_before_s)) if statement else 0,
            isolation=self.isolation,
            impersonator=client.impersonator.name if client.impersonator else None,
        )

    def _claimants(self) -> list[Claimant]:
        return [one.claimant for one in (self, *self.batches) if one.claimant is not None]

    def _locks(self) -> tuple[int, float]:
        """Return the number of locks and the seconds waited, with those of its batches."""
        claimants = self._claimants()
        waited_s = self._ended_batches_waited_s + sum(one.waited_s for one in claimants)
        return sum(len(one.claimed.locks) for one in claimants), waited_s

    def _blocked_by(self) -> list[str]:
        """Return the ids of the blockers. A statement is not blocked by its own batches."""
        numbers = {blocker.owner.number for one in self._claimants() for blocker in one.blockers}
        numbers -= {batch.number for batch in self.batches}
        return [transaction_id(self.database, number) for number in sorted(numbers)]

    def _state(self) -> Literal["running", "idle", "committing", "terminated"]:
        if self.is_committing:
            return "committing"
        if self.reason is not None:
            return "terminated"
        return "running" if self._statement or self._outer else "idle"

    def _progress(self) -> tuple[int, int]:
        """Return the entries scanned and the elements changed."""
        if self._attempt is None or self._policy is not None:
            return 0, self.committed_changes
        scanned, changes = self._attempt()
        return scanned, self.committed_changes + changes

    def _ms_since(self, steady_s: float) -> int:
        return int((self._registry.clock.steady_s() - steady_s) * 1000)

    def _instant(self, steady_s: float) -> str:
        return rfc3339(first_of_ms(self._registry.clock.wall_ms() - self._ms_since(steady_s)))


def _abridged(text: str, most: int) -> str:
    return text[:most].encode(errors="replace").decode() + "…" * (len(text) > most)


def _abridged_statement(statement: Statement, mask: Callable[[str], str]) -> str:
    return _abridged(mask(statement.text[:_MASKED_CHARACTERS_MAX]), STATEMENT_CHARACTERS_MAX)


def _shown_parameters(statement: Statement) -> dict[str, Any]:
    text = statement.text[:_MASKED_CHARACTERS_MAX]
    is_secret = statement.program.requirements.command or sets_password(text)
    shown = abridged_map(statement.parameters)
    return dict.fromkeys(shown, REDACTED) if is_secret else shown


def abridged_map(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return as much of parameters or metadata as is reported."""
    return {
        _abridged(name, VALUE_CHARACTERS_MAX): _abridged_value(value)
        for name, value in islice(values.items(), VALUES_MAX)
    }


def _abridged_value(value: Any) -> Any:
    if isinstance(value, str):
        return _abridged(masked_value(value[: VALUE_CHARACTERS_MAX + 1]), VALUE_CHARACTERS_MAX)
    is_integer = type(value) in (bool, int) and value.bit_length() < 64
    return (
        value if value is None or is_integer or (type(value) is float and isfinite(value)) else "…"
    )
