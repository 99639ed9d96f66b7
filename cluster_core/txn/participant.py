"""Two-phase commit participant: prepares write intents and resolves them after the decision.

Everything here runs at the leader of the participating group and goes through its log. Prepare is
idempotent. A logged refusal makes every later prepare of an aborted transaction fail. Lock
conflicts are settled by wait-die.
"""

import asyncio
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final, NoReturn

import msgspec

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.common.hlc import HybridClock
from cluster_core.common.scheduling.deadlines import in_ms, within
from cluster_core.common.scheduling.scheduler import (
    LOCK_HOLDERS,
    give_way,
    lose_priority,
    scheduler,
)
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import EntityId, GroupId, NodeId, Timestamp, id_of
from cluster_core.errors import Conflict, InternalError, KotobaError, NoLeader, RetryError
from cluster_core.graph.evaluation.decompose_transaction import FetchedState, StateRequest, show
from cluster_core.graph.evaluation.evaluate_bundle import evaluate_independent, locks_of_bundle
from cluster_core.graph.evaluation.evaluate_transaction import (
    evaluate_transaction,
    locks_of_parts,
)
from cluster_core.graph.evaluation.parts import (
    Answer,
    DropVertex,
    HoldEdges,
    LockKind,
    Part,
    PutEdge,
    PutEdgeIn,
    WriteSet,
    encode_changes,
    guards_of,
    locks_of,
)
from cluster_core.graph.model.values import encode_message, message_decoder
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.locking.claim_table import ClaimTable
from cluster_core.replication.locking.claims import Writes
from cluster_core.replication.locking.intents import Intent
from cluster_core.replication.locking.locks import Priority
from cluster_core.replication.locking.segments import (
    is_complete,
    is_segment,
    outcome_key,
    transaction_of,
)
from cluster_core.replication.messaging.methods import Method
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import Router, confirm
from cluster_core.replication.waiters import concurrently
from cluster_core.storage import keys
from cluster_core.txn.claims.write_check import require_locks, require_unclaimed
from cluster_core.txn.read_validation import (
    blocking_reader,
    conflicting_reader,
    conflicting_writer,
    read_set_among,
    relying_holder,
    require_no_starved_write,
    validate_entries,
    validate_read_set,
)
from cluster_core.txn.records import (
    CheckRequest,
    Decision,
    Prepared,
    PrepareItem,
    PrepareRequest,
    ResolveRequest,
)

__all__ = [
    "BEGIN_FLOOR",
    "CHECK",
    "LOCK_WAIT_S",
    "PARTS_PER_TURN",
    "SHOW",
    "LocksHeld",
    "Participant",
    "PartsRefused",
    "begin_floor",
    "find_leaders",
    "make_intent",
    "unblocked",
    "wait_or_die_for",
]

log = logging.getLogger("kotoba.txn")

BEGIN_FLOOR: Final = b"begin-floor"
"""Name of the state key that the sweep writes and :func:`begin_floor` reads."""

LOCK_WAIT_S: Final = 0.05
"""Maximum time that a prepare waits for a lock before it fails with Conflict. All prepares of a
request share one response, so a long wait would delay or even block the others.
"""

PARTS_PER_TURN: Final = 250
"""Parts evaluated between yields, at about 10 µs each. The parts of one group are never split."""

RESOLVED_WRITES_PER_TURN: Final = 750
APPLY_S_PER_WRITE: Final = 4e-6
"""Apply cannot give way, so the proposer of a resolution does, and accounts for its time."""

RESOLUTIONS_IN_FLIGHT: Final = 4
"""Segments whose resolution this server has proposed and not yet applied."""

FIND_LEADER_S: Final = 0.5
"""Maximum wait for a participant's leader before the whole transaction is retried."""


_encode = encode_message
_decode_prepare = message_decoder(PrepareRequest)
_decode_resolve = msgspec.msgpack.Decoder(ResolveRequest).decode

SHOW: Final = Method("txn.show", StateRequest, FetchedState, read_only=True)
CHECK: Final = Method("txn.check", CheckRequest, Decision)


class LocksHeld(Exception):
    """A conflicting lock is held on ``entity``, and the caller may wait for its release."""

    def __init__(self, entity: EntityId) -> None:
        super().__init__(entity.hex())
        self.entity = entity


