"""The table of import formats. A new format is one module here and one entry in ``FORMATS``.

A module is imported on first use, and defines ``read(source, raw) -> Content``. ``raw`` is the open
file, not yet unpacked; its position drives the progress bar. ``read`` raises ``Unreadable``, to
which the caller adds the file's name, or ``BadSource``.

If one file can hold both nodes and edges, the module also defines ``holds_both(source, raw)``. Such
a file is read twice, as a source of each kind.
"""

import re
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Final, NamedTuple

from kotoba_server.importer.formats import signatures
from kotoba_server.importer.model.sources import BadSource, Source

__all__ = ["FORMATS", "Format", "guess_format", "module_of"]


class Format(NamedTuple):
    module: str
    suffixes: tuple[str, ...] = ()
    recognizes: Callable[[bytes], object] | None = None
    """Tests the start of the unpacked content. The first match overrides the suffix."""
    has_parts: bool = False
    """If true, ``Source.part`` selects one of several tables in a file."""


FORMATS: Final[dict[str, Format]] = {
    "csv": Format("csv.delimited", (".csv", ".tsv")),
    "apoc": Format("json.apoc", (), signatures.is_apoc),
    "browser": Format("json.browser", (), signatures.is_browser),
    "ndjson": Format("json.ndjson", (".ndjson", ".jsonl"), signatures.is_json_lines),
    "json": Format("json.json_arrays", (".json",), signatures.is_json, has_parts=True),
    "graphml": Format("graphml", (".graphml",), signatures.is_graphml),
    "spreadsheet": Format(
        "sheets.spreadsheet",
        (".xlsx", ".xlsm", ".xls", ".ods"),
        signatures.is_workbook,
        has_parts=True,
    ),
    "parquet": Format("arrow.parquet", (".parquet", ".pq"), re.compile(rb"PAR1[\x00-\x1f]").match),
    "arrow": Format(
        "arrow.ipc", (".arrow", ".arrows", ".feather"), re.compile(rb"ARROW1\0\0|\xff{4}").match
    ),
    "edgelist": Format("edge_list"),
    "mtx": Format("matrix_market", (), signatures.is_matrix_market),
}


def module_of(source: Source) -> ModuleType:
    module = "arrow.parquet_folders" if source.files else FORMATS[source.format].module
    return import_module(f"{__name__}.{module}")


def guess_format(path: Path) -> str | None:
    """Choose a format by the file's content, or else by its suffix, ignoring ``.gz``.

    With an unknown suffix, text that looks like a table is CSV.
    Raises BadSource for a well-known format that cannot be imported.
    """
    head = signatures.head_of(path)
    suffix = Path(path.name.lower().removesuffix(".gz")).suffix
    by_suffix = next((name for name, one in FORMATS.items() if suffix in one.suffixes), None)
    for name, one in FORMATS.items():
        if one.recognizes is not None and one.recognizes(head):
            is_line = (name, by_suffix) == ("json", "ndjson") and signatures.starts_line(head)
            return by_suffix if is_line else name
    if what := signatures.unsupported(head, suffix):
        raise BadSource(f"{path} cannot be imported: it is {what}")
    if by_suffix == "spreadsheet" and head and not head.startswith(b"PK"):
        return "csv"  # Many programs offer delimited text as a download for Excel.
    if by_suffix is not None:
        return by_suffix
    if what := signatures.unsupported_by_hint(head, path.name):
        raise BadSource(f"{path} cannot be imported: it is {what}")
    if signatures.is_edge_list(head, suffix):
        return "edgelist"
    return "csv" if not head or signatures.is_delimited(head) else None
