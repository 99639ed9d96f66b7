"""Merge (upsert) execution: resolves keyed operations into plain ones, with optimistic retry.

A lookup may be stale by the time of the write. The write therefore locks the key, and fails if its
owner has changed or its index was dropped meanwhile. The lookup is then repeated until a write
succeeds. Only definite failures are retried, because repeating a merge with an unknown outcome
could overwrite another client's later write.

Operations on one subject (``subject_of``) take effect in their order. A round leaves out those
behind one that is not sent, or that is sent as a creation, which may turn out to be an update. The
executor keeps the order of the rest. A creation that fails also answers the following merges that
would fail for the same reason.
"""

import asyncio
from collections import deque
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from cluster_core.catalog.schema.indexes import IndexTable
from cluster_core.catalog.schema.key_resolver import KeyResolver
from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import Random
from cluster_core.common.scheduling.deadlines import left_ms, within
from cluster_core.common.scheduling.scheduler import give_way
from cluster_core.common.types import Digest
from cluster_core.coordinator.write.assembly import CREATIONS_PER_TURN, Found
from cluster_core.coordinator.write.delivery import Delivery, Outcome
from cluster_core.coordinator.write.pending_writes import Between, Led, PendingWrites
from cluster_core.errors import (
    AlreadyExists,
    Conflict,
    CutOff,
    InvalidRequest,
    KeyMoved,
    KotobaError,
    NotFound,
    Overloaded,
    RequestError,
    RetryError,
)
from cluster_core.graph.evaluation.keyed_operations import (
    FindingOperation,
    MergeEdge,
    MergeNode,
    NodeKey,
    check_keyed_operation,
    edge_creation,
    edge_update,
    node_creation,
    node_update,
    subject_of,
    with_found,
)
from cluster_core.graph.indexes.unique import UniqueKey, partition_of_key
from cluster_core.graph.model.blocks import NONCE_BYTES, encode_content
from cluster_core.graph.model.cid import parse_cid
from cluster_core.graph.model.values import encode_message, invalid
from cluster_core.graph.requests.nonces import home_partition, place_among
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    Operation,
    OperationResult,
    TransactionResult,
    UpdateEdge,
    UpdateNode,
)
from cluster_core.graph.requests.validation import check_size
from cluster_core.txn.items import Item
from cluster_core.txn.key_owners import KeyOwners

__all__ = ["KEYS_PER_TURN", "LATE", "PAUSE_S", "Merges", "TransactionLookups"]

PAUSE_S = 0.005
"""Pause before a lookup is repeated."""

AT_ONCE: Final = 1_000
"""Operations executed together. Most are transactions that finish together, so if 10,000 ran at
once and timed out, all their outcomes would be unknown.
"""

LOOK_S: Final = 0.2
"""Maximum time that a round's operations wait for each other's key lookups. It doubles after
a round in which none succeeded, or slow servers would repeat them until the deadline.
"""

OWN_REFUSALS: Final = 10
"""Times in a row that a merge's creation may lose its key to the same vertex which the lookup did
not find. Beyond that, the conflict must come from another operation of the transaction on the new
vertex.
"""

FAILURES_KEPT: Final = 16
"""The latest failed creations of a subject, with which its next merge is compared."""

KEYS_PER_TURN: Final = 200
"""Operations whose keys are computed between yields, at about 10 µs each."""


