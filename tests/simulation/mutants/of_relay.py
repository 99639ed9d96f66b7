"""Mutants of relaying, and of the refusals of a server that is cut off."""

from typing import Any

import pytest

from cluster_core.coordinator.read.read_points import Reads
from cluster_core.replication.messaging import relay
from cluster_core.replication.messaging.relay import Relay
from cluster_core.replication.router import Router
from cluster_core.replication.snapshots.channels import Channels
from cluster_core.server.housekeeping import Housekeeping
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.broken_links import (
    catch_up_through_a_tunnel,
    cut_off_waiting_commits,
    cut_off_waiting_reads,
    isolate_a_server,
    keep_a_chain,
    send_numbered_frames,
    shake_a_link,
)

__all__ = ["MUTANTS"]


def opens_no_tunnel(patch: pytest.MonkeyPatch) -> None:
    """Two servers without a link stay apart."""
    patch.setattr(Relay, "_offer", lambda self, peer: None)


def relays_over_one_server_only(patch: pytest.MonkeyPatch) -> None:
    """No route has more than three servers."""
    is_path = relay._is_path
    patch.setattr(relay, "_is_path", lambda route: is_path(route) and len(route) <= 3)


def returns_to_an_unsteady_link(patch: pytest.MonkeyPatch) -> None:
    """A tunnel is given up as soon as the direct link is up."""
    patch.setattr(relay, "STABLE_S", 0.2)


def lets_direct_frames_overtake(patch: pytest.MonkeyPatch) -> None:
    """Direct frames are delivered while earlier ones are still in the tunnel."""

    def at_once(self: Relay, peer: str, frames: list[bytes]) -> None:
        if frames:
            self._endpoint.on_frames(peer, frames)

    patch.setattr(Relay, "_deliver_direct", at_once)


def sends_snapshots_only_directly(patch: pytest.MonkeyPatch) -> None:
    """A snapshot transfer ignores the tunnel."""

    async def direct(self: Channels, node: str, address: str, body: bytes) -> Any:
        return await self._transport.call(address, "snapshot", body, timeout=5)

    patch.setattr(Channels, "_call", direct)


def waits_although_cut_off(patch: pytest.MonkeyPatch) -> None:
    """A server without a majority lets requests wait for their timeout."""
    patch.setattr(Router, "require_quorum", lambda self, group=None: None)


def strands_reads_in_flight(patch: pytest.MonkeyPatch) -> None:
    """A read keeps waiting for a log entry that cannot arrive."""
    patch.setattr(Reads, "look", lambda self: None)


def strands_commits_in_flight(patch: pytest.MonkeyPatch) -> None:
    """A deposed leader keeps waiting for an outcome that it cannot learn."""
    patch.setattr(Housekeeping, "_expire_stranded_proposals", lambda self, now: None)


MUTANTS = [
    Mutant(
        broken=opens_no_tunnel,
        area="Availability",
        rule="a server that reaches a majority serves, although a link is broken",
        scenario=Everywhere(keep_a_chain),
        checker="availability",
        message="does not serve",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=relays_over_one_server_only,
        area="Availability",
        rule="any path of working links connects two servers",
        scenario=Everywhere(keep_a_chain, nodes=5),
        checker="availability",
        message="does not serve",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=returns_to_an_unsteady_link,
        area="Availability",
        rule="a tunnel outlasts a short return of the direct link",
        scenario=Everywhere(shake_a_link),
        checker="availability",
        first=8,
        within=24,
        quick=False,
    ),
    Mutant(
        broken=lets_direct_frames_overtake,
        area="Availability",
        rule="frames keep their order when the direct link replaces a tunnel",
        scenario=Everywhere(send_numbered_frames),
        checker="schedule",
        message="late",
        within=10,
        quick=False,
    ),
    Mutant(
        broken=sends_snapshots_only_directly,
        area="Availability",
        rule="a replica catches up without a link to its leader",
        scenario=Everywhere(catch_up_through_a_tunnel),
        checker="schedule",
        message="stays behind",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=waits_although_cut_off,
        area="Availability",
        rule="a server that is cut off refuses at once",
        scenario=Everywhere(isolate_a_server),
        checker="availability",
        message="answers|waiting",
        within=3,
        quick=False,
    ),
    Mutant(
        broken=strands_reads_in_flight,
        area="Availability",
        rule="reads in flight end when their server is cut off",
        scenario=Everywhere(cut_off_waiting_reads),
        checker="schedule",
        message="reads wait",
        within=10,
        quick=False,
    ),
    Mutant(
        broken=strands_commits_in_flight,
        area="Availability",
        rule="commits in flight end when their server stays cut off",
        scenario=Everywhere(cut_off_waiting_commits),
        checker="schedule",
        message="commits wait",
        within=3,
    ),
]
