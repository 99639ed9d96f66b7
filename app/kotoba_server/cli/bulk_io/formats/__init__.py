"""The table of import formats. A new format is one module here and one entry in ``FORMATS``.

A module is imported on first use, and defines ``read(source, raw) -> Content``. ``raw`` is the open
file, not yet unpacked; its position drives the progress bar. ``read`` raises ``Unreadable``, to
which the caller adds the file's name, or ``BadSource``.

If one file can hold both nodes and edges, the module also defines ``holds_both(source, raw)``. Such
a file is read twice, as a source of each kind.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Final, NamedTuple

from cluster_core.csv_input.errors import Unreadable
from cluster_core.csv_input.unpacking import BUFFER_BYTES, READ_ERRORS, unpacked

__all__ = ["FORMATS", "Format", "guess_format", "module_of"]


class Format(NamedTuple):
    module: str
    suffixes: tuple[str, ...] = ()
    recognizes: Callable[[bytes], object] | None = None
    """Tests the start of the content, unpacked if possible. A match overrides the suffix."""


FORMATS: Final[dict[str, Format]] = {
    "csv": Format("delimited", (".csv", ".tsv")),
    "ndjson": Format("ndjson", (".ndjson", ".jsonl")),
    "parquet": Format("parquet", (".parquet", ".pq"), re.compile(rb"PAR1[\x00-\x1f]").match),
    "arrow": Format(
        "arrow_ipc", (".arrow", ".arrows", ".feather"), re.compile(rb"ARROW1\0\0|\xff{4}").match
    ),
}


def module_of(format: str) -> ModuleType:
    return import_module(f"{__name__}.{FORMATS[format].module}")


def guess_format(path: Path) -> str | None:
    """Choose a format by the file's content, or else by its suffix, ignoring ``.gz``."""
    head = _head(path)
    for name, one in FORMATS.items():
        if one.recognizes is not None and one.recognizes(head):
            return name
    suffix = Path(path.name.lower().removesuffix(".gz")).suffix
    return next((name for name, one in FORMATS.items() if suffix in one.suffixes), None)


def _head(path: Path) -> bytes:
    with path.open("rb") as raw:
        try:
            return unpacked(raw, refuse_bombs=False).read(BUFFER_BYTES)
        except (Unreadable, *READ_ERRORS):
            raw.seek(0)
            return raw.read(BUFFER_BYTES)
