"""An export that is cut short leaves nothing that could be taken for a result."""

import io
import signal
import subprocess
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from kotoba_server.cli.exports import parquet
from kotoba_server.cli.exports.atomic_files import renaming, replacing
from kotoba_server.command_errors import CommandFailed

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


NAMES = ("nodes", "edges", "car")


def contents(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


def export(folder, monkeypatch, failing=(), error=PermissionError, old=NAMES):
    """Fail the renames with these numbers, and check what a crash after any other would leave."""
    for name in old:
        (folder / name).write_text("old")
    rename, numbers = Path.replace, iter(range(100))

    def checked(source, target):
        if next(numbers) in failing:
            raise error("refused")
        rename(source, target)
        assert len({text for name, text in contents(folder).items() if name in NAMES}) <= 1

    monkeypatch.setattr(Path, "replace", checked)
    with renaming() as renames:
        for name in NAMES:
            with replacing(str(folder / name), renames) as stream:
                stream.write(b"new")


def test_old_and_new_files_are_never_mixed(tmp_path, monkeypatch):
    export(tmp_path, monkeypatch)
    assert contents(tmp_path) == dict.fromkeys(NAMES, "new")


@pytest.mark.parametrize("error", [PermissionError, KeyboardInterrupt])
@pytest.mark.parametrize(
    ("old", "step"), [(old, n) for old in (NAMES, NAMES[1:2], ()) for n in range(len(old) + 3)]
)
def test_a_failed_rename_leaves_the_old_files(tmp_path, monkeypatch, old, step, error):
    with pytest.raises(CommandFailed if error is PermissionError else error):
        export(tmp_path, monkeypatch, [step], error, old)
    assert contents(tmp_path) == dict.fromkeys(old, "old")


def test_old_files_that_cannot_be_put_back_are_named(tmp_path, monkeypatch):
    with pytest.raises(CommandFailed, match="the export is incomplete") as failure:
        export(tmp_path, monkeypatch, range(4, 100))
    assert list(contents(tmp_path).values()) == ["old"] * 3
    assert all(name in str(failure.value) for name in contents(tmp_path))