class PartsRefused(Exception):
    """These ``operations`` of a bundle fail or would block.

    Clients never see this error, so it needs no leadership confirmation.
    """

    def __init__(self, operations: list[int], *, met_earlier_attempt: bool) -> None:
        super().__init__(len(operations))
        self.operations = operations
        self.met_earlier_attempt = met_earlier_attempt


async def find_leaders(
    router: Router, groups: Iterable[GroupId], deadline: float
) -> dict[GroupId, NodeId | None]:
    """Find the leaders of ``groups`` concurrently. A group maps to None if none is found soon."""
    soon = min(deadline, within(FIND_LEADER_S + router.host.slack_s))
    return await router.leaders(sorted(groups), soon)


async def unblocked[Blocked](
    blocked: dict[Blocked, asyncio.Future[None]], deadline: float, slack_s: float
) -> list[Blocked]:
    """Wait briefly for the release of locks, and return the keys whose lock was released."""
    lose_priority()
    patience_s = max(0.0, min(LOCK_WAIT_S + slack_s, deadline - asyncio.get_running_loop().time()))
    released, held = await asyncio.wait(blocked.values(), timeout=patience_s)
    for future in held:
        future.cancel()
    return [key for key, future in blocked.items() if future in released and not future.exception()]


def begin_floor(evaluation: Evaluation) -> Timestamp:
    """Return the timestamp at or below which transactions are refused without a stored refusal."""
    value = evaluation.plain(keys.state(evaluation.group, BEGIN_FLOOR))
    return 0 if value is None else int.from_bytes(value, "big")


def make_intent(
    evaluation: Evaluation,
    parts: Sequence[Part],
    *,
    transaction: bytes,
    begin: Timestamp,
    home: GroupId,
    prepared: Timestamp,
    limits: LimitConfig,
    operations: Sequence[int] = (),
    bundle: bool = False,
    claims: ClaimTable,
    claimant: int = 0,
) -> tuple[Intent, list[tuple[int, Answer]]]:
    """Evaluate ``parts`` and build the intent that locks their writes and reads.

    A part that changes nothing is also locked until the transaction is decided. Raises the errors
    of evaluation. On a lock conflict, wait-die prevents deadlock: LocksHeld if this transaction is
    the older one, Conflict if it is the younger. A write that meets one of ``claims``, other than
    those of ``claimant``, raises Outdated. A ``bundle`` raises PartsRefused for all of these.
    """
    read_set, priority = read_set_among(parts), (begin, transaction)
    detach = b"" if bundle else _detached(parts)
    owner, in_segments = transaction_of(transaction), is_segment(transaction)
    if read_set is not None:
        if read_set.locks:
            require_locks(claims, read_set, claimant)
            wait_or_die_for(relying_holder(evaluation, read_set), priority)
        if in_segments:
            validate_entries(evaluation, read_set)
        else:
            validate_read_set(evaluation, read_set, limits)
        wait_or_die_for(conflicting_writer(evaluation, read_set), priority)
    locks = (
        locks_of_bundle(parts, evaluation)
        if bundle
        else locks_of_parts(parts) + guards_of(parts, evaluation)
    )
    conflict = evaluation.locks.conflict(locks, owner)
    if bundle:
        evaluated, failed = evaluate_independent(parts, evaluation, limits)
        if conflict is not None:
            failed += _locked(evaluation, parts, transaction)
        if _is_held(evaluation, claims, evaluated.writes):
            failed += _held_against(evaluation, claims, parts, limits)
        if failed:
            raise PartsRefused(
                [operations[position] for position in failed],
                met_earlier_attempt=_has_locked_edge(evaluation, parts, transaction),
            )
    elif conflict is not None:
        _wait_or_die(*conflict, priority)
    else:
        evaluated = evaluate_transaction(parts, evaluation, limits, operations)
        require_unclaimed(claims, evaluation, evaluated.writes, claimant, detach)
        if evaluation.held:
            reader = blocking_reader(evaluation, evaluated.writes, detach, owner, begin)
            wait_or_die_for(reader, priority)
        # A write may be waiting for an earlier segment of this very transaction.
        if evaluation.waiting_writes and read_set is not None and not in_segments:
            require_no_starved_write(evaluation, read_set, begin, evaluated.writes)
    intent = Intent(
        transaction=transaction,
        begin=begin,
        prepared=prepared,
        record_group=home,
        locks=locks,
        writes=evaluated.writes,
        pointers=evaluated.pointers,
        changes=encode_changes(evaluated.changes),
        detach=detach,
        read_set=read_set,
    )
    return intent, evaluated.answers


