"""Tests that the servers of a format-1 cluster migrate independently and then converge.

The clusters lost power under load.
"""

import asyncio
import json
import shutil
from collections import Counter
from contextlib import closing
from dataclasses import replace

import msgspec
import pytest

from cluster_core.common.ports import DATA, RAFT
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.graph.requests.operations import OperationResult
from cluster_core.migrations import migrate
from cluster_core.replication.command import decode_command
from cluster_core.replication.log_store import LogStore
from cluster_core.replication.replica import read_applied
from cluster_core.scan.plan import Get
from cluster_core.storage import MemoryEngine, RocksEngine, keys
from tests.cluster_core.replication.retained import kept_pairs
from tests.formats.folder import KEPT, unpack
from tests.simulation.checks.watch import Watch
from tests.simulation.clients.workload import History
from tests.simulation.harness.world import SIM_CONFIG, play

CLUSTERS = sorted(path.name.removesuffix(".tar.gz") for path in KEPT.glob("format-1-cluster-*"))
GROUPS = range(SIM_CONFIG.partition_count + 1)
BANK_TOTAL = 600


def copy_to_memory(folder, disk):
    memory = MemoryEngine(disk)
    batch = memory.batch()
    with closing(RocksEngine(folder)) as engine:
        for family in (RAFT, DATA):
            for key, value in engine.scan(family, b"", b"\xff" * 9):
                batch.put(family, key, value)
    disk.families.apply(batch)
    memory.close()


def opened_unmigrated(folder):
    (folder / "FORMAT").write_text(f'{{"format":{FORMAT_VERSION}}}')
    return closing(RocksEngine(folder))


def unapplied_old_entries(engine, group):
    begin = keys.log_entry(group, read_applied(engine, group)[0] + 1)
    return list(engine.scan(RAFT, begin, keys.log_entry(group, 2**63)))


def is_installing(engine, group):
    manifest = engine.get(RAFT, keys.staged_transfer(group))
    return manifest is not None and msgspec.msgpack.decode(manifest)[3]


def apply(engine, puts, deletes):
    batch = engine.batch()
    for key, value in zip(puts[::2], puts[1::2], strict=True):
        batch.put(DATA, key, value)
    for key in deletes:
        batch.delete(DATA, key)
    engine.write(batch)


def graph_pairs(engine, group):
    horizon = int.from_bytes(engine.get(DATA, keys.state(group, b"history")) or b"")
    return [pair for pair in kept_pairs(engine, group, horizon) if pair[0][2:3] != keys.STATE]


@pytest.mark.slow
@pytest.mark.parametrize("name", CLUSTERS)
def test_the_cluster_converges_with_every_acknowledged_write(tmp_path, name):
    facts = json.loads((unpack(name, tmp_path) / "facts.json").read_text())
    history = History()
    history.acknowledged = [
        (None, OperationResult(bytes.fromhex(digest), bytes.fromhex(version), *rest))
        for digest, version, *rest in facts["acknowledged"]
    ]
    accounts = tuple(map(bytes.fromhex, facts["accounts"]))
    # No replica comparison: it would repair a difference before the checks see it.
    replication = replace(SIM_CONFIG.replication, consistency_check_interval_ms=10**9)

    async def scenario(world):
        for server in world.nodes:
            migrate(tmp_path / server.name)
            copy_to_memory(tmp_path / server.name, server.disk)
        await asyncio.sleep(facts["stopped_ms"] / 1000 + 60)
        watch = Watch(world)
        world.loop.after_turn = None  # those checks follow the logs from their first entries
        world.start_all()
        await world.until_ready()
        conditions = (watch.is_level, watch.moves_are_settled, watch.indexes_are_settled)
        await world.until(lambda: all(holds() for holds in conditions), 120, "rest")
        watch.at_rest(history)
        for server in world.nodes:
            found = await server.ask(lambda cluster: cluster.execute_query(Get(cids=accounts)))
            assert sum(row.properties["balance"] for row in found.rows) == BANK_TOTAL

    play(1, scenario, nodes=facts["servers"], config=replace(SIM_CONFIG, replication=replication))


@pytest.mark.slow
@pytest.mark.parametrize("name", CLUSTERS)
def test_converting_a_log_entry_commutes_with_applying_it(tmp_path, name):
    for late in unpack(name, tmp_path).glob("node?"):
        early = shutil.copytree(late, tmp_path / f"early-{late.name}")
        with opened_unmigrated(early) as engine:
            groups = [group for group in GROUPS if not is_installing(engine, group)]
            for group in groups:
                for _, entry in unapplied_old_entries(engine, group):
                    if entry[8:] and not entry[0]:
                        apply(engine, *msgspec.msgpack.decode(entry[8:])[1:3])
        migrate(early)
        migrate(late)
        with closing(RocksEngine(early)) as expected, closing(RocksEngine(late)) as engine:
            for group in groups:
                log = LogStore(engine, group)
                for entry in log.entries(log.first_index(), log.last_index() + 1, 2**40):
                    if entry.data and not entry.kind:
                        command = decode_command(entry.data)
                        apply(engine, command.puts, command.deletes)
                assert graph_pairs(engine, group) == graph_pairs(expected, group)


def hard_cases(folder):
    found = Counter()
    for server in folder.glob("node?"):
        with opened_unmigrated(server) as engine:
            for group in GROUPS:
                found["half-installed snapshot"] += is_installing(engine, group)
                found["unapplied entry"] += len(unapplied_old_entries(engine, group))
            for key, value in engine.scan(DATA, b"", b"\xff"):
                found["intent"] += key[2:3] == keys.INTENT
                found["transaction record"] += key[2:3] == keys.RECORD
                found["moved replica"] += key[2:3] == keys.PLACEMENT
                found["edge tombstone"] += key[2:3] == keys.IN and not value
    return found


def test_the_fixture_clusters_cover_the_hard_cases(tmp_path):
    found = Counter()
    for name in CLUSTERS:
        found.update(hard_cases(unpack(name, tmp_path / name)))
    assert min(found.values()) > 0, found