@dataclass(slots=True)
class _MergeState:
    """The execution state of one keyed operation."""

    asked: FindingOperation
    subject: Hashable = None
    keys: list[UniqueKey] = field(default_factory=list)
    """Its unique keys, in the order of ``node_keys``."""
    edge: Digest = b""
    """The existing edge that an edge merge has found."""
    is_ambiguous: bool = False
    """True if other edges matched too."""
    refused: str = ""
    """The CID of the vertex that last conflicted with the merge. It may be the merge's own target,
    created concurrently.
    """
    refusals: int = 0
    """The number of consecutive conflicts with that vertex."""
    timeout_error: KotobaError = field(default_factory=lambda: Conflict(LATE))
    """The error to report at the deadline."""
    outcome: Outcome | None = None
    is_held_back: bool = False

    def follow(self, earlier: _MergeState) -> None:
        """Learn from an operation on the same subject, which has held this one back for a round.

        If the client may repeat that one, this one fails too, since it would be overwritten.
        """
        outcome, self.timeout_error = earlier.outcome, earlier.timeout_error
        if isinstance(outcome, RetryError):
            self.outcome = outcome
        elif isinstance(self.asked.operation, MergeEdge):
            self.edge = outcome.digest if isinstance(outcome, OperationResult) else earlier.edge
            self.is_ambiguous = earlier.is_ambiguous


class _Chain:
    """The operations that are held back behind ``head``, which has the same subject."""

    def __init__(self, head: _MergeState) -> None:
        self.head = head
        self.waiting: deque[_MergeState] = deque()
        self._failures: deque[tuple[FindingOperation, RequestError]] = deque(maxlen=FAILURES_KEPT)

    def advance(self, was_creation: bool) -> None:
        """Release operations after a round: one at a time while creations fail, or else all."""
        head = self.head
        if was_creation and head.outcome is None and head.refused:
            return
        if not (was_creation and isinstance(head.outcome, RequestError)):
            while self.waiting:
                self._release().follow(head)
            return
        self._failures.append((head.asked, head.outcome))
        while self.waiting and self.head.outcome is not None:
            self.head = self._release()
            self.head.outcome = self._known_failure(self.head.asked)

    def _known_failure(self, operation: FindingOperation) -> RequestError | None:
        for failed, error in self._failures:
            if _fails_alike(failed.operation, operation.operation, error):
                return error
        return None

    def _release(self) -> _MergeState:
        state = self.waiting.popleft()
        state.is_held_back = False
        return state


def _fails_alike(failed: object, merge: object, error: RequestError) -> bool:
    """Return True if the creation for ``merge`` has what made that for ``failed`` fail."""
    if isinstance(failed, MergeEdge) and isinstance(merge, MergeEdge):
        lacks_end = isinstance(error, NotFound)
        return lacks_end or encode_message(failed) == encode_message(merge)
    if not (isinstance(failed, MergeNode) and isinstance(merge, MergeNode)):
        return False
    first, second = node_creation(failed), node_creation(merge)
    names = {*first.properties, *second.properties}
    if isinstance(error, AlreadyExists):
        names = error.extra.get("properties", names)
    return first.labels == second.labels and all(
        encode_content(first.properties.get(name)) == encode_content(second.properties.get(name))
        for name in names
    )


