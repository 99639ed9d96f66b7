"""Mutants of standby replication, promotion and switchover."""

from functools import cache
from typing import Any

import pytest
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.write.writes import Writes
from cluster_core.graph.indexes.derived import Pair
from cluster_core.jobs.archive.segments import RequestKey
from cluster_core.jobs.standby import driver, partitions, primary, repartitioning, restart_fence
from cluster_core.jobs.standby import standby as standby_job
from cluster_core.jobs.standby.partitions import StandbyPartitions
from cluster_core.jobs.standby.primary import Primary
from cluster_core.jobs.standby.protocol import StandbyRequest
from cluster_core.jobs.standby.restart_fence import RestartFence
from cluster_core.jobs.standby.state import StandbyState
from cluster_core.jobs.standby.windows import Loads
from cluster_core.replication.evaluation import Draft
from cluster_core.replication.mode import Mode
from cluster_core.storage import keys
from cluster_core.txn.idempotency import decode_idempotency_record
from cluster_core.txn.items import Item
from tests.simulation.harness.pair import in_pair
from tests.simulation.mutants.hunt import Break, Everywhere, Mutant
from tests.simulation.schedules import failback, sources, standby
from tests.simulation.schedules.repartitioning import THREE_PARTITIONS, retry_under_another_count
from tests.simulation.schedules.sources import FORGETFUL

__all__ = ["MUTANTS"]


def keeps_half_a_window(patch: pytest.MonkeyPatch) -> None:
    """A partition opens without undoing the unconfirmed window."""
    patch.setattr(partitions, "_decode_undo", lambda undo: {})


def closes_while_following(patch: pytest.MonkeyPatch) -> None:
    """A standby's leaders close timestamps by their own clocks."""
    patch.setattr(Mode, "closes", lambda self, timestamp: self.name != "restoring")


def replicates_no_idempotency_records(patch: pytest.MonkeyPatch) -> None:
    """Windows carry rows but no idempotency records."""
    patch.setattr(Loads, "add_request", lambda *_: None)


def loses_claims_under_another_count(patch: pytest.MonkeyPatch) -> None:
    """Under another partition count, a retry finds only the records that have a response."""
    moved = repartitioning._moved

    def misnamed(key: RequestKey, count: int) -> RequestKey:
        record = decode_idempotency_record(key.entry)
        is_claim = not (record.results or record.answer)
        return moved(replace(key, name=key.name[::-1]) if is_claim else key, count)

    patch.setattr(repartitioning, "_moved", misnamed)


def ignores_a_moved_response(patch: pytest.MonkeyPatch) -> None:
    """A single operation looks for its response only in the partition that it writes."""
    claimed = Writes._claimed

    async def blind(self: Writes, operation: Any, key: str, principal: str, deadline: float) -> Any:
        found = await claimed(self, operation, key, principal, deadline)
        return found if isinstance(found, Item) else self._items.place(operation)

    patch.setattr(Writes, "_claimed", blind)


def hides_lost_writes_after_promotion(patch: pytest.MonkeyPatch) -> None:
    """A client that has seen more of the primary than the promoted standby has gets no error."""
    promoted = Mode.promoted
    patch.setattr(Mode, "promoted", lambda self, gap: promoted(self, (gap[1], gap[1])))


def reads_as_a_standby_unconfirmed(patch: pytest.MonkeyPatch) -> None:
    """A server trusts its own meta replica that the cluster is still a standby."""

    async def at_once(self: Queries, deadline: float) -> None:
        pass

    patch.setattr(Queries, "_confirm_mode", at_once)


def backfills_standby_at_local_time(patch: pytest.MonkeyPatch) -> None:
    """A standby backfills an index at the current time, as an open cluster does."""
    entries = StandbyPartitions._entries

    def now(self: StandbyPartitions, asked: Any) -> tuple[list[Pair], bytes | None]:
        pairs, position = entries(self, asked)
        at = self._clock.latest
        return [(keys.versioned(key[:-8], at), value) for key, value in pairs], position

    patch.setattr(StandbyPartitions, "_entries", now)


def applies_key_moves_in_arrival_order(patch: pytest.MonkeyPatch) -> None:
    """When a transaction moves a unique key, the change that arrives last wins."""
    patch.setattr(partitions, "_is_owed", lambda *_: True)


def ignores_the_primarys_cluster_id(patch: pytest.MonkeyPatch) -> None:
    """Any cluster at the primary's address is treated as the primary."""
    patch.setattr(Primary, "_require_meant", lambda *_: None)


def switches_over_before_catch_up(patch: pytest.MonkeyPatch) -> None:
    """The standby takes over as soon as the primary is fenced."""
    entered = driver._entered
    patch.setattr(driver, "_entered", lambda *seen: replace(entered(*seen), fenced_at=1))


