"""Tests of hash partitioning with a temporary file."""

import tempfile
import tracemalloc
from contextlib import closing

import numpy as np
import pytest

from cluster_core.jobs.archive import spill


@pytest.mark.parametrize("disk", ["roomy", "full", "missing"])
def test_records_leave_memory_if_the_disk_takes_them(disk, monkeypatch, tmp_path):
    monkeypatch.setattr(spill, "BUFFER_BYTES", 50_000)
    monkeypatch.setattr(spill, "FREE_BYTES_MIN", 1 << 62 if disk == "full" else 0)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / ("absent" * (disk == "missing"))))
    dtype = np.dtype([("key", "u8"), ("value", "u2")])
    records = np.frombuffer(np.random.default_rng(0).bytes(2_000_000), dtype)
    with closing(spill.Buckets(dtype, 3)) as buckets:
        tracemalloc.start()
        try:
            for part in np.split(records, 100):
                buckets.add(part)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert (peak < records.nbytes / 2) == (disk == "roomy")
        assert not any(tmp_path.iterdir())
        for bucket in range(3):
            assert np.array_equal(buckets.read(bucket), records[records["key"] % 3 == bucket])
