"""Refounding: what is left of a cluster that has lost a majority for good becomes a new cluster.

No protocol can decide that by itself, since who is cut off looks, from inside, like who is left
over. So an operator does, who vouches that the lost will not come back, while all survivors are
stopped:

1. Each survivor's store is *inspected*: what of the old cluster it has (``inspection.py``).
2. From all of that the new cluster is *planned*, once, by a pure function (``plan.py``). The
   plan says what goes on where, and what may be lost.
3. Each survivor's store is *rewritten* as the plan says, by one write that is there or not
   (``rewrite.py``). Then it starts as ever.

What comes of it is a :class:`~cluster_core.topology.membership.bootstrap.InitialCluster` like any other, of the
survivors alone. All that was ever told apart by a number goes on above the highest that any of them
has seen: replica ids, terms, indexes, times. What follows from it:

**Nobody hears the lost.** The new cluster has an id of its own, so whoever returns from the old one
is refused, with his votes, his lists and his tables.

**One replica of each partition goes on by itself.** The plan names it, and there is one plan: two
never go on alone. It is one that has all that any survivor has applied; among those, the one that
would win a vote (§5.4.1). By the vote alone it would be wrong: where the entry that made an older
one committed went to the lost, a survivor may have applied what the winner's log never had.

**The others learn from it, under new ids.** They keep what they have, so nothing is copied that is
there. By their old ids a majority of the configuration in their logs, all of them survivors, could
elect one of their own beside it.

**The meta group begins anew**, with what it had decided (API keys, indexes) as the first entry of
its log, applied at every survivor. Its member list and its tables are those of the founding. By an
old table a node would remove the only copy of a partition.

**Where nothing is left, a partition begins empty**: else every query would wait for it.

A survivor that was not rewritten yet is refused like the lost, and its partitions wait for it. One
that has run since it was inspected refuses the plan. A store belongs to one cluster, so stores of
which only some were rewritten make no other plan together: the first is carried out everywhere, or
who lacks it is given up.
"""

from __future__ import annotations

from cluster_core.jobs.disaster_recovery.inspection import FORMAT, StoreInspection, inspect
from cluster_core.jobs.disaster_recovery.plan import PartitionPlan, RecoveryPlan, plan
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
