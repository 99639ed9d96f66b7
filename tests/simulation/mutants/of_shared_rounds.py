"""Mutants of the rules for which readers may share a snapshot round."""

from functools import partial
from typing import Any

import pytest

from cluster_core.common.types import NodeId
from cluster_core.coordinator.read import snapshot_runner
from cluster_core.coordinator.read.snapshot_delegation import Delegator, RemoteReaders
from cluster_core.coordinator.read.snapshot_rounds import SnapshotRounds
from cluster_core.coordinator.read.snapshot_runner import Outcome, SnapshotRunner
from cluster_core.replication import host
from cluster_core.scan.host import ReadPoint
from tests.simulation.harness.overload import Overload, check_overload
from tests.simulation.mutants.hunt import Everywhere, Mutant
from tests.simulation.schedules.shared_rounds import (
    TWO_IDLE_PARTITIONS,
    arrive_after_a_higher_snapshot,
    arrive_during_a_quiet_round,
    delay_a_grant,
    lose_a_hold_of_a_delegated_round,
    miss_a_higher_snapshot,
)

__all__ = ["MUTANTS"]


def lets_remote_readers_join_a_running_round(patch: pytest.MonkeyPatch) -> None:
    """A round serves every ticket that has arrived by its end."""
    serve = SnapshotRounds._serve

    def all_tickets(self: SnapshotRounds, ticket: int, _: Any, outcome: Outcome) -> None:
        serve(self, ticket, dict(self._remote.tickets), outcome)

    patch.setattr(SnapshotRounds, "_serve", all_tickets)


def lets_local_readers_join_until_the_release(patch: pytest.MonkeyPatch) -> None:
    """A round with holds serves every local reader that arrives while they last."""
    serve = SnapshotRounds._serve

    def all_readers(self: SnapshotRounds, ticket: int, remote: Any, outcome: Outcome) -> None:
        serve(self, ticket if outcome.verified is None else self._ticket, remote, outcome)

    patch.setattr(SnapshotRounds, "_serve", all_readers)


def _join_by_any_response(patch: pytest.MonkeyPatch, method: str) -> None:
    ask, run, rounds = SnapshotRunner._ask, getattr(SnapshotRunner, method), {}

    async def recorded(self: SnapshotRunner, *arguments: Any, **named: Any) -> Any:
        rounds[self], verdict = await ask(self, *arguments, **named)
        return rounds[self], verdict

    async def joined(self: SnapshotRunner) -> Outcome | None:
        outcome = await run(self)
        tickets = {node: answer.ticket for node, answer in rounds[self].answers.items()}
        return outcome and outcome._replace(joined={n: t for n, t in tickets.items() if t})

    patch.setattr(SnapshotRunner, "_ask", recorded)
    patch.setattr(SnapshotRunner, method, joined)


def lets_readers_join_a_round_without_holds(patch: pytest.MonkeyPatch) -> None:
    """A round without holds serves the readers that its responses announce."""
    _join_by_any_response(patch, "_without_holds")


def lets_readers_of_followers_join(patch: pytest.MonkeyPatch) -> None:
    """A round with holds serves the readers that a server announces although it leads nothing."""
    _join_by_any_response(patch, "_with_holds")


def grants_an_unverified_read_point(patch: pytest.MonkeyPatch) -> None:
    """A runner sends the read point after round 1."""
    serve = RemoteReaders.serve

    def at_once(
        self: RemoteReaders, tickets: dict[NodeId, int], outcome: Outcome, *, is_shared: bool
    ) -> None:
        serve(self, tickets, outcome._replace(verified=None), is_shared=is_shared)

    patch.setattr(RemoteReaders, "serve", at_once)


def gives_a_grant_to_later_readers(patch: pytest.MonkeyPatch) -> None:
    """A grant serves all waiting readers, whatever its ticket."""
    on_grant = SnapshotRounds._on_grant

    def to_all(self: SnapshotRounds, _: int, point: ReadPoint) -> None:
        on_grant(self, self._ticket, point)

    patch.setattr(SnapshotRounds, "_on_grant", to_all)


def reuses_tickets_after_a_restart(patch: pytest.MonkeyPatch) -> None:
    """Each process numbers its readers from one."""
    init = SnapshotRounds.__init__

    def from_one(self: SnapshotRounds, *arguments: Any, **named: Any) -> None:
        init(self, *arguments, **named)
        self._ticket = 0

    patch.setattr(SnapshotRounds, "__init__", from_one)


def ignores_clocks_without_leading(patch: pytest.MonkeyPatch) -> None:
    """A round without holds ignores higher clocks, even if its runner leads nothing."""
    patch.setattr(SnapshotRunner, "_may_follow_a_higher_snapshot", lambda *_: False)


def takes_a_slow_runner_for_absent(patch: pytest.MonkeyPatch) -> None:
    """A grant has a fixed timeout, after which a server runs its own rounds for a while."""
    give_up = Delegator._give_up

    def alone(self: Delegator, runner: NodeId) -> None:
        give_up(self, runner)
        self._avoided_until = dict.fromkeys(self._router.rpc.peers, self._avoided_until[runner])

    patch.setattr(Delegator, "_give_up", alone)
    patch.setattr(Delegator, "on_refused", lambda *_: None)
    patch.setattr(Delegator, "on_round", lambda *_: None)
    patch.setattr(snapshot_runner, "HOLD_ROUNDS", 0)
    patch.setattr(host, "SLACK_TURNS", 0)


def _mutant(broken: Any, rule: str, schedule: Any, message: str, nodes: int = 3) -> Mutant:
    return Mutant(
        broken=broken,
        area="Clocks and reads",
        rule=rule,
        scenario=Everywhere(schedule, TWO_IDLE_PARTITIONS, nodes=nodes),
        checker="schedule",
        message=message,
        within=3,
    )


MUTANTS = [
    _mutant(
        lets_remote_readers_join_a_running_round,
        "a ticket that arrives during a round waits for the next",
        arrive_during_a_quiet_round,
        "lacks a write",
    ),
    _mutant(
        lets_readers_join_a_round_without_holds,
        "a round without holds starts after all its readers",
        arrive_during_a_quiet_round,
        "lacks a write",
    ),
    _mutant(
        lets_local_readers_join_until_the_release,
        "a round's readers arrive before the last leader responds",
        arrive_after_a_higher_snapshot,
        "lacks a write",
        nodes=5,
    ),
    _mutant(
        lets_readers_of_followers_join,
        "only a leader's response lets readers join a round",
        arrive_after_a_higher_snapshot,
        "lacks a write",
        nodes=5,
    ),
    _mutant(
        grants_an_unverified_read_point,
        "a read point is granted only after round 2",
        lose_a_hold_of_a_delegated_round,
        "without an earlier one",
    ),
    _mutant(
        gives_a_grant_to_later_readers,
        "a grant serves only the readers up to its ticket",
        delay_a_grant,
        "lacks a write",
    ),
    _mutant(
        reuses_tickets_after_a_restart,
        "a ticket is never reused",
        partial(delay_a_grant, restart=True),
        "lacks a write",
    ),
    _mutant(
        ignores_clocks_without_leading,
        "a round without holds begins with some leader's clock at most at its timestamp",
        miss_a_higher_snapshot,
        "back in time",
    ),
    Mutant(
        broken=takes_a_slow_runner_for_absent,
        area="Clocks and reads",
        rule="overload adds no messages",
        scenario=lambda seed: check_overload(Overload(seed=seed)),
        checker="overload",
        message="overload adds messages",
        first=1,
        within=2,
        quick=False,
    ),
]