def wait_or_die_for(other: Intent | None, priority: Priority = (0, b"")) -> None:
    """Apply wait-die against ``other``, if there is one.

    The default priority is for single-partition writes, which hold no locks and may always wait.
    """
    if other is not None:
        _wait_or_die(other.locks[0][0], (other.begin, other.transaction), priority)


def _wait_or_die(entity: EntityId, holder: Priority, own: Priority) -> NoReturn:
    if own < holder:
        raise LocksHeld(entity)
    raise Conflict("another transaction holds a conflicting lock; try again")


def _is_held(evaluation: Evaluation, claims: ClaimTable, writes: Writes) -> bool:
    """Return True if ``writes`` touch the read set or the claim of another transaction."""
    if evaluation.held and conflicting_reader(evaluation, writes) is not None:
        return True
    return bool(claims.holders) and (
        claims.blocks(writes, evaluation, 0, detaches=False)
        or claims.hold_back(writes, evaluation, 0) is not None
    )


def _held_against(
    evaluation: Evaluation, claims: ClaimTable, parts: Sequence[Part], limits: LimitConfig
) -> list[int]:
    """Return the positions of a bundle's parts for which :func:`_is_held` is true."""
    return [
        position
        for position, part in enumerate(parts)
        if _is_held(evaluation, claims, evaluate_independent([part], evaluation, limits)[0].writes)
    ]


def _locked(evaluation: Evaluation, parts: Sequence[Part], transaction: bytes) -> list[int]:
    """Return the positions of the parts that conflict with a held lock."""
    return [
        position
        for position, part in enumerate(parts)
        if evaluation.locks.conflict(locks_of(part) + guards_of([part], evaluation), transaction)
    ]


def _has_locked_edge(evaluation: Evaluation, parts: Sequence[Part], transaction: bytes) -> bool:
    """Return True if the id of a new edge is locked, as it is by another attempt to create it."""
    edges = (part for part in parts if isinstance(part, PutEdge | PutEdgeIn))
    locks = [(id_of(edge.digest), LockKind.EXCLUSIVE) for edge in edges]
    return evaluation.locks.conflict(locks, transaction) is not None


def _detached(parts: Sequence[Part]) -> EntityId:
    """Return the vertex whose edges are deleted in chunks, or ``b""``."""
    for part in parts:
        match part:
            case DropVertex(digest, chunked=True) | HoldEdges(digest):
                return id_of(digest)
    return b""


def _work_of(parts: Sequence[Part]) -> int:
    """Estimate the work in units of parts. Predicate reads get a fixed estimate."""
    read_set = read_set_among(parts)
    work = sum(part.weight if type(part) is WriteSet else 1 for part in parts)
    if read_set is None:
        return work
    sifting = PARTS_PER_TURN // 4 if read_set.sieves else 0
    return work + len(read_set.entries) + len(read_set.lists) + sifting


def _outcome_of_share(segments: list[Intent], stored: bytes | None, commit: Timestamp) -> Timestamp:
    """Return the outcome of a partition's ``segments``, given the home's decision ``commit``.

    The two differ only after a disaster recovery has cut the log of the home or of this partition.
    """
    if stored is not None:
        return int.from_bytes(stored, "big")
    if commit and segments and not is_complete(segments):
        log.warning(
            "discarding one partition's share of transaction %s, because some of it was lost",
            transaction_of(segments[0].transaction).hex(),
        )
        return 0
    return commit


@dataclass
class _Round:
    """Progress of one prepare request: responses, unapplied proposals and lock waits."""

    answers: list[Prepared | None]
    proposed: list[tuple[asyncio.Future[Timestamp], list[int]]] = field(default_factory=list)
    """Each log entry, and the positions of the items that it prepares."""
    waiting: dict[int, asyncio.Future[None]] = field(default_factory=dict)


