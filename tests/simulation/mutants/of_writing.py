"""Mutants of the write path: evaluation, proposals and idempotency records."""

import asyncio
from collections.abc import Generator
from typing import Any

import msgspec
import pytest

from cluster_core.common.types import group_of
from cluster_core.errors import KotobaError, NoLeader
from cluster_core.graph.evaluation.parts import Outcome
from cluster_core.raft.messages import Entry
from cluster_core.replication import replica
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.messaging import rpc
from cluster_core.replication.replica import Replica
from cluster_core.replication.router import confirm
from cluster_core.txn import idempotency
from cluster_core.txn.entity_order import Job
from cluster_core.txn.executor import Executor, _Begun
from cluster_core.txn.idempotency import IdempotencyRecord
from tests.simulation.mutants.hunt import Everywhere, Mutant, Whole
from tests.simulation.runs import Plan
from tests.simulation.schedules.requests import (
    refuse_at_a_stranded_leader,
    write_again_after_others,
    write_at_a_stranded_leader,
)

__all__ = ["MUTANTS"]

AREA = "Writes"


def keeps_overlay_across_terms(patch: pytest.MonkeyPatch) -> None:
    """A leader's overlay of in-flight writes survives into its next term."""
    update = Replica._update_evaluation

    def reluctant(self: Replica) -> None:
        before = self.evaluation
        update(self)
        if before is not None and self.evaluation is None:
            self.kept = before  # type: ignore[attr-defined]
        elif before is None and self.evaluation is not None:
            kept: Evaluation | None = getattr(self, "kept", None)
            if kept is not None:
                self.evaluation._versions.update(kept._versions)
                self.evaluation._plain.update(kept._plain)

    patch.setattr(Replica, "_update_evaluation", reluctant)


def ignores_the_term_of_a_proposal(patch: pytest.MonkeyPatch) -> None:
    """A proposal counts as executed when any entry is applied at its index."""

    def careless(self: Replica, entry: Entry) -> None:
        proposal = self._proposals.pop(entry.index, None)
        if proposal is not None and not proposal[1].done():
            self._outcomes.append((proposal[1], self.applied_timestamp))

    patch.setattr(Replica, "_settle_proposal", careless)


def rejects_without_confirming_leadership(patch: pytest.MonkeyPatch) -> None:
    """A possibly deposed leader returns rejections and stored responses without confirmation."""

    def trusting(self: confirm) -> Generator[Any]:
        return
        yield

    patch.setattr(confirm, "__await__", trusting)


def retries_unknown_outcomes(patch: pytest.MonkeyPatch) -> None:
    """A request is retried after a broken connection or a timeout as if it had not executed."""

    def not_executed(detail: str) -> NoLeader:
        return NoLeader(detail)

    not_executed.ADVICE = ""
    patch.setattr(rpc, "OutcomeUnknown", NoLeader)
    patch.setattr(replica, "OutcomeUnknown", not_executed)


def logs_idempotency_record_separately(patch: pytest.MonkeyPatch) -> None:
    """The idempotency record is written in a separate log entry after its write."""
    write = Executor._write

    def late(
        self: Executor, job: Job, replica: Replica, draft: Draft, outcomes: list[Outcome]
    ) -> _Begun:
        item = job.item
        job.item = msgspec.structs.replace(item, dedupe=b"")
        begun = write(self, job, replica, draft, outcomes)
        job.item = item
        if begun is _Begun.WRITTEN and item.dedupe:
            asyncio.get_running_loop().call_later(0.1, remember, self, job)
        return begun

    def remember(self: Executor, job: Job) -> None:
        assert job.result is not None
        item, group = job.item, group_of(job.item.partition)
        entry = IdempotencyRecord(item.fingerprint, [job.result], job.result.timestamp)
        try:
            leading, _ = self._router.leading(group)
            draft = leading.draft()
            draft.advance(self._clock.now())
        except KotobaError:
            return
        idempotency.remember(leading, draft, item.dedupe, entry)
        leading.propose(draft, asyncio.get_running_loop().time() + 1).add_done_callback(
            lambda future: future.cancelled() or future.exception()
        )

    patch.setattr(Executor, "_write", late)


def ignores_idempotency_records(patch: pytest.MonkeyPatch) -> None:
    """Idempotency records are never consulted."""

    def never(executor: Executor, job: object, evaluation: object) -> None:
        return None

    patch.setattr(Executor, "_repeated", never)


def ignores_in_flight_writes(patch: pytest.MonkeyPatch) -> None:
    """Operations are evaluated against the applied state, without earlier in-flight writes."""
    patch.setattr(Evaluation, "newest", _newest_applied)


def _newest_applied(self: Evaluation, user_key: bytes) -> Any:
    from cluster_core.storage import mvcc

    return mvcc.newest(self._engine, user_key)


MUTANTS = [
    Mutant(
        broken=keeps_overlay_across_terms,
        area=AREA,
        rule="the write overlay is dropped with the term",
        scenario=Whole(Plan(seconds=6, only=("mute", "strand"), pace=0.4)),
        checker="bank",
        first=17,
        quick=False,
    ),
    Mutant(
        broken=ignores_the_term_of_a_proposal,
        area=AREA,
        rule="a proposal succeeds only if it is applied in its own term",
        scenario=Everywhere(write_at_a_stranded_leader),
        checker="schedule",
    ),
    Mutant(
        broken=rejects_without_confirming_leadership,
        area=AREA,
        rule="a response without a write is confirmed like a strong read",
        scenario=Everywhere(refuse_at_a_stranded_leader),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=retries_unknown_outcomes,
        area=AREA,
        rule="an undecided proposal has an unknown outcome",
        scenario=Whole(Plan(seconds=6, only=("break_streams", "cut_one_way"), pace=0.3)),
        checker="linearizability",
        first=12,
        quick=False,
    ),
    Mutant(
        broken=logs_idempotency_record_separately,
        area=AREA,
        rule="an idempotency record is in the log entry of its write",
        scenario=Whole(Plan(seconds=8, only=("crash", "break_streams"), pace=0.5)),
        checker="linearizability",
        quick=False,
    ),
    Mutant(
        broken=ignores_idempotency_records,
        area=AREA,
        rule="a request takes effect at most once under its key",
        scenario=Everywhere(write_again_after_others),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=ignores_in_flight_writes,
        area=AREA,
        rule="evaluation sees all earlier proposals",
        scenario=Whole(Plan(seconds=4)),
        checker="index consistency",
        quick=False,
    ),
]
