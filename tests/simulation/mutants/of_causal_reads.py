"""Mutants of causal reads (``bolt/consistency.py``, ``coordinator/read/follower_reads.py``)."""

from msgspec.structs import replace

from cluster_core.coordinator.read.follower_reads import Freshness
from cluster_core.coordinator.read.queries import Queries
from cluster_core.coordinator.read.snapshot_rounds import Snapshot
from cluster_core.coordinator.statements.execution.transactions import OpenTransaction
from cluster_core.scan.host import ReadPoint
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules import causal_reads

__all__ = ["MUTANTS"]


def _override(patch, **fields):
    oldest = Freshness.oldest
    patch.setattr(
        Freshness,
        "oldest",
        lambda self, staleness_bound: oldest(replace(self, **fields), staleness_bound),
    )


def ignores_the_bookmark(patch):
    """A causal read takes the closed snapshot, even if its bookmark is newer."""
    _override(patch, session=None)


def ignores_the_staleness_bound(patch):
    """A causal read takes the closed snapshot, however old that is."""
    _override(patch, max_staleness_ms=3_600_000)


def reads_leave_the_bookmark(patch):
    """A read returns the bookmark that it was given, and not the time of its snapshot."""
    commit = OpenTransaction.commit

    async def forgetful(self):
        timestamp = await commit(self)
        return self._session if self._is_read_only else timestamp

    patch.setattr(OpenTransaction, "commit", forgetful)


def reads_at_an_open_bookmark(patch):
    """A read at a bookmark that is not closed asks no leader."""

    async def locally(self, session, consistency, deadline):
        return Snapshot(ReadPoint(session)), consistency

    patch.setattr(Queries, "_at_session", locally)


def _mutant(broken, rule, schedule, message, *, quick=True):
    return Mutant(
        broken=broken,
        area="Causal reads",
        rule=rule,
        scenario=Everywhere(schedule),
        checker="schedule",
        message=message,
        within=6,
        quick=quick,
    )


MUTANTS = [
    _mutant(
        ignores_the_bookmark,
        "a causal read sees the writes of its session",
        causal_reads.sessions_under_faults,
        "missed its session's write|went back in time",
        quick=False,
    ),
    _mutant(
        ignores_the_staleness_bound,
        "a causal read is no staler than the bound",
        causal_reads.read_while_cut_off,
        "beyond the bound",
    ),
    _mutant(
        reads_leave_the_bookmark,
        "the bookmark of a read keeps later reads monotonic",
        causal_reads.read_at_a_lagging_server,
        "went back in time",
    ),
    _mutant(
        reads_at_an_open_bookmark,
        "a read at a bookmark that is not closed confirms it with the leaders",
        causal_reads.sessions_under_faults,
        "a read",
        quick=False,
    ),
]
