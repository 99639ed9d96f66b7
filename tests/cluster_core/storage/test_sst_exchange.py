"""Tests of large SST files: spooled by one store, converted by a worker, ingested by another."""

import errno
import os
import time
from contextlib import closing

import pytest

from cluster_core.common.ports import DATA
from cluster_core.errors import StorageFailed, StorageFull
from cluster_core.storage import RocksEngine, keys, mvcc, sst_exchange
from cluster_core.storage.inventory import Inventory
from cluster_core.storage.sst_spool import WORKER
from tests.cluster_core.storage.test_sst import all_of, records, table_of
from tests.waiting import eventually


@pytest.fixture
def store(tmp_path):
    with closing(RocksEngine(tmp_path)) as engine:
        yield engine
    assert not list(tmp_path.glob("*.table"))


async def stream(*parts):
    for part in parts:
        yield part


async def test_a_spooled_file_is_ingested_from_its_parts(engine) -> None:
    pairs = records(1, 500)
    assert mvcc.newest(engine, pairs[0][0][:-8]) is None
    with engine.ssts.spool() as spool:
        spool.add(pairs[:100])
        spool.add(pairs[100:])
        await spool.convert()
        parts = list(spool.parts(1_000))
    assert set(map(len, parts[:-1])) == {1_000}
    await engine.ssts.ingest(stream(*parts))
    assert all_of(engine) == pairs
    assert mvcc.newest(engine, pairs[0][0][:-8]) == (7, b"0")


async def test_an_ingested_file_is_at_the_bottom_and_in_the_inventory(store, tmp_path) -> None:
    await store.ssts.ingest(stream(table_of(store, records(1))))
    (file,) = store._families[DATA].live_files()
    assert file["level"] == 6
    assert file["name"].lstrip("/") in Inventory(str(tmp_path)).files


async def test_a_range_deletion_is_flushed_before_ingestion(store, monkeypatch) -> None:
    await store.ssts.ingest(stream(table_of(store, records(1))))
    batch, ingest, outcomes = store.batch(), sst_exchange.ingest_file, []
    batch.delete_range(DATA, keys.group_prefix(1), keys.group_prefix(2))
    store.write(batch)

    def without_flush(family, path, **_):
        outcomes.append(ingest(family, path, may_flush=False))
        return outcomes[-1]

    monkeypatch.setattr(sst_exchange, "ingest_file", without_flush)
    await store.ssts.ingest(stream(table_of(store, records(1, 5))))
    assert (outcomes, all_of(store)) == ([False, True], records(1, 5))


async def test_a_full_disk_stops_the_store_and_leaves_no_file(store, monkeypatch) -> None:
    def no_space(_path):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(sst_exchange, "sync_path", no_space)
    with pytest.raises(StorageFull):
        await store.ssts.ingest(stream(table_of(store, records(1))))
    assert (store.state, all_of(store)) == ("full", [])


@pytest.mark.full
async def test_a_damaged_temporary_file_is_detected(store) -> None:
    with store.ssts.spool() as spool:
        spool.add(records(1))
        await spool.convert()
        spool._table.write_bytes(b"rot" + spool._table.read_bytes()[3:])
        with pytest.raises(StorageFailed, match="changed a temporary file"):
            list(spool.parts(100))
        intact = spool._spool.read_bytes()
        for damaged in (intact[:-1] + b"!", intact[:-1], b"\xff" + intact[1:], b""):
            spool._spool.write_bytes(damaged)
            with pytest.raises(StorageFailed):
                await spool.convert()
    assert store.state == "ok"


@pytest.mark.full
async def test_the_worker_is_reused_replaced_after_a_kill_and_ended_when_idle(store) -> None:
    with store.ssts.spool() as spool:
        spool.add(records(1))
        await spool.convert()
        WORKER._process.child.kill()
        await spool.convert()
        await store.ssts.ingest(stream(*spool.parts(100)))
    assert all_of(store) == records(1)
    store.ssts.tidy(time.monotonic() + sst_exchange._WORKER_IDLE_S)
    eventually(lambda: WORKER._process is None, 30, "the end of the worker")
