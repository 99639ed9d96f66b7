"""Cluster event reporting: turns state changes of subsystems into events and log lines."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from cluster_core.common.hlc import HybridClock, rfc3339
from cluster_core.common.types import META_GROUP, GroupId, NodeId, name_of
from cluster_core.coordinator.changefeed.bus import EventBus
from cluster_core.errors import ClockCeiling
from cluster_core.graph.model.events import ClusterEvent, EventType
from cluster_core.jobs.ingest.job import IngestJob
from cluster_core.replication.replica import Replica
from cluster_core.topology.membership.failure_detector import Transition
from cluster_core.topology.membership.members import Member, MemberList, State
from cluster_core.topology.placement.table import GroupTable

__all__ = ["EventReporter", "MemberEvent", "member_events"]

log = logging.getLogger("kotoba.server")

_DECIDED: Final[dict[State, str]] = {
    "active": "its removal was cancelled",
    "draining": "it is draining and leaves once its replicas have moved",
    "lost": "it was forced out; others replace it",
}


class EventReporter:
    """Publishes the cluster events that one server observes to its event bus."""

    def __init__(
        self, node_id: NodeId, clock: HybridClock, bus: EventBus, members: MemberList
    ) -> None:
        self._node_id = node_id
        self._clock = clock
        self._bus = bus
        self._members = members
        """The member list as last reported to subscribers."""
        self._published = 0
        self.leader_changes = 0
        """Leader changes in all groups that have a replica on this server."""

    def publish(self, type_: EventType, node: NodeId, **more: Any) -> None:
        self._published += 1
        now = self._clock.latest
        with suppress(ClockCeiling):
            now = self._clock.now()  # ``latest`` does not advance while nothing is written
        at = rfc3339(now)
        event_id = f"{self._node_id}-{now:x}-{self._published}"
        event = ClusterEvent(type=type_, node_id=name_of(node), at=at, id=event_id, **more)
        self._bus.publish(event)

    def publish_detail(self, type_: EventType, node: NodeId, detail: str) -> None:
        self.publish(type_, node, detail=detail)

    def certificate_refused(self) -> None:
        """Report that this server cannot use a new certificate. The reason is only in its log."""
        self.publish(EventType.CERTIFICATE_REFUSED, self._node_id)

    def leader_changed(self, replica: Replica) -> None:
        leader = replica.leader
        if leader is not None:
            self.leader_changes += 1
            partition = None if replica.group == META_GROUP else replica.group - 1
            self.publish(
                EventType.LEADER_ELECTED, leader, partition=partition, term=replica.raft.term
            )

    def members_changed(self, members: MemberList) -> None:
        before, self._members = self._members, members
        for event in member_events(before, members):
            log.info("%s", event)
            self.publish(event.type, event.node, detail=event.detail)

    def liveness_changed(self, transition: Transition) -> None:
        log.info("%s is %s (was %s)", transition.node, transition.after, transition.before)
        self.publish(transition.event, transition.node)

    def placement_changed(self, group: GroupId, before: GroupTable, after: GroupTable) -> None:
        """Report a replica move once it is complete."""
        if after.settled and not before.settled:
            newest = after.members[max(after.wanted)]
            where = f"partition {group - 1} is at {', '.join(map(name_of, after.nodes))}"
            self.publish(EventType.PARTITION_MOVED, newest, partition=group - 1, detail=where)

    def replica_changed(self, type_: EventType, node: NodeId, group: GroupId) -> None:
        partition = None if group == META_GROUP else group - 1
        self.publish(type_, node, partition=partition)

    def restore_changed(self, job: IngestJob) -> None:
        log.info("restore state: %s", job.state)
        self.publish(EventType.RESTORE_CHANGED, self._node_id, detail=job.state)

    def standby_changed(self, state: str) -> None:
        log.info("standby replication state: %s", state)
        self.publish(EventType.FOLLOW_CHANGED, self._node_id, detail=state)


class MemberEvent(NamedTuple):
    type: EventType
    node: NodeId
    detail: str | None = None

    def __str__(self) -> str:
        if self.detail is not None:
            return f"{self.node}: {self.detail}"
        return f"{self.node} has {'joined' if self.type == EventType.NODE_JOINED else 'left'}"


def member_events(before: MemberList, after: MemberList) -> Iterator[MemberEvent]:
    """Yield one event for each changed member. Servers that are still joining are ignored."""
    known = {member.node_id: member for member in before.members}
    for member in after.members:
        was = known.get(member.node_id)
        if member == was or member.state == "joining":
            continue
        if was is None or was.state == "joining":
            if member.state != "removed":  # otherwise it never finished joining
                yield MemberEvent(EventType.NODE_JOINED, member.node_id)
        elif member.state == "removed":
            yield MemberEvent(EventType.NODE_LEFT, member.node_id)
        else:
            yield MemberEvent(EventType.CONFIG_CHANGED, member.node_id, _change(was, member))


def _change(before: Member, after: Member) -> str:
    if after.state != before.state:
        return _DECIDED[after.state]
    if after.given_up != before.given_up:
        return "it was declared dead; others replace it" if after.given_up else "it is back"
    if after.virtual_nodes != before.virtual_nodes:
        return f"it counts as {after.virtual_nodes} virtual nodes"
    return f"it is a {after.role} in {f'zone {after.zone}' if after.zone else 'no zone'}"
