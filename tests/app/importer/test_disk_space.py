"""Tests of the warning about a small disk, and of a ledger whose disk is full."""

import sqlite3
from contextlib import closing

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_server.importer.ledger import Counts, Ledger
from kotoba_server.importer.loading.disk_space import warning_for_files, warning_for_store
from kotoba_server.importer.model.rows import Names
from kotoba_server.importer.model.sources import Source


def status_of(free_mb, servers=1):
    return {
        "node_id": "node1",
        "storage": {"disk_free_bytes": free_mb * 10**6},
        "partitions": {"replication_factor": 3},
        "membership": {"total_nodes": servers},
    }


def test_a_server_needs_room_for_twice_its_share_and_the_log():
    assert "300 MB of disk on each server, and node1 has 150" in str(
        warning_for_store(status_of(150), 10**8)
    )
    assert "20,256 MB" in str(warning_for_store(status_of(150), 10**10))
    assert warning_for_store(status_of(150, servers=6), 10**8) is None


@pytest.mark.parametrize("format_", ["csv", "parquet"])
def test_the_size_of_a_graph_is_estimated_from_its_files(tmp_path, format_):
    numbers = range(10**9, 10**9 + 100_000)
    (tmp_path / "csv").write_text("\n".join(["n", *map(str, numbers)]))
    pq.write_table(pa.table({"n": numbers}), tmp_path / "parquet")
    sources = [Source(path=tmp_path / format_, kind="nodes", format=format_)]
    assert warning_for_files(status_of(15), sources)
    assert not warning_for_files(status_of(45), sources)


def test_no_chunk_is_finished_after_a_full_disk_has_rolled_back_its_names(tmp_path):
    with closing(Ledger(tmp_path / "state")) as ledger:
        assert ledger.names.enter_all(Names("", ["a"]), 1, [1], [b"A"])
        ledger._db.execute("PRAGMA max_page_count = 1")
        with pytest.raises(sqlite3.OperationalError, match="disk is full"):
            ledger.names.enter_all(Names("", ["b" * 9_000]), 1, [2], [b"B"])
        with pytest.raises(sqlite3.OperationalError):
            ledger.chunks.finish(1, 0, Counts(1, 1), [], [])
    with closing(Ledger(tmp_path / "state")) as ledger:
        assert not ledger.chunks.finished(1)