class Merges:
    """Executes keyed operations outside a transaction, repeating stale lookups."""

    def __init__(
        self,
        indexes: IndexTable,
        owners: KeyOwners,
        delivery: Delivery,
        limits: LimitConfig,
        partitions: Partitions,
        random: Random,
    ) -> None:
        self._indexes = indexes
        self.owners = owners
        self._delivery = delivery
        self.limits = limits
        self._partitions = partitions
        self._random = random

    async def each(
        self, asked: Sequence[FindingOperation], eventual: bool, deadline: float
    ) -> list[Outcome]:
        """Execute the operations independently and return their outcomes in order."""
        tries = [_MergeState(one) for one in asked]
        repeatable: dict[Hashable, RetryError] = {}
        for at in range(0, len(tries), AT_ONCE):
            portion = tries[at : at + AT_ONCE]
            if at and asyncio.get_running_loop().time() >= deadline:
                for one in portion:
                    one.timeout_error = Overloaded(
                        "the operation did not start before the deadline; try again"
                    )
                continue
            for one in portion if repeatable else ():
                one.outcome = repeatable.get(subject_of(one.asked))
            await self._try([one for one in portion if one.outcome is None], eventual, deadline)
            for one in portion:
                if isinstance(one.outcome, RetryError) and one.subject is not None:
                    repeatable[one.subject] = one.outcome
        return [one.outcome or one.timeout_error for one in tries]

    async def _try(self, tries: list[_MergeState], eventual: bool, deadline: float) -> None:
        await self._find_keys(tries, deadline)
        look_s, chains = LOOK_S, dict[Hashable, _Chain]()
        while left := _runnable(tries):
            if not await self._round(left, chains, eventual, look_s, deadline):
                look_s = max(LOOK_S, min(2 * look_s, left_ms(deadline) / 2_000))
            if asyncio.get_running_loop().time() >= deadline:
                break
            if _runnable(left):
                await asyncio.sleep(PAUSE_S)

    async def _find_keys(self, tries: list[_MergeState], deadline: float) -> None:
        finder = self.finder()
        for number, one in enumerate(tries, 1):
            if number % KEYS_PER_TURN == 0:
                await give_way()
            one.subject = subject_of(one.asked)
            try:
                one.keys = await _keys_of(one.asked, finder, deadline)
            except KotobaError as error:
                one.outcome = error

    def finder(self) -> KeyResolver:
        return KeyResolver(self._indexes)

    async def _round(
        self,
        tries: list[_MergeState],
        chains: dict[Hashable, _Chain],
        eventual: bool,
        look_s: float,
        deadline: float,
    ) -> bool:
        """Look up the keys and execute the operations. Return False if none could be sent."""
        soon = min(deadline, within(look_s))
        owners = await self.owners.each([key for one in tries for key in one.keys], soon)
        sent: list[tuple[_MergeState, Item]] = []
        hindered: list[_MergeState] = []
        undecided: dict[Hashable, _MergeState] = {}
        creating: set[Hashable] = set()
        for number, one in enumerate(tries, 1):
            if number % CREATIONS_PER_TURN == 0:
                await give_way()
            if one.subject is not None and one.subject in undecided:
                if one.subject not in chains:
                    chains[one.subject] = _Chain(undecided[one.subject])
                chains[one.subject].waiting.append(one)
                one.is_held_back = True
                continue
            try:
                sent.append((one, item := self._item(one, owners)))
                if isinstance(item.operation, CreateNode | CreateEdge):
                    undecided[one.subject] = one
                    creating.add(one.subject)
            except CutOff as error:
                one.outcome = error
            except RetryError as error:
                one.timeout_error = error
                hindered.append(one)
                undecided[one.subject] = one
            except KotobaError as error:
                one.outcome = error
        outcomes = await self._delivery.each([item for _, item in sent], eventual, deadline)
        for (one, item), outcome in zip(sent, outcomes, strict=True):
            if isinstance(outcome, OperationResult):
                one.outcome = one.asked.answer(outcome)
            elif (
                item.found
                and isinstance(item.operation, UpdateNode)
                and isinstance(outcome, NotFound)
            ):
                continue  # an earlier merge may create the node again
            elif not _is_lookup_stale(one, item.operation, outcome):
                one.outcome = outcome
        for subject, chain in list(chains.items()):
            chain.advance(subject in creating)
            if not chain.waiting:
                del chains[subject]
        await self._find_keys(hindered, deadline)  # an index may have been recreated
        return bool(sent)

    def _item(self, one: _MergeState, owners: Mapping[UniqueKey, Digest | KotobaError]) -> Item:
        """Build the plain operation from the keys' owners.

        Raises a lookup's error, NotFound if a key that is not being merged has no owner, and
        InvalidRequest for an ambiguous edge merge.
        """
        asked, found = one.asked, list[tuple[UniqueKey, Digest]]()
        for key in one.keys:
            owner = owners[key]
            if isinstance(owner, KotobaError):
                raise owner
            found.append((key, owner))
        merge = asked.operation
        if isinstance(merge, MergeNode):
            ((key, owner),) = found
            return (
                self._creation(merge, key)
                if not owner
                else self._placed(node_update(merge, owner), found)
            )
        if one.is_ambiguous and asked.needs_one_edge:
            raise _ambiguous_merge()
        fields = {}
        for field_name, (_, owner) in zip(sorted(asked.keys), found, strict=True):
            if not owner:
                raise key_not_found(asked.keys[field_name], field_name)
            fields[field_name] = owner
        return self._placed(_as_executed(with_found(merge, fields), one.edge), found)

    def _creation(self, merge: MergeNode, key: UniqueKey) -> Item:
        """Create the vertex in its key's partition, so that both writes are one log entry."""
        creation, there = node_creation(merge), partition_of_key(key, self._partitions)
        nonce = self._random.randbytes(NONCE_BYTES)
        made = place_among(creation, (there,), nonce, self._partitions)
        check_size(made.block, self.limits)
        found = ((key, b""),)
        return Item(there, creation, made.nonce, digest=made.digest, block=made.block, found=found)

    def _placed(self, operation: Operation, found: list[tuple[UniqueKey, Digest]]) -> Item:
        is_creation = isinstance(operation, CreateNode | CreateEdge)
        nonce = self._random.randbytes(NONCE_BYTES) if is_creation else b""
        home = home_partition(operation, nonce, self._partitions)
        if home is None:
            why = "is required if a node is identified by a key"
            raise invalid([{"where": "source_cid", "why": why}])
        return Item(home, operation, nonce, found=tuple(found))