class Participant:
    """Serves prepare, resolve and recovery requests for the groups that this server leads."""

    def __init__(self, router: Router, clock: HybridClock, config: ClusterConfig) -> None:
        self._router = router
        self._clock = clock
        self._config = config
        self._resolving = asyncio.Semaphore(RESOLUTIONS_IN_FLIGHT)
        self._pacing = asyncio.Lock()
        router.rpc.handle("txn.prepare", self._serve_prepare)
        router.rpc.handle("txn.resolve", self._serve_resolve)
        router.rpc.serve(CHECK, self._serve_check)
        router.rpc.serve(SHOW, self._serve_show)

    # Prepare.

    async def prepare(self, items: Sequence[PrepareItem], deadline: float) -> list[Prepared]:
        """Log the intents of ``items``. A response without an error means that one is applied."""
        round_ = _Round(answers=[None] * len(items))
        try:
            await self._prepare_all(items, round_, deadline)
            await self._until_applied(round_)
        finally:
            for proposal, _ in round_.proposed:
                proposal.cancel()
        answers = [answer for answer in round_.answers if answer is not None]
        assert len(answers) == len(items)
        return answers

    async def _until_applied(self, round_: _Round) -> None:
        for proposal, positions in round_.proposed:
            try:
                await proposal
            except KotobaError as error:  # whatever the outcome, the coordinator aborts and retries
                for position in positions:
                    round_.answers[position] = Prepared(0, NoLeader(error.detail).fields())

    async def _prepare_all(
        self, items: Sequence[PrepareItem], round_: _Round, deadline: float
    ) -> None:
        todo = list(range(len(items)))
        while todo:
            by_group: dict[GroupId, list[int]] = {}
            for position in todo:
                by_group.setdefault(items[position].group, []).append(position)
            time_slice = TimeSlice(PARTS_PER_TURN, queue=LOCK_HOLDERS)
            for group, positions in by_group.items():
                await time_slice.yield_if_used_up()
                time_slice.work += sum(_work_of(items[position].parts) for position in positions)
                await self._prepare_group(group, positions, items, round_, deadline)
            todo = await self._locks_released(round_, deadline)

    async def _prepare_group(
        self,
        group: GroupId,
        positions: list[int],
        items: Sequence[PrepareItem],
        round_: _Round,
        deadline: float,
    ) -> None:
        prepared: list[int] = []
        failed: dict[int, KotobaError] = {}
        try:
            replica, evaluation = self._router.leading(group)
            draft = replica.draft()
            for position in positions:
                try:
                    round_.answers[position] = self.prepare_item(
                        replica, evaluation, draft, items[position]
                    )
                    prepared.append(position)
                except LocksHeld as held:
                    round_.waiting[position] = evaluation.locks.released(held.entity)
                except PartsRefused as refused:
                    why = Conflict("some edges of this bundle must be executed individually")
                    why.met_earlier_attempt = refused.met_earlier_attempt
                    round_.answers[position] = Prepared(0, why.fields(), refused=refused.operations)
                except KotobaError as error:
                    failed[position] = error
            if draft:
                round_.proposed.append((replica.propose(draft, deadline), prepared))
            if failed or (prepared and not draft):  # a repeated prepare may still be in flight
                await confirm(replica)
        except RetryError as error:
            # This leader may have been deposed, so even the errors that evaluation reported
            # are unreliable.
            for position in positions:
                waiter = round_.waiting.pop(position, None)
                if waiter is not None:
                    waiter.cancel()
                failed[position] = error
        for position, failure in failed.items():
            round_.answers[position] = Prepared(0, failure.fields())

    def prepare_item(
        self, replica: Replica, evaluation: Evaluation, draft: Draft, item: PrepareItem
    ) -> Prepared:
        """Add the intent of ``item`` to ``draft``. Raises as :func:`make_intent` does."""
        known = evaluation.intent(item.transaction)
        if known is not None:
            return Prepared(known.prepared)
        if evaluation.plain(keys.refusal(item.group, transaction_of(item.transaction))) is not None:
            raise Conflict("this transaction was aborted; try again")
        if item.begin <= begin_floor(evaluation):
            raise Conflict("this transaction began too long ago; try again")
        replica.require_open()
        prepared = self._clock.now()
        intent, answers = make_intent(
            evaluation,
            item.parts,
            transaction=item.transaction,
            begin=item.begin,
            home=item.home,
            prepared=prepared,
            limits=self._config.limits,
            operations=item.operations,
            bundle=item.bundle,
            claims=replica.scope.claims,
            claimant=item.owner,
        )
        draft.advance(prepared)
        draft.prepare(intent)
        return Prepared(prepared, None, answers)

    async def _locks_released(self, round_: _Round, deadline: float) -> list[int]:
        """Wait briefly for the locks that block items, and return the positions to retry."""
        if not round_.waiting:
            return []
        waiting, round_.waiting = round_.waiting, {}
        error = Conflict("another transaction holds a conflicting lock; try again")
        for position in waiting:
            round_.answers[position] = Prepared(0, error.fields())
        return await unblocked(waiting, deadline, self._router.host.slack_s)

    async def _serve_prepare(self, peer: NodeId, body: bytes) -> bytes:
        request = _decode_prepare(body)
        answers = await self.prepare(request.items, in_ms(request.timeout_ms))
        self._router.rpc.reply(peer, request.notify, b"")
        return _encode(answers)

    # Resolve.

    async def resolve(
        self,
        items: Sequence[tuple[GroupId, bytes, Timestamp, Timestamp]],
        deadline: float,
        *,
        holding: bool = False,
    ) -> set[GroupId]:
        """Commit or discard intents and wait until that is applied.

        Returns the groups that may remain unresolved, such as those not led here. Aborting a
        transaction that has no intent here logs a refusal, because its prepare may still be in
        flight. With ``holding``, the writes become versions but the intents keep their locks on the
        edges of a deleted vertex.
        """
        resolve = self._resolve_writes if holding else self._resolve_group
        by_group: dict[GroupId, list[tuple[bytes, Timestamp, Timestamp]]] = {}
        for group, transaction, begin, commit in items:
            by_group.setdefault(group, []).append((transaction, begin, commit))
        unresolved: set[GroupId] = set()

        async def resolve_in(group: GroupId) -> None:
            try:
                await resolve(group, by_group[group], deadline)
            except KotobaError as error:
                log.debug(
                    "resolving intents in group %d failed, will retry: %s", group, error.detail
                )
                unresolved.add(group)

        async def resolve_paced(groups: list[GroupId]) -> None:
            await self._pace()
            await concurrently([resolve_in(group) for group in groups])

        if len(by_group) > 1 and len(steps := self._in_steps(by_group)) > 1:
            await concurrently([resolve_paced(groups) for groups in steps])
        else:
            await concurrently([resolve_in(group) for group in by_group])
        return unresolved

    def _in_steps(
        self, by_group: dict[GroupId, list[tuple[bytes, Timestamp, Timestamp]]]
    ) -> list[list[GroupId]]:
        """Cut the groups into lists whose intents take about one slice to apply."""
        steps: list[list[GroupId]] = []
        room = 0
        for group, decided in by_group.items():
            if room <= 0:
                steps.append([])
                room = RESOLVED_WRITES_PER_TURN
            steps[-1].append(group)
            if (replica := self._router.replicas.get(group)) and replica.evaluation:
                for transaction, _, commit in decided:
                    if commit and (intent := replica.evaluation.intent(transaction)):
                        room -= len(intent.writes)
        return steps

    async def _pace(self) -> None:
        """Wait for the turn to propose one slice of resolutions."""
        lose_priority()
        async with self._pacing:
            await give_way(LOCK_HOLDERS)
            scheduler().earn(RESOLVED_WRITES_PER_TURN * APPLY_S_PER_WRITE)

    async def _resolve_group(
        self, group: GroupId, decided: list[tuple[bytes, Timestamp, Timestamp]], deadline: float
    ) -> None:
        replica, evaluation = self._router.leading(group)
        for transaction, _, commit in decided:
            intent = evaluation.intent(transaction)
            if intent is not None and 0 < commit < intent.prepared:
                raise InternalError("the commit timestamp precedes the prepare timestamp")
        segmented = [(one, commit) for one, _, commit in decided if one in evaluation.segments]
        draft = replica.draft()
        draft.advance(self._clock.now())
        for transaction, begin, commit in decided:
            intent = evaluation.intent(transaction)
            if intent is not None:
                draft.resolve(intent, commit)
            elif not commit:
                self._refuse(evaluation, draft, transaction, begin)
        if draft:
            await replica.propose(draft, deadline)
        else:
            await confirm(replica)
        for transaction, commit in segmented:
            await self._resolve_segments(group, transaction, commit, holding=False)

    async def _resolve_writes(
        self, group: GroupId, decided: list[tuple[bytes, Timestamp, Timestamp]], deadline: float
    ) -> None:
        replica, evaluation = self._router.leading(group)
        draft = replica.draft()
        draft.advance(self._clock.now())
        for transaction, _, commit in decided:
            intent = evaluation.intent(transaction)
            if intent is not None and intent.detach and intent.writes:
                draft.resolve_writes(intent, commit)
        if draft:
            await replica.propose(draft, deadline)
        for transaction, _, commit in decided:
            if transaction in evaluation.segments:
                await self._resolve_segments(group, transaction, commit, holding=True)

    async def _resolve_segments(
        self, group: GroupId, transaction: bytes, commit: Timestamp, *, holding: bool
    ) -> None:
        """Resolve a transaction's segments, each in a log entry of its own.

        This continues after the caller has timed out. Concurrent calls share the work. With
        ``holding``, the segments that lock the edges of a hub remain. They have no writes.
        """
        key = outcome_key(group, transaction)
        while True:
            async with self._resolving:
                if commit and transaction in self._router.leading(group)[1].segments:
                    await self._pace()
                replica, evaluation = self._router.leading(group)
                segments = evaluation.segments.of(transaction)
                stored = evaluation.plain(key)
                outcome = _outcome_of_share(segments, stored, commit)
                todo = (one for one in segments if not (holding and outcome and one.detach))
                segment = next(todo, None)
                if segment is None:
                    break
                draft = replica.draft()
                draft.advance(self._clock.now())
                draft.resolve(segment, outcome)
                if stored is None and len(segments) > 1:
                    draft.put(key, outcome.to_bytes(8, "big"))
                elif stored is not None and len(segments) == 1:
                    draft.delete(key)
                await replica.propose(draft, in_ms(self._config.limits.timeout_ms))
        await confirm(replica)  # another call's last entry may still be in flight

    def _refuse(
        self, evaluation: Evaluation, draft: Draft, transaction: bytes, begin: Timestamp
    ) -> None:
        key = keys.refusal(evaluation.group, transaction)
        if begin > begin_floor(evaluation) and evaluation.plain(key) is None:
            draft.put(key, begin.to_bytes(8, "big"))

    async def _serve_resolve(self, peer: NodeId, body: bytes) -> bytes:
        deadline = in_ms(self._config.limits.timeout_ms)
        request = _decode_resolve(body)
        unresolved = await self.resolve(request.items, deadline, holding=request.holding)
        return _encode(sorted(unresolved))

    # State for decomposition.

    def show(self, want: StateRequest) -> FetchedState:
        """Read the requested state. Raises NoLeader if this server does not lead the group."""
        _, evaluation = self._router.leading(want.group)
        return show(want, evaluation, self._config.limits)

    async def _serve_show(self, peer: NodeId, want: StateRequest) -> FetchedState:
        return self.show(want)

    # Recovery of staged transactions.

    async def check(self, request: CheckRequest, deadline: float) -> bool:
        """Return True if the transaction is prepared here at or below ``commit``.

        Otherwise log a refusal before returning False, so that it can never be prepared.
        """
        replica, evaluation = self._router.leading(request.group)
        intent = evaluation.intent(request.transaction)
        if intent is not None and intent.prepared <= request.commit:
            await confirm(replica)
            return True
        draft = replica.draft()
        draft.advance(self._clock.now())
        if intent is None:
            self._refuse(evaluation, draft, request.transaction, request.begin)
        else:
            draft.resolve(intent, 0)
            self._refuse(evaluation, draft, request.transaction, request.begin)
        if draft:
            await replica.propose(draft, deadline)
        else:
            await confirm(replica)
        return False

    async def _serve_check(self, peer: NodeId, request: CheckRequest) -> Decision:
        deadline = in_ms(self._config.limits.timeout_ms)
        prepared = await self.check(request, deadline)
        return Decision(1 if prepared else 0)