def skips_validation_of_replicated_writes(patch: pytest.MonkeyPatch) -> None:
    """A partition that opens knows of no write since it became a standby."""
    enter = Draft.enter

    def unnoticed(self: Draft, mode: Mode) -> None:
        last_written = self._evaluation._last_written
        enter(self, mode)
        self._evaluation._last_written = last_written

    patch.setattr(Draft, "enter", unnoticed)


def writes_below_the_old_primarys_clock(patch: pytest.MonkeyPatch) -> None:
    """The new primary writes at timestamps below those that the old primary replicates."""
    taken_over = driver._taken_over
    patch.setattr(driver, "_taken_over", lambda goes_on, *seen: taken_over(0, *seen))


def hands_over_after_unfencing(patch: pytest.MonkeyPatch) -> None:
    """The primary hands over without checking that it is still fenced."""
    handed_over = Primary._handed_over

    def anyway(
        self: Primary, asked: StandbyRequest, standby_state: StandbyState, *seen: Any
    ) -> StandbyState:
        standby_state = (
            replace(standby_state, state="fenced")
            if standby_state.state == "open"
            else standby_state
        )
        return handed_over(self, asked, standby_state, *seen)

    patch.setattr(Primary, "_handed_over", anyway)


def follows_an_independently_promoted_standby(patch: pytest.MonkeyPatch) -> None:
    """A primary that has handed over follows a standby that was promoted without knowing it."""
    given_way = primary._given_way
    patch.setattr(
        primary, "_given_way", lambda asked, *seen: given_way(replace(asked, switch=0), *seen)
    )


def skips_restart_fence(patch: pytest.MonkeyPatch) -> None:
    """A restarted primary accepts writes as soon as it has leaders."""
    patch.setattr(restart_fence, "PATIENCE_S", 0.0)


def lifts_restart_fence_on_stale_request(patch: pytest.MonkeyPatch) -> None:
    """Any request from a standby lifts the restart fence, however old it is."""
    heard = RestartFence._heard

    def just_now(self: RestartFence) -> Any:
        return replace(heard(self), ages_s=dict.fromkeys(heard(self).ages_s, 0.0))

    patch.setattr(RestartFence, "_heard", just_now)


def fences_only_restarted_servers(patch: pytest.MonkeyPatch) -> None:
    """Only servers that have restarted apply the restart fence."""
    patch.setattr(restart_fence, "LEADERLESS_S", 1e9)


def waits_forever_for_a_standby(patch: pytest.MonkeyPatch) -> None:
    """A restarted primary accepts no writes until its standby makes contact."""
    patch.setattr(restart_fence, "PATIENCE_S", 1e9)


def promotes_before_initial_copy(patch: pytest.MonkeyPatch) -> None:
    """A standby can be promoted before its initial copy is complete."""
    patch.setattr(standby_job, "_require_copy", lambda *_: None)


def collects_while_fenced(patch: pytest.MonkeyPatch) -> None:
    """The GC threshold of a fenced cluster keeps advancing."""
    patch.setattr(Mode, "collects", property(lambda self: self.name != "restoring"))


def keeps_credentials_as_a_former_primary(patch: pytest.MonkeyPatch) -> None:
    """A primary that was fenced and emptied follows with its credentials as its own."""
    patch.setattr(standby_job, "disown", lambda *_: None)


def ignores_removals_while_fenced(patch: pytest.MonkeyPatch) -> None:
    """A fenced cluster keeps accepting what its successor has removed."""
    patch.setattr(driver, "restrict", lambda *_: None)


def forgets_removed_credentials(patch: pytest.MonkeyPatch) -> None:
    """A primary does not tell a new standby what it has removed."""
    patch.setattr(CredentialTable, "removed_labels", lambda self: [])


def takes_over_with_stale_credentials(patch: pytest.MonkeyPatch) -> None:
    """A standby opens with the credentials of its last window."""
    patch.setattr(driver, "borrow", lambda *_, **__: ())


_in_pair = cache(in_pair)
"""Returns the same scenario for the same schedule, so that mutants share its control run."""


def _seen_by(broken: Break, rule: str, schedule: Any, **fields: Any) -> Mutant:
    # Some rules matter only with odd seeds.
    fields = {"checker": "schedule", "within": 12} | fields
    return Mutant(
        broken=broken, area="Standby", rule=rule, scenario=Everywhere(_in_pair(schedule)), **fields
    )


def _reviving(broken: Break, rule: str, schedule: Any) -> Mutant:
    return Mutant(
        broken=broken,
        area="Standby",
        rule=rule,
        scenario=Everywhere(in_pair(schedule), failback.CONFIG, nodes=1),
        checker="schedule",
        message="what was removed is back",
        within=1,
        quick=False,
    )


_RETRY_UNDER_ANOTHER_COUNT = Everywhere(
    in_pair(retry_under_another_count, THREE_PARTITIONS), nodes=1
)

