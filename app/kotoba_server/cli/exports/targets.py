"""Output targets: the format that a file name selects, and atomic, optionally gzipped writing."""

from __future__ import annotations

import gzip
import os
import secrets
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, cast

from kotoba_server.command_errors import CommandFailed, Misused

__all__ = ["GRAPH_FORMATS", "STDOUT", "TABLE_FORMATS", "Target", "replacing", "target_of"]

STDOUT: Final = "-"
TABLE_FORMATS: Final = ("csv", "tsv", "parquet", "ndjson")
GRAPH_FORMATS: Final = (*TABLE_FORMATS, "graphml")

_ALIASES: Final = {"jsonl": "ndjson", "pq": "parquet"}
_GZIP_LEVEL: Final = 6
"""The default of the gzip program. Python's default, 9, is much slower for little gain."""


class Target(NamedTuple):
    name: str
    """The file name as given, or ``-``."""
    format: str
    note: str | None = None
    """A warning that the format is not the one that the name suggests."""

    @property
    def spool_folder(self) -> Path | None:
        """The file's folder, since the temporary one may be in memory. None for a pipe."""
        path = Path(self.name)
        return None if self.name == STDOUT or _is_special(path) else path.resolve().parent

    @contextmanager
    def open(self) -> Iterator[BinaryIO]:
        """Like :func:`replacing`, and compress if the name ends in ``.gz``."""
        with replacing(self.name) as stream:
            if not self.name.lower().endswith(".gz"):
                yield stream
                return
            with gzip.GzipFile("", "wb", _GZIP_LEVEL, stream, mtime=0) as packed:
                yield cast("BinaryIO", packed)


def target_of(name: str, format: str | None, allowed: Sequence[str]) -> Target:
    """Choose ``format``, or else the format of the suffix, or else NDJSON. Raises Misused."""
    suffix = Path(name.lower().removesuffix(".gz")).suffix.removeprefix(".")
    chosen = suffix if format is None else format.lower()
    chosen = _ALIASES.get(chosen, chosen)
    if format is None and chosen not in GRAPH_FORMATS:
        note = f"{name} holds NDJSON; --format chooses among {', '.join(allowed)}"
        return Target(name, "ndjson", None if suffix in ("", "json") else note)
    if chosen not in allowed:
        hint = " (kotoba export writes GraphML)" * (chosen == "graphml")
        raise Misused(f"--format must be one of {', '.join(allowed)}, not {chosen!r}{hint}")
    if chosen == "parquet" and name.lower().endswith(".gz"):
        raise Misused("Parquet is compressed already, and cannot be read inside gzip; drop .gz")
    if chosen == "parquet" and name == STDOUT and sys.stdout.isatty():
        raise Misused("Parquet is binary; name a file, or redirect stdout")
    return Target(name, chosen)


@contextmanager
def replacing(name: str) -> Iterator[BinaryIO]:
    """Yield a stream whose content replaces the file only if the block succeeds."""
    path = Path(name)
    try:
        if name == STDOUT:
            yield sys.stdout.buffer
            sys.stdout.buffer.flush()
        elif _is_special(path):  # a device or pipe must not be replaced by a file
            with path.open("wb") as stream:
                yield stream
        else:
            yield from _replace(path.resolve())
    except OSError as error:
        if name == STDOUT and isinstance(error, BrokenPipeError):
            raise
        why = (error.strerror or str(error)).lower()
        raise CommandFailed(f"cannot write {'stdout' if name == STDOUT else name}: {why}") from None


def _is_special(path: Path) -> bool:
    return path.exists() and not path.is_file()


def _replace(path: Path) -> Iterator[BinaryIO]:
    part = path.with_name(f"{path.name}.{secrets.token_hex(4)}.part")
    try:
        # Create exclusively: in a shared folder, an existing name may be a link.
        with part.open("xb") as stream:
            yield stream
            stream.flush()
            os.fsync(stream.fileno())
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)
