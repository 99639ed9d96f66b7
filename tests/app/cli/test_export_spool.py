"""Tests of the spool's use of the disk."""

import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from kotoba_server.cli.exports.spool import Spool
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.progress import Meter


def test_segments_are_few_and_compressed_and_freed_as_they_are_read(tmp_path, monkeypatch):
    monkeypatch.setattr("kotoba_server.cli.exports.spool._SEGMENT_BYTES_MIN", 1)
    batches = [[number, "x" * 1000] for number in range(1000)]
    with closing(Spool(tmp_path)) as spool:
        for batch in batches:
            spool.add(batch)
        segments = [*spool._segments]
        sizes = {segment: segment.tell() for segment in segments}
        assert len(segments) < 100
        assert sum(sizes.values()) < 100 * len(batches)
        for expected, found in zip(batches, spool.batches(Meter(None), "writing"), strict=True):
            assert found == expected
            kept = sum(size for segment, size in sizes.items() if not segment.closed)
            assert kept / sum(sizes.values()) < 1.15 - found[0] / len(batches)


def test_a_full_disk_is_reported_with_the_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "TemporaryFile", lambda **_: Path("/dev/full").open("wb"))  # noqa: SIM115
    with pytest.raises(CommandFailed) as failure, closing(Spool(tmp_path)) as spool:
        spool.add([1])
    assert f"a temporary file in {tmp_path}: no space left" in str(failure.value)