_Merged = tuple[Between, bytes]
"""The label and ends of a merged edge, and its encoded key."""


class TransactionLookups:
    """Resolves the keyed operations of one transaction, keeping state across its retries."""

    def __init__(
        self, merges: Merges, operations: Sequence[BatchOperation | FindingOperation]
    ) -> None:
        self._merges = merges
        self._operations = operations
        self._tries: dict[int, _MergeState] = {}
        """The state of each node merge, by operation index."""
        self._merged: dict[int, _Merged] = {}
        """The identity of each edge merge, by operation index."""
        self._edges: dict[tuple[int, _Merged], Digest] = {}
        """The existing edge found by each merge. Kept per merge, as a deletion may come between."""
        self._matched: dict[tuple[int, _Merged], Literal["one", "several"]] = {}
        """The number of edges that an edge merge has itself found."""
        self._created_by: dict[str, _Merged] = {}
        """The identity of the merge behind each edge that a merge creates, by the edge's ref."""
        self._executed: list[BatchOperation] = []
        self.may_differ = any(isinstance(one, FindingOperation) for one in operations)
        """True if a retry of the request may resolve to different operations."""
        self.were_sent = False
        """True once the operations were sent to their home, whose errors depend on the graph."""

    async def resolve(self, deadline: float) -> tuple[Sequence[BatchOperation], Found]:
        """Return the plain operations and their key lookups. Errors carry an ``index``."""
        finder = self._merges.finder()
        indexes = range(len(self._operations))
        keys = [await self._keys_of(index, finder, deadline) for index in indexes]
        asked = {
            key: node_key
            for one, ones in zip(self._operations, keys, strict=True)
            if isinstance(one, FindingOperation)
            for key, node_key in zip(ones, one.node_keys(), strict=True)
        }
        owners = await self._merges.owners.find(asked, deadline)
        pending_writes = PendingWrites(asked, owners)
        found: dict[int, Led] = {}
        self._executed, self._created_by = [], {}
        for index, one in enumerate(self._operations):
            if isinstance(one, FindingOperation):
                resolved, found[index] = self._resolved(
                    one, keys[index], owners, pending_writes, index
                )
            else:
                resolved = one
            try:
                self._executed.append(pending_writes.note(resolved, _own_ref(index)))
            except KotobaError as error:
                error.extra["index"] = index
                raise
        return self._executed, found

    async def _keys_of(self, index: int, finder: KeyResolver, deadline: float) -> list[UniqueKey]:
        one = self._operations[index]
        if not isinstance(one, FindingOperation):
            return []
        try:
            check_keyed_operation(one, self._merges.limits, f"operations.{index}")
            return await _keys_of(one, finder, deadline)
        except KotobaError as error:
            error.extra["index"] = index
            raise

    def _resolved(
        self,
        asked: FindingOperation,
        keys: Sequence[UniqueKey],
        owners: Mapping[UniqueKey, Digest],
        pending_writes: PendingWrites,
        index: int,
    ) -> tuple[BatchOperation, Led]:
        merge, refs = asked.operation, dict(asked.refs)
        if isinstance(merge, MergeNode):
            (key,) = keys
            holder = pending_writes.holder(key)
            if not holder:
                creation = BatchOperation(node_creation(merge), asked.ref or _own_ref(index), refs)
                return creation, ((key, owners[key]),)
            if isinstance(holder, str):
                refs["cid"] = holder
                return BatchOperation(node_update(merge, b""), asked.ref, refs), ()
            return BatchOperation(node_update(merge, holder), asked.ref, refs), pending_writes.led(
                key
            )
        fields: dict[str, Digest] = {}
        found: Led = ()
        for name, key in zip(sorted(asked.keys), keys, strict=True):
            holder = pending_writes.holder(key)
            if isinstance(holder, str):
                refs[name] = holder
            elif owners[key]:  # use the initial owner, so that two vertices can swap keys
                fields[name] = owners[key]
                found += ((key, owners[key]),)
            else:
                raise key_not_found(asked.keys[name], name, index=index)
        operation = with_found(merge, fields)
        if isinstance(operation, MergeEdge):
            return self._merged_edge(operation, asked, refs, pending_writes, index), found
        return BatchOperation(operation, asked.ref, refs), found

    def _merged_edge(
        self,
        merge: MergeEdge,
        asked: FindingOperation,
        refs: dict[str, str],
        pending_writes: PendingWrites,
        index: int,
    ) -> BatchOperation:
        """Update an edge created by this transaction or an existing edge, or else create one.

        Only a creation counts the matches. So a merge that needs the edge of another kind of
        operation to be the only match is first sent as a creation, which fails.
        """
        ref = asked.ref
        creation = BatchOperation(edge_creation(merge), ref, refs)
        between = pending_writes.between(creation)
        self._merged[index] = merged = (between, encode_content(merge.key))
        matched = self._matched.get((index, merged))
        if asked.needs_one_edge and matched == "several":
            error = _ambiguous_merge()
            error.extra["index"] = index
            raise error
        if made := pending_writes.edges(between, merge.key):
            is_counted = matched or [*map(self._created_by.get, made)] == [merged]
            if asked.needs_one_edge and not is_counted:
                return creation
            return BatchOperation(UpdateEdge(b"", merge.properties), ref, {"cid": made[0]})
        if edge := self._edges.get((index, merged)):
            hint = {field: name for field, name in refs.items() if field == "source_cid"}
            return BatchOperation(edge_update(merge, edge), ref, hint)
        self._created_by[ref or _own_ref(index)] = merged
        return creation

    def answer(self, result: TransactionResult) -> TransactionResult:
        """Return ``result`` as the caller receives it, with a MergeResult for each merge."""
        results = [
            one.answer(done) if isinstance(one, FindingOperation) else done
            for one, done in zip(self._operations, result.results, strict=True)
        ]
        return TransactionResult(results, result.timestamp)

    def is_lookup_stale(self, error: KotobaError) -> bool:
        """Return True if ``error`` shows a stale lookup, so the operations must be resolved
        again.
        """
        index = error.extra.get("index", 0)
        asked = self._operations[index]
        if isinstance(error, KeyMoved):
            return True
        if not isinstance(asked, FindingOperation):
            return False
        executed = self._executed[index].operation
        if isinstance(asked.operation, MergeEdge):
            return self._is_edge_lookup_stale(index, executed, error)
        return _is_lookup_stale(self._tries.setdefault(index, _MergeState(asked)), executed, error)

    def _is_edge_lookup_stale(self, index: int, executed: Operation, error: KotobaError) -> bool:
        if isinstance(error, AlreadyExists):
            alike, ambiguous = error.extra["alike"], set(error.extra.get("ambiguous", ()))
            for at in alike:
                self._matched[at, self._merged[at]] = "several" if at in ambiguous else "one"
            self._note_edges({at: parse_cid(cid) for at, cid in alike.items()})
            return True
        gone = isinstance(error, NotFound) and isinstance(executed, UpdateEdge)
        if not gone or not self._edges.get((index, self._merged[index])):
            return False
        self._matched.pop((index, self._merged[index]), None)
        self._note_edges({index: b""})
        return True

    def _note_edges(self, found: Mapping[int, Digest]) -> None:
        """Record the edges that merges found, or ``b""`` for none.

        A finding probably holds for identical later merges too, but says nothing about earlier
        ones. After an ambiguous finding, a merge that needs one edge counts for itself.
        """
        latest: dict[_Merged, int] = {}
        for index, merged in sorted(self._merged.items()):
            if index in found:
                latest[merged] = index
            if (finder := latest.get(merged)) is None:
                continue
            asked = self._operations[index]
            assert isinstance(asked, FindingOperation)
            if asked.needs_one_edge and self._matched.get((finder, merged)) == "several":
                self._edges.pop((index, merged), None)
            else:
                self._edges[index, merged] = found[finder]


