"""Disaster recovery after permanent quorum loss: the surviving servers form a new cluster.

No protocol can decide this, because a partitioned minority looks the same from inside as a set of
survivors. An operator asserts that the lost servers will not return, and stops all survivors:

1. Each survivor's store is *inspected* (``inspection.py``).
2. A pure function *plans* the new cluster once, from all inspections (``planning.py``). The plan
   says which replicas continue and what may be lost.
3. Each survivor's store is *rewritten* in one atomic write (``rewrite.py``), and starts normally.

The result is an ordinary :class:`~cluster_core.topology.membership.bootstrap.InitialCluster` of the
survivors. Replica ids, terms, index ids and timestamps continue above the highest that any
survivor has seen. The design rules are:

**Lost servers are fenced.** The new cluster has a new id, so a returning server is refused, along
with its votes, member lists and partition tables.

**Exactly one replica of each partition continues as sole voter.** The single plan names it. It
has every entry that any survivor has applied, and among such replicas it would win an election
(Raft §5.4.1). The election rule alone is not enough: if the entry that committed an older one
reached only lost servers, a survivor may have applied an entry that the winner's log never had.

**The other replicas become learners with new ids.** They keep their data, so nothing is copied
needlessly. With their old ids, survivors that form a majority of the configuration in their logs
could elect a second leader.

**The meta group restarts** with its former state (API keys, databases, indexes) as the first log
entry, applied on every survivor. Its member list and partition tables are new, since an old table
could make a server delete the only copy of a partition.

**Every database continues.** The rules above hold for the groups of all that the surviving catalog
lists (``databases.py``). Their rows get the continuing replicas as founders.

**Transactions stay atomic only within each partition.** Ordinary transaction recovery decides the
intents that are left, from whatever records survive (see also ``replication/locking/segments.py``).

**A partition with no surviving replica starts empty.** Otherwise every query would wait for it.

A survivor that has not been rewritten is refused like a lost server, and its partitions wait for
it. One that has run since its inspection rejects the plan. A store belongs to one cluster, so a
partly rewritten set of stores cannot yield a second plan: either the first is applied everywhere,
or the remaining stores are abandoned.
"""

from cluster_core.jobs.disaster_recovery.inspection import FORMAT, StoreInspection, inspect
from cluster_core.jobs.disaster_recovery.planning import PartitionPlan, RecoveryPlan, plan
from cluster_core.jobs.disaster_recovery.rewrite import rewrite

__all__ = [
    "FORMAT",
    "PartitionPlan",
    "RecoveryPlan",
    "StoreInspection",
    "inspect",
    "plan",
    "rewrite",
]
