"""Store rewrite for disaster recovery: one atomic write moves a survivor to the new cluster."""

from itertools import chain

from cluster_core.catalog.servers.identity import Identity, membership_records
from cluster_core.catalog.servers.replica_records import (
    LocalReplicaRecord,
    encode_replica_record,
    read_replica_record,
)
from cluster_core.common.ports import DATA, FAMILIES, RAFT, Batch, Engine
from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.disaster_recovery.databases import (
    catalog_in,
    first_tables,
    stored_groups,
)
from cluster_core.jobs.disaster_recovery.inspection import FORMAT, inspect
from cluster_core.jobs.disaster_recovery.planning import RecoveryPlan
from cluster_core.jobs.disaster_recovery.salvage import SALVAGED_KEY, read_salvaged
from cluster_core.raft import Configuration, encode_configuration
from cluster_core.raft.messages import CONFIGURATION, Entry, HardState
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.flush_loop import CEILING_KEY
from cluster_core.replication.log_store import LogStore, first_entry
from cluster_core.replication.replica import applied_state
from cluster_core.storage import keys
from cluster_core.topology.placement.table import GroupTable

__all__ = ["rewrite"]


async def rewrite(engine: Engine, recovery_plan: RecoveryPlan) -> bool:
    """Durably apply the plan to the store of a stopped survivor. Returns False if already applied.

    Raises InvalidRequest and changes nothing if the plan does not cover the store as it is now.
    """
    if recovery_plan.format != FORMAT:
        raise _refused("this plan was made by another version of this program: make a new plan")
    if not recovery_plan.is_whole:
        raise _refused("this plan is damaged, or was changed since it was made: make a new plan")
    name, identity = Identity.find(engine) or ("", None)
    if identity is None or identity.store_id not in recovery_plan.as_found:
        raise _refused("this plan does not include this server")
    if identity.initial_cluster == recovery_plan.initial_cluster:
        return False
    if (await inspect(engine, 0)).digest != recovery_plan.as_found[identity.store_id]:
        raise _refused(
            f"{name} has run since it was inspected: inspect it again and make a new plan"
        )
    batch = engine.batch()
    _put_node(batch, recovery_plan)
    with_gaps = read_salvaged(engine) or ()
    cluster = recovery_plan.initial_cluster
    tables = first_tables(cluster, catalog_in(cluster, recovery_plan.decided))
    for group in stored_groups(engine):
        if group not in tables:  # its database was dropped, or is not in the surviving catalog
            _clear(batch, group)
    for group, table in tables.items():
        here = table.replica_at(name)
        if here is not None:
            left = read_replica_record(engine, group)
            replica_record = LocalReplicaRecord(here, removed=max(left.here, left.removed))
            if group == META_GROUP:
                _begin_meta_group(batch, recovery_plan)
            elif here in table.voters:
                _go_on(engine, batch, group, table, recovery_plan.terms[group])
            elif group in with_gaps:  # as a learner it would keep its gaps
                _clear(batch, group)
            batch.put(RAFT, *encode_replica_record(group, replica_record))
    engine.write(batch)
    await engine.sync()
    return True


def _put_node(batch: Batch, recovery_plan: RecoveryPlan) -> None:
    for key, value in membership_records(recovery_plan.initial_cluster, recovery_plan.known):
        batch.put(RAFT, key, value)
    batch.put(RAFT, CEILING_KEY, recovery_plan.ceiling.to_bytes(8, "big"))
    batch.delete(RAFT, SALVAGED_KEY)


def _clear(batch: Batch, group: GroupId) -> None:
    prefix = keys.group_prefix(group)
    for family in FAMILIES:
        batch.delete_range(family, prefix, keys.after(prefix))


def _begin_meta_group(batch: Batch, recovery_plan: RecoveryPlan) -> None:
    """Write the first entry. It is the same on all members, so it starts committed and applied."""
    _clear(batch, META_GROUP)
    command = Command(recovery_plan.ceiling, puts=[*chain.from_iterable(recovery_plan.decided)])
    term = recovery_plan.terms[META_GROUP]
    for key, value in first_entry(META_GROUP, encode_command(command), term):
        batch.put(RAFT, key, value)
    for key, value in recovery_plan.decided:
        batch.put(DATA, key, value)
    batch.put(DATA, *applied_state(META_GROUP, 1, recovery_plan.ceiling))


def _go_on(engine: Engine, batch: Batch, group: GroupId, table: GroupTable, term: int) -> None:
    """Make this replica the sole voter by appending a configuration; the latest one takes
    effect.
    """
    log = LogStore(engine, group)
    configuration = encode_configuration(Configuration.of(table.voters, table.learners))
    log.append(batch, (Entry(term, log.last_index() + 1, configuration, CONFIGURATION),))
    log.save_hard_state(batch, HardState(term))
    batch.delete(RAFT, keys.distrusted(group))


def _refused(why: str) -> InvalidRequest:
    return InvalidRequest(why, errors=[])