def _runnable(states: list[_MergeState]) -> list[_MergeState]:
    return [state for state in states if state.outcome is None and not state.is_held_back]


async def _keys_of(
    asked: FindingOperation, finder: KeyResolver, deadline: float
) -> list[UniqueKey]:
    return [(await finder.find(one, deadline))[0] for one in asked.node_keys()]


def _own_ref(index: int) -> str:
    """Return an internal ref for an operation. Client refs never begin with NUL."""
    return f"\0{index}"


def _as_executed(operation: Operation | MergeEdge, edge: Digest) -> Operation:
    if isinstance(operation, MergeEdge):
        return edge_update(operation, edge) if edge else edge_creation(operation)
    return operation


LATE: Final = "concurrent writes kept changing the matched entities; try again"


def _is_lookup_stale(one: _MergeState, executed: Operation, outcome: Outcome) -> bool:
    """Return True if ``outcome`` shows a stale lookup that must be repeated."""
    merge = one.asked.operation
    if isinstance(outcome, KeyMoved):
        return True
    if isinstance(merge, MergeNode):
        if isinstance(outcome, AlreadyExists):
            if "existing" not in outcome.extra:
                return False  # the conflict is within the same transaction
            existing = outcome.extra["existing"]
            one.refusals = one.refusals + 1 if one.refused == existing else 1
            one.refused = existing
            own = (merge.label, sorted(merge.key))
            is_own = own == (outcome.extra.get("label"), outcome.extra.get("properties"))
            return one.refusals <= (OWN_REFUSALS if is_own else 1)
        return isinstance(outcome, NotFound)
    if isinstance(merge, MergeEdge):
        if isinstance(outcome, AlreadyExists):
            one.edge = parse_cid(outcome.extra["existing"])
            one.is_ambiguous = outcome.extra.get("is_ambiguous", False)
            return True
        if isinstance(outcome, NotFound) and isinstance(executed, UpdateEdge):
            one.edge, one.is_ambiguous = b"", False
            return True
    return False


def _ambiguous_merge() -> InvalidRequest:
    why = (
        "several parallel edges match; name a property that distinguishes them, "
        "or change them all with Cypher's MERGE"
    )
    return invalid([{"where": "key", "why": why}])


def key_not_found(node_key: NodeKey, where: str, **extra: Any) -> NotFound:
    """Build the error for a key that has no owner."""
    detail = f"there is no {node_key.label} with {node_key.told()}"
    return NotFound(detail, where=where, **extra)
