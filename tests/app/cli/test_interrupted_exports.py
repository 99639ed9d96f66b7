"""An export that is cut short leaves nothing that could be taken for a result."""

from __future__ import annotations

import io
import signal
import subprocess
import sys

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_server.cli.exports import parquet

TERMINATED = """
import signal, sys
from kotoba_server.cli.exports.atomic_files import replacing
with replacing(sys.argv[1]) as stream:
    stream.write(b"half")
    signal.raise_signal(signal.SIGTERM)
"""


def test_sigterm_removes_the_temporary_file(tmp_path):
    ended = subprocess.run([sys.executable, "-c", TERMINATED, tmp_path / "nodes"], check=False)
    assert (ended.returncode, list(tmp_path.iterdir())) == (128 + signal.SIGTERM, [])


def test_an_interrupted_parquet_stream_cannot_be_read(monkeypatch):
    batch, stream = pa.record_batch({"n": range(100)}), io.BytesIO()

    def interrupted():
        yield batch
        raise KeyboardInterrupt

    monkeypatch.setattr(parquet, "_ROW_GROUP_BYTES", 1)
    with pytest.raises(KeyboardInterrupt):
        parquet.write_parquet(stream, batch.schema, interrupted())
    assert stream.tell() > 100
    with pytest.raises(pa.ArrowInvalid, match="footer"):
        pq.ParquetFile(stream)
