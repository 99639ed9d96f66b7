"""A survivor's store becomes that of a founder of the new cluster, by one write."""

from __future__ import annotations

from itertools import chain

from cluster_core.catalog.identity import Identity, founded_records
from cluster_core.catalog.initial_placement import partition_table
from cluster_core.common.ports import DATA, FAMILIES, RAFT, Batch, Engine
from cluster_core.common.types import META_GROUP, GroupId
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.disaster_recovery.inspection import FORMAT, inspect
from cluster_core.jobs.disaster_recovery.plan import Refounding
from cluster_core.jobs.disaster_recovery.salvage import SALVAGED_KEY, read_salvaged
from cluster_core.jobs.rebalance.local_replicas import Resident, read_resident, resident_record
from cluster_core.raft import Configuration, encode_configuration
from cluster_core.raft.messages import CONFIGURATION, Entry, HardState
from cluster_core.replication.command import Command, encode_command
from cluster_core.replication.host import CEILING_KEY
from cluster_core.replication.log_store import LogStore, first_entry
from cluster_core.replication.replica import applied_state
from cluster_core.storage import keys
from cluster_core.topology.placement.table import GroupTable

__all__ = ["rewrite"]


async def rewrite(engine: Engine, refounding: Refounding) -> bool:
    """Carry out the plan in the store of a survivor that does not run; durable when it returns.

    False where that was done before. Raises InvalidRequest, and changes nothing, for a store that
    the plan does not know, or not as it is now.
    """
    if refounding.format != FORMAT:
        raise _refused("this plan is of another version of this program: make it anew")
    if not refounding.is_whole:
        raise _refused("this plan is damaged, or was changed since it was made: make it anew")
    name, identity = Identity.find(engine) or ("", None)
    if identity is None or identity.store_id not in refounding.as_found:
        raise _refused("this plan is for other nodes than this one")
    if identity.founding == refounding.founding:
        return False
    if (await inspect(engine, 0)).digest != refounding.as_found[identity.store_id]:
        raise _refused(f"{name} has run since it was inspected: inspect it and plan anew")
    batch = engine.batch()
    _put_node(batch, refounding)
    with_gaps = read_salvaged(engine) or ()
    for group, table in partition_table(refounding.founding).items():
        here = table.replica_at(name)
        if here is not None:
            left = read_resident(engine, group)
            resident = Resident(here, removed=max(left.here, left.removed))
            if group == META_GROUP:
                _begin_meta_group(batch, refounding)
            elif here in table.voters:
                _go_on(engine, batch, group, table, refounding.terms[group])
            elif group in with_gaps:  # as a learner it would keep them
                _clear(batch, group)
            batch.put(RAFT, *resident_record(group, resident))
    engine.write(batch)
    await engine.sync()
    return True


def _put_node(batch: Batch, refounding: Refounding) -> None:
    for key, value in founded_records(refounding.founding, refounding.known):
        batch.put(RAFT, key, value)
    batch.put(RAFT, CEILING_KEY, refounding.ceiling.to_bytes(8, "big"))
    batch.delete(RAFT, SALVAGED_KEY)


def _clear(batch: Batch, group: GroupId) -> None:
    prefix = keys.group_prefix(group)
    for family in FAMILIES:
        batch.delete_range(family, prefix, keys.after(prefix))


def _begin_meta_group(batch: Batch, refounding: Refounding) -> None:
    """All founders have the same, so that it is committed and applied from the beginning."""
    _clear(batch, META_GROUP)
    command = Command(refounding.ceiling, puts=[*chain.from_iterable(refounding.decided)])
    term = refounding.terms[META_GROUP]
    for key, value in first_entry(META_GROUP, encode_command(command), term):
        batch.put(RAFT, key, value)
    for key, value in refounding.decided:
        batch.put(DATA, key, value)
    batch.put(DATA, *applied_state(META_GROUP, 1, refounding.ceiling))


def _go_on(engine: Engine, batch: Batch, group: GroupId, table: GroupTable, term: int) -> None:
    """The latest configuration in a log counts, and here it has one voter: this replica."""
    log = LogStore(engine, group)
    configuration = encode_configuration(Configuration.of(table.voters, table.learners))
    log.append(batch, (Entry(term, log.last_index() + 1, configuration, CONFIGURATION),))
    log.save_hard_state(batch, HardState(term))
    batch.delete(RAFT, keys.distrusted(group))


def _refused(why: str) -> InvalidRequest:
    return InvalidRequest(why, errors=[])