MUTANTS = [
    _reviving(
        keeps_credentials_as_a_former_primary,
        "a former primary follows with no credentials of its own",
        failback.fail_over_and_back,
    ),
    _reviving(
        ignores_removals_while_fenced,
        "a fenced cluster refuses what its successor has removed",
        failback.remove_beside_a_fenced_cluster,
    ),
    _reviving(
        forgets_removed_credentials,
        "a new standby drops its copies of what the primary has removed",
        failback.follow_with_removed_credentials,
    ),
    _reviving(
        takes_over_with_stale_credentials,
        "a switchover carries the removals up to the handover",
        failback.revoke_during_a_switch,
    ),
    Mutant(
        broken=loses_claims_under_another_count,
        area="Standby",
        rule="a claim from another partition count refuses its retries",
        scenario=_RETRY_UNDER_ANOTHER_COUNT,
        checker="schedule",
        message="a retry is executed once more",
        within=2,
        quick=False,
    ),
    Mutant(
        broken=ignores_a_moved_response,
        area="Standby",
        rule="a response in the key's partition answers a retry",
        scenario=_RETRY_UNDER_ANOTHER_COUNT,
        checker="schedule",
        message="a retry is executed once more",
        within=2,
        quick=False,
    ),
    _seen_by(
        keeps_half_a_window,
        "a promoted partition undoes its unconfirmed window",
        standby.promote_in_half_a_window,
        checker="unique ownership",
        quick=False,
    ),
    _seen_by(
        closes_while_following,
        "a standby closes only the ends of whole windows",
        standby.promote_in_half_a_window,
        checker="closed timestamps",
        quick=False,
    ),
    _seen_by(
        replicates_no_idempotency_records,
        "idempotency records are replicated with their writes",
        standby.switch_while_behind,
        quick=False,
    ),
    _seen_by(
        hides_lost_writes_after_promotion,
        "a client that has seen time beyond a promotion gets an error",
        standby.promote_in_half_a_window,
        quick=False,
    ),
    _seen_by(
        reads_as_a_standby_unconfirmed,
        "a default read on a standby first confirms that it has not been promoted",
        standby.read_at_a_server_that_missed_the_promotion,
        message="misses an acknowledged write",
        quick=False,
    ),
    _seen_by(
        backfills_standby_at_local_time,
        "a standby builds an index at the end of its last window",
        standby.build_indexes_behind,
        checker="index consistency",
        quick=False,
    ),
    _seen_by(
        applies_key_moves_in_arrival_order,
        "a unique key that a transaction moves ends with its new owner",
        standby.build_indexes_behind,
        checker="unique ownership",
        quick=False,
    ),
    _seen_by(
        ignores_the_primarys_cluster_id,
        "a cluster answers, and is fenced, only under its own id",
        standby.lead_elsewhere,
        quick=False,
    ),
    _seen_by(
        switches_over_before_catch_up,
        "a switchover waits until the standby has reached the fence",
        standby.switch_while_behind,
        quick=False,
    ),
    _seen_by(
        skips_validation_of_replicated_writes,
        "a read set is validated against what a former standby has replicated",
        standby.commit_across_a_switch,
        quick=False,
    ),
    _seen_by(
        writes_below_the_old_primarys_clock,
        "a new primary opens above all that the old one has closed",
        standby.switch_while_behind,
        quick=False,
    ),
    _seen_by(
        hands_over_after_unfencing,
        "a switchover is cancelled or completed, never both",
        standby.take_a_switch_back,
        quick=False,
    ),
    _seen_by(
        follows_an_independently_promoted_standby,
        "an old primary follows only a standby that saw the handover",
        standby.promote_during_a_switch,
        quick=False,
    ),
    _seen_by(
        skips_restart_fence,
        "a restarted primary hears from its standbys before it writes",
        sources.restart_after_a_promotion,
        quick=False,
    ),
    _seen_by(
        lifts_restart_fence_on_stale_request,
        "only a request made after the restart lifts the restart fence",
        sources.restart_after_a_promotion,
        first=1,
        quick=False,
    ),
    _seen_by(
        fences_only_restarted_servers,
        "a server that outlived the majority applies the fence too",
        sources.restart_after_a_promotion,
        first=1,
        quick=False,
    ),
    _seen_by(
        waits_forever_for_a_standby,
        "a silent standby delays its primary for seconds only",
        sources.restart_with_a_dead_follower,
        checker="liveness",
        message="the source goes on",
        quick=False,
    ),
    _seen_by(
        promotes_before_initial_copy,
        "promotion needs the whole initial copy, indexes included",
        sources.lose_a_source_before_its_first_window,
    ),
    Mutant(
        broken=collects_while_fenced,
        area="Standby",
        rule="a fenced cluster collects nothing",
        scenario=Everywhere(in_pair(sources.fence_for_long), FORGETFUL, nodes=1),
        checker="schedule",
        within=3,
    ),
]
