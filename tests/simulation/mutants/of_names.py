"""Mutants of id collision handling. Keys identify an entity by a prefix of its digest."""

from collections.abc import Sequence
from typing import Any

import pytest

from cluster_core.common.partitions import Partitions
from cluster_core.common.ports import DATA, Batch
from cluster_core.common.types import ID_BYTES, Digest, Timestamp
from cluster_core.coordinator.write import assembly, delivery
from cluster_core.errors import Conflict, NameTaken
from cluster_core.graph.evaluation import evaluate, evaluate_transaction
from cluster_core.graph.evaluation.parts import Lock, Part, PutEdge, locks_of
from cluster_core.graph.requests import nonces
from cluster_core.graph.requests.nonces import Creation, create
from cluster_core.graph.requests.operations import CreateEdge, CreateNode
from cluster_core.replication.command import Command
from cluster_core.replication.evaluation import Evaluation
from cluster_core.replication.replica import Replica
from cluster_core.storage import keys
from cluster_core.txn import executor, participant, two_phase_commit
from cluster_core.txn.participant import LocksHeld
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.names import create_under_taken_names, name_what_never_was
from tests.simulation.schedules.requests import create_again_with_its_nonce

__all__ = ["MUTANTS"]

AREA = "Writes"
CROWDED = Whole(Plan(seconds=4, ids=600))
"""A run with a small id space, so that CID prefixes collide."""


def overwrites_colliding_ids(patch: pytest.MonkeyPatch) -> None:
    """A creation checks only for its own earlier attempt and overwrites any other entity."""

    def careless(view: Evaluation, key: bytes, digest: Digest) -> tuple[Timestamp, bytes] | None:
        return view.newest(key) if view.owner(key) == digest else None

    patch.setattr(evaluate, "_earlier", careless)


def locks_whole_digests(patch: pytest.MonkeyPatch) -> None:
    """New edges with colliding ids take different locks and are prepared concurrently.

    The digest's suffix stands for the whole digest, since an intent with a longer lock cannot be
    decoded.
    """

    def whole(part: Part) -> list[Lock]:
        locks = locks_of(part)
        if isinstance(part, PutEdge):
            locks[0] = (part.digest[-ID_BYTES:], locks[0][1])
        return locks

    for module in (executor, participant, evaluate_transaction):
        patch.setattr(module, "locks_of", whole)


def treats_locks_as_collisions(patch: pytest.MonkeyPatch) -> None:
    """A new edge whose id is locked takes the next id instead of waiting."""
    make = participant.make_intent

    def impatient(evaluation: Evaluation, parts: Sequence[Part], **how: Any) -> Any:
        try:
            return make(evaluation, parts, **how)
        except LocksHeld, Conflict:
            if any(isinstance(part, PutEdge) for part in parts):
                raise NameTaken("somebody has it, or will") from None
            raise

    for module in (participant, two_phase_commit):
        patch.setattr(module, "make_intent", impatient)


def randomizes_cid_after_collision(patch: pytest.MonkeyPatch) -> None:
    """The CID chosen after a collision is not derived from the colliding one."""
    tries = 0

    def another(
        operation: CreateNode | CreateEdge, nonce: bytes, partitions: Partitions
    ) -> Creation:
        nonlocal tries
        home = create(operation, nonce, partitions).partition
        while True:
            tries += 1
            made = create(operation, tries.to_bytes(16, "big"), partitions)
            if made.partition == home:
                return made

    for module in (nonces, assembly, delivery):
        patch.setattr(module, "renamed", another)


def matches_cids_by_prefix(patch: pytest.MonkeyPatch) -> None:
    """An entity matches every CID with the same prefix."""
    patch.setattr(evaluate, "is_named", lambda name, record: bool(record))


def omits_tombstone_owner(patch: pytest.MonkeyPatch) -> None:
    """A tombstone has no owner."""
    owner = Evaluation.owner

    def forgetful(self: Evaluation, user_key: bytes) -> Digest | None:
        found = self.newest(user_key)
        return owner(self, user_key) if found is not None and found[1] else None

    patch.setattr(Evaluation, "owner", forgetful)


def misses_intents_in_the_same_batch(patch: pytest.MonkeyPatch) -> None:
    """A commit reads its intent from the store and misses one in the same write batch."""
    carry = Replica._carry_out

    def look(self: Replica, batch: Batch, transaction: bytes, commit: Timestamp) -> None:
        if self._engine.get(DATA, keys.intent(self.group, transaction)) is not None:
            carry(self, batch, transaction, commit)

    patch.setattr(Replica, "_carry_out", look)


def indexes_intents_before_resolving(patch: pytest.MonkeyPatch) -> None:
    """A command's new intents are indexed before it resolves the old ones."""
    apply = Replica._apply_command

    def reversed_(self: Replica, batch: Batch, command: Command) -> None:
        if command.prepared:
            self._index_intents(command)
        apply(self, batch, command)

    patch.setattr(Replica, "_apply_command", reversed_)


MUTANTS = [
    Mutant(
        broken=overwrites_colliding_ids,
        area=AREA,
        rule="a creation takes no id that another entity has",
        scenario=CROWDED,
        checker="bank",
        first=1,
        quick=False,
    ),
    Mutant(
        broken=locks_whole_digests,
        area=AREA,
        rule="locks are taken on ids, as storage keys are",
        scenario=Everywhere(create_under_taken_names),
        checker="schedule",
        within=10,
        quick=False,
    ),
    Mutant(
        broken=treats_locks_as_collisions,
        area=AREA,
        rule="a creation whose id is locked waits for the outcome",
        scenario=Everywhere(create_under_taken_names),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=randomizes_cid_after_collision,
        area=AREA,
        rule="the CID after a collision derives from the colliding one",
        scenario=Everywhere(create_under_taken_names),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=matches_cids_by_prefix,
        area=AREA,
        rule="a client's CID is compared in full",
        scenario=Everywhere(name_what_never_was),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=omits_tombstone_owner,
        area=AREA,
        rule="a tombstone belongs to the entity that it deleted",
        scenario=Everywhere(create_again_with_its_nonce),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=misses_intents_in_the_same_batch,
        area=AREA,
        rule="a commit finds its intent in the same batch, too",
        scenario=Whole(Plan(seconds=6)),
        checker="bank",
        quick=False,
    ),
    Mutant(
        broken=indexes_intents_before_resolving,
        area=AREA,
        rule="intents are resolved before a command replaces them",
        scenario=Whole(Plan(seconds=4, clients=0, bank_clients=0, detach_clients=4)),
        checker="feed reader",
        quick=False,
    ),
]
