"""Cluster event reporting: turns state changes of subsystems into events and log lines."""

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from cluster_core.catalog.database_table import DatabaseInfo
from cluster_core.common.hlc import HybridClock, first_of_ms, rfc3339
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
    """Publishes the cluster events that one server observes.

    An event about a partition or a restore goes to the subscribers of its database, and any other
    to those of all. ``buses`` has the bus of each open database.
    """

    def __init__(
        self,
        node_id: NodeId,
        clock: HybridClock,
        bus: EventBus,
        members: MemberList,
        database_of: Callable[[GroupId], DatabaseInfo | None],
    ) -> None:
        self._node_id = node_id
        self._clock = clock
        self.buses: Final = {0: bus}
        self._database_of = database_of
        self._members = members
        """The member list as last reported to subscribers."""
        self._published = 0
        self.leader_changes = 0
        """Leader changes in all groups that have a replica on this server."""

    def publish(
        self, type_: EventType, node: NodeId, *, database: int | None = None, **more: Any
    ) -> None:
        if database is not None and database not in self.buses:
            return
        self._published += 1
        now = self._clock.latest
        with suppress(ClockCeiling):
            now = self._clock.now()  # ``latest`` does not advance while nothing is written
        at = rfc3339(first_of_ms(self._clock.time_of_day_ms()))
        event_id = f"{self._node_id}-{now:x}-{self._published}"
        event = ClusterEvent(type=type_, node_id=name_of(node), at=at, id=event_id, **more)
        for bus in self.buses.values() if database is None else [self.buses[database]]:
            bus.publish(event)

    def _publish_for(self, group: GroupId, type_: EventType, node: NodeId, **more: Any) -> None:
        if group == META_GROUP:
            self.publish(type_, node, **more)
        elif (info := self._database_of(group)) is not None:
            partition = info.partitions.relative(group - 1)
            self.publish(type_, node, database=info.id, partition=partition, **more)

    def publish_detail(self, type_: EventType, node: NodeId, detail: str) -> None:
        self.publish(type_, node, detail=detail)

    def certificate_refused(self) -> None:
        """Report that this server cannot use a new certificate. The reason is only in its log."""
        self.publish(EventType.CERTIFICATE_REFUSED, self._node_id)

    def leader_changed(self, replica: Replica) -> None:
        leader = replica.leader
        if leader is not None:
            self.leader_changes += 1
            self._publish_for(
                replica.group, EventType.LEADER_ELECTED, leader, term=replica.raft.term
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
        if after.settled and not before.settled and (info := self._database_of(group)):
            newest = after.members[max(after.wanted)]
            where = (
                f"{info.partitions.title_of(group)} is at {', '.join(map(name_of, after.nodes))}"
            )
            self._publish_for(group, EventType.PARTITION_MOVED, newest, detail=where)

    def replica_changed(self, type_: EventType, node: NodeId, group: GroupId) -> None:
        self._publish_for(group, type_, node)

    def restore_changed(self, database: int, job: IngestJob) -> None:
        log.info("restore state%s: %s", f" of database {database}" if database else "", job.state)
        self.publish(EventType.RESTORE_CHANGED, self._node_id, database=database, detail=job.state)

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
