"""Mutants that delete what has not expired."""

from dataclasses import replace
from typing import Any

import pytest

from cluster_core.common.config import ClusterConfig
from cluster_core.coordinator.statements.execution.expiry import Sweeper
from cluster_core.cypher.schema.expiry import DueElements
from cluster_core.jobs.ingest import driver
from cluster_core.jobs.standby import puller
from cluster_core.server import upkeep
from cluster_core.txn.claims.claimant import Claimants
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import expiry

__all__ = ["MUTANTS"]


def expires_whatever_the_search_found(patch: pytest.MonkeyPatch) -> None:
    """A batch does not read the values again."""
    deletion = DueElements.deletion
    patch.setattr(
        DueElements, "deletion", lambda self: deletion(self).replace("<= $cutoff", "IS NOT NULL")
    )


def expires_without_the_duration(patch: pytest.MonkeyPatch) -> None:
    """An element is due as soon as its value has passed."""
    cutoffs = DueElements.cutoffs
    patch.setattr(
        DueElements, "cutoffs", lambda self, now_ms: cutoffs(self, now_ms + self.after_ms)
    )


def expires_seconds_as_milliseconds(patch: pytest.MonkeyPatch) -> None:
    """A batch checks only the upper bound of its range."""
    deletion = DueElements.deletion
    patch.setattr(DueElements, "deletion", lambda self: deletion(self._replace(has_floor=False)))


def expires_under_a_stale_policy(patch: pytest.MonkeyPatch) -> None:
    """A batch commits without asking the meta leader."""

    async def trust(*_: Any, **__: Any) -> None:
        pass

    patch.setattr(Sweeper, "_confirm", trust)


def expires_by_the_machine_clock(patch: pytest.MonkeyPatch) -> None:
    """The cutoff follows a clock that no peer has confirmed."""
    patch.setattr(Sweeper, "_now_ms", lambda self: self._wall.read().wall_ms)


def expires_past_a_lock(patch: pytest.MonkeyPatch) -> None:
    """A batch takes the locks of an idle transaction."""
    patch.setattr(Claimants, "without_preemption", lambda self, wait_s_max: self)


def expires_restored_data(patch: pytest.MonkeyPatch) -> None:
    """The policies of the empty database outlast a restore."""
    patch.setattr(driver, "set_policies_in", lambda draft, evaluation, models: None)


def expires_on_a_standby(patch: pytest.MonkeyPatch) -> None:
    """A database sweeps in any mode."""
    summarize = upkeep.DatabaseUpkeep._summarize

    def in_any_mode(self: Any, meta: Any, database: int) -> Any:
        self._summaries[database] = summarize(self, meta, database)._replace(expires=True)
        return self._summaries[database]

    patch.setattr(upkeep.DatabaseUpkeep, "_summarize", in_any_mode)


def expires_under_the_first_copied_policy(patch: pytest.MonkeyPatch) -> None:
    """A standby ignores a change of a policy's duration."""
    policies_of = puller.policies_of
    patch.setattr(puller, "policies_of", lambda indexes: set(policies_of(indexes)))


def _mutant(
    broken: Break,
    rule: str,
    schedule: Any,
    message: str = "",
    config: ClusterConfig = expiry.CONFIG,
) -> Mutant:
    return Mutant(
        broken=broken,
        area="Expiry",
        rule=rule,
        scenario=Everywhere(schedule, config=config),
        checker="schedule" if message else "only due expire",
        message=message or "was not due",
        within=4,
        quick=False,
    )


MUTANTS = [
    _mutant(
        expires_seconds_as_milliseconds,
        "a number before 1973 is spared until it is also due as seconds",
        expiry.renew_in_seconds,
    ),
    _mutant(
        expires_whatever_the_search_found,
        "the transaction that deletes an element reads that it is due",
        expiry.renew_during_a_batch,
    ),
    _mutant(
        expires_without_the_duration,
        "an element is due when its value plus the duration has passed",
        expiry.renew_across_leader_changes,
    ),
    _mutant(
        expires_under_a_stale_policy,
        "the meta leader confirms the policy before each commit",
        expiry.end_a_policy_during_a_sweep,
    ),
    _mutant(
        expires_by_the_machine_clock,
        "one wrong clock makes nothing due",
        expiry.set_the_clock_ahead,
    ),
    _mutant(
        expires_past_a_lock,
        "expiry waits for a renewal that holds a lock",
        expiry.renew_slowly,
        "has failed a renewal",
        replace(expiry.CONFIG, limits=replace(expiry.CONFIG.limits, lock_waits="yield")),
    ),
    _mutant(
        expires_restored_data,
        "a restored database has no policy",
        expiry.restore_what_has_expired,
    ),
    _mutant(
        expires_on_a_standby,
        "only an open database sweeps",
        in_pair(expiry.follow_and_take_over),
        "a standby sweeps",
    ),
    _mutant(
        expires_under_the_first_copied_policy,
        "a standby takes over with the primary's last policies",
        in_pair(expiry.follow_and_take_over),
    ),
]
