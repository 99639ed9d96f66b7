"""Re-replication: restores each partition's replica count and placement constraints.

- Leaving and lost servers are replaced. *A lost voter stays until it has a replacement*, and the
  number of voters never falls.
- *Voters grow from one to three to five, in one change each.* With two, the loss of either would
  stop writes, so the second replica is a learner.
- No zone has a majority (``zones.py``).
- Witnesses are learners of every partition.
"""

from collections.abc import Iterator, Sequence

from cluster_core.common.types import GroupId, NodeId
from cluster_core.topology.placement.layout import Layout, Nodes, Wanted

__all__ = ["redirect", "repaired", "rereplicate"]


def redirect(layout: Layout) -> Iterator[Wanted]:
    """Redirect moves whose target is leaving or has a full disk."""
    witnesses = layout.nodes.witnesses
    for group in [group for group in layout.groups if group in layout.moving]:
        if not (layout.staying(group) | witnesses).issuperset(layout.groups[group].nodes):
            yield from _repair(layout, group)


def rereplicate(layout: Layout) -> Iterator[Wanted]:
    """Yield repairs, for the most endangered partitions first."""
    broken = [
        wanted
        for group, wanted in layout.groups.items()
        if group not in layout.moving
        and group not in layout.stuck
        and not _is_whole(layout.nodes, wanted)
    ]
    for wanted in sorted(broken, key=lambda wanted: _urgency(layout.nodes, wanted)):
        yield from _repair(layout, wanted.group)


def _repair(layout: Layout, group: GroupId) -> Iterator[Wanted]:
    after = repaired(layout, group)
    if layout.want(after):
        yield after


def repaired(layout: Layout, group: GroupId) -> Wanted:
    """Return the repaired placement of ``group``."""
    return _Rereplication(layout, layout.groups[group]).done()


def _is_whole(nodes: Nodes, wanted: Wanted) -> bool:
    voters = wanted.voters
    return (
        len(voters) >= nodes.voters
        and len(voters) > 1  # else there may be a second replica
        and nodes.staying.issuperset(voters)
        and nodes.witnesses == set(wanted.learners)
        and not nodes.zones.crowded(voters)
    )


def _urgency(nodes: Nodes, wanted: Wanted) -> tuple[int, int]:
    dead = len(nodes.dead.intersection(wanted.voters))
    staying = len(nodes.staying.intersection(wanted.voters))
    return -dead, staying - len(wanted.voters)


class _Rereplication:
    """Computes the repaired placement of one partition."""

    def __init__(self, layout: Layout, wanted: Wanted) -> None:
        self._nodes = layout.nodes
        self._loads = layout.replicas
        self._spread = layout.spread
        self._wanted = wanted
        self._voters = list(wanted.voters)
        self._staying = layout.staying(wanted.group)
        self._having = layout.having(wanted.group)
        self._possible = layout.possible(wanted.group)

    def done(self) -> Wanted:
        self._replace_leaving()
        self._part_crowded()
        self._widen()
        return Wanted(self._wanted.group, tuple(self._voters), self._learners())

    def _replace_leaving(self) -> None:
        for node in self._wanted.voters:
            if node not in self._staying:
                others = [one for one in self._voters if one in self._staying]
                heir = self._heir(others, len(self._voters), anywhere=True)
                self._replace(node, self._kept(node) if heir is None else heir)

    def _kept(self, node: NodeId) -> NodeId | None:
        """If ``node`` died before it could replace a draining server, return that server."""
        draining = self._nodes.draining & self._having.difference(self._voters)
        return min(draining, default=None) if node in self._nodes.dead else None

    def _part_crowded(self) -> None:
        """Move one voter from the fullest server of a crowded zone to a zone with room, if any."""
        crowded = self._nodes.zones.crowded(self._voters)
        if crowded and self._nodes.staying.issuperset(crowded):
            node = max(crowded, key=self._loads.cost)
            others = [one for one in self._voters if one != node]
            self._replace(node, self._heir(others, len(self._voters)))

    def _replace(self, node: NodeId, heir: NodeId | None) -> None:
        if heir is not None:
            self._voters[self._voters.index(node)] = heir

    def _widen(self) -> None:
        """Add enough voters to reach the next odd number, or none."""
        before = len(self._voters)
        wider = min(before + 1 + before % 2, self._nodes.voters)
        while len(self._voters) < wider:
            heir = self._heir(self._voters, wider)
            if heir is None:
                del self._voters[before:]
                return
            self._voters.append(heir)

    def _learners(self) -> tuple[NodeId, ...]:
        """Return the witnesses, and the second replica of a group with a single voter."""
        holders, before = self._nodes.holders, self._wanted.learners
        learners = [
            node
            for node in sorted(self._nodes.witnesses.difference(self._voters))
            if node in before or holders[node].standing == "place"
        ]
        if len(self._voters) == 1 < self._nodes.replication_factor:
            learners += self._second()
        return tuple(learners)

    def _second(self) -> list[NodeId]:
        """Choose the second replica. A silent one stays until it has a replacement."""
        heir = self._heir(self._voters, 2, anywhere=True, unheard=True)
        silent = [one for one in self._wanted.learners if one in self._nodes.silent]
        return silent[:1] if heir is None else [heir]

    def _heir(
        self,
        others: Sequence[NodeId],
        voters: int,
        *,
        anywhere: bool = False,
        unheard: bool = False,
    ) -> NodeId | None:
        """Choose the best server for a replica beside ``others``, in a group of ``voters`` voters.

        With ``anywhere``, zone limits may be exceeded if necessary. A currently unreachable server
        gets no vote, since the partition might wait for it; ``unheard`` allows one, for a learner.
        """
        free = self._possible.difference(self._voters)
        if not unheard:
            free -= self._nodes.unheard
        possible = free & self._nodes.zones.open_beside(others, voters)
        if anywhere and not possible:
            possible = free & self._nodes.zones.bearable_beside(others, voters) or free
        return min(
            possible,
            key=lambda node: (
                node not in self._having,
                self._loads.counts[node] >= self._loads.most(node),
                self._nodes.zones.nearness(node, others),
                self._spread.load(self._wanted.group, node),
                self._loads.cost(node),
                node,
            ),
            default=None,
        )
