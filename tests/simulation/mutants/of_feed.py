"""Mutants of the change feed."""

from functools import partial

import pytest

from cluster_core.common.ports import Engine
from cluster_core.common.types import GroupId, Timestamp
from cluster_core.coordinator.changefeed import feed
from cluster_core.coordinator.changefeed.bus import Subscription
from cluster_core.coordinator.changefeed.feed import Feed, Portion
from cluster_core.coordinator.changefeed.sources import Sources
from cluster_core.graph.model.events import Change
from cluster_core.replication import closed_timestamps
from cluster_core.replication.closed_timestamps import ClosedTimestamps
from cluster_core.replication.replica import Replica
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.runs import FORGETFUL
from tests.simulation.schedules.feed import (
    catch_up_piece_by_piece,
    follow_through_trouble,
    resume_below_the_horizon,
)

__all__ = ["MUTANTS"]

AREA = "Clocks and reads"
FEED = Everywhere(partial(follow_through_trouble, seconds=10))


def publishes_unclosed_timestamps(patch: pytest.MonkeyPatch) -> None:
    """The feed does not wait for the closed timestamp of every partition."""

    def now(self: Feed) -> Timestamp:
        return self._clock.latest

    patch.setattr(Feed, "closed_everywhere", now)
    patch.setattr(ClosedTimestamps, "of", lambda self, group: closed_timestamps.Point(1 << 63, 0))


def repeats_the_resolved_timestamp(patch: pytest.MonkeyPatch) -> None:
    """The last resolved timestamp is read again."""
    read = feed.read_portion

    def from_there(
        engine: Engine, group: GroupId, after: Timestamp, upto: Timestamp, limit: int
    ) -> Portion:
        return read(engine, group, after - 1, upto, limit)

    patch.setattr(feed, "read_portion", from_there)


def stops_within_a_timestamp(patch: pytest.MonkeyPatch) -> None:
    """A read stops at its limit, even in the middle of a timestamp."""
    read = feed.read_portion

    def so_many(
        engine: Engine, group: GroupId, after: Timestamp, upto: Timestamp, limit: int
    ) -> Portion:
        portion = read(engine, group, after, upto, limit)
        if len(portion.changes) <= limit:
            return portion
        return Portion(portion.changes[:limit], portion.changes[limit - 1][0])

    patch.setattr(feed, "read_portion", so_many)


def resolves_unread_changes(patch: pytest.MonkeyPatch) -> None:
    """A read counts as complete up to its target although a partition has more changes."""
    gather = Feed.gather

    async def all_the_way(
        self: Feed, after: Timestamp, upto: Timestamp
    ) -> tuple[list[Change], Timestamp]:
        changes, reached = await gather(self, after, upto)
        return changes, after if reached == after else upto

    patch.setattr(Feed, "gather", all_the_way)


def goes_live_before_catch_up(patch: pytest.MonkeyPatch) -> None:
    """A lagging subscriber joins the live feed without catching up."""

    async def at_once(self: Feed, subscription: Subscription) -> None:
        subscription.join()

    patch.setattr(Feed, "_catch_up_some", at_once)


def skips_collected_changes(patch: pytest.MonkeyPatch) -> None:
    """A subscriber that resumes below the GC threshold gets the remaining changes."""

    def whatever(self: Sources, replica: Replica, after: Timestamp) -> None:
        pass

    patch.setattr(Sources, "require_history", whatever)


MUTANTS = [
    Mutant(
        broken=publishes_unclosed_timestamps,
        area=AREA,
        rule="a feed publishes up to the lowest closed timestamp",
        scenario=FEED,
        checker="feed reader",
        first=700,
        quick=False,
    ),
    Mutant(
        broken=repeats_the_resolved_timestamp,
        area=AREA,
        rule="a feed delivers each change once",
        scenario=Everywhere(catch_up_piece_by_piece),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=stops_within_a_timestamp,
        area=AREA,
        rule="a feed never splits a timestamp",
        scenario=Everywhere(catch_up_piece_by_piece),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=resolves_unread_changes,
        area=AREA,
        rule="a resolved timestamp follows all changes up to it",
        scenario=Everywhere(catch_up_piece_by_piece),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=goes_live_before_catch_up,
        area=AREA,
        rule="a subscriber catches up before it joins the live feed",
        scenario=Everywhere(catch_up_piece_by_piece),
        checker="schedule",
        within=3,
    ),
    Mutant(
        broken=skips_collected_changes,
        area=AREA,
        rule="resuming below the GC threshold is refused",
        scenario=Everywhere(resume_below_the_horizon, FORGETFUL),
        checker="schedule",
        within=3,
    ),
]
