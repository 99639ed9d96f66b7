"""Recognition of file formats by the start of their content."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Final

from cluster_core.csv_input.errors import Unreadable
from cluster_core.csv_input.unpacking import READ_ERRORS, unpacked

__all__ = [
    "head_of",
    "is_apoc",
    "is_graphml",
    "is_json",
    "is_json_lines",
    "is_workbook",
    "starts_line",
    "text_of",
    "unsupported",
]

_HEAD_BYTES: Final = 64 << 10
_XML_ROOT: Final = re.compile(
    r"(?:<\?.*?\?>\s*|<!--.*?-->\s*|<!DOCTYPE[^>\[]*(?:\[.*?\])?\s*>\s*)*+<(?:[\w.-]+:)?([\w.-]+)",
    re.DOTALL | re.IGNORECASE,
)
_WORKBOOK: Final = re.compile(
    rb"(?s)\xd0\xcf\x11\xe0|PK\x03\x04.*(xl/(work|_rels)|opendocument\.spreadsheet)"
)
_JSON: Final = re.compile(r'\[\s*(\{\s*["}]|\]\s*$)|\{\s*"(?:[^"\\]|\\.)*+"\s*:')
_JSON_LINES: Final = re.compile(r'\{[ \t]*"[^\r\n]*\}[ \t]*[\r\n]\s*\{')
_APOC_PREFIX: Final = re.compile(
    r'\[\s*|\{\s*(?:"nodes"\s*:\s*(?:\[\s*\]|\{\s*\})\s*,\s*)?"(?:nodes|rels)"\s*:\s*'
    r'(?:\[|\{\s*"[^"]*"\s*:)\s*|'
)
_APOC_NODE: Final = re.compile(r'\{"type":"node","id":"[^"]+","(labels|properties)":')

_UNSUPPORTED: Final = (
    (rb"%PDF-\d", "a PDF document"),
    (rb"SQLite format 3\0", "an SQLite database; export its tables as CSV"),
    (rb"(?s).{8}DUCK.\0", "a DuckDB database; export its tables as Parquet"),
    (rb"PGDMP[\0-\x08]", "a PostgreSQL dump; export its tables as CSV"),
    (rb"D[GZ]V1[\0-\x08\x1f(]", "a Neo4j dump; export the graph with APOC, as JSON or GraphML"),
    (rb"Obj\x01", "an Avro file; convert it to Parquet"),
    (rb"ORC[\0-\x08\x11]", "an ORC file; convert it to Parquet"),
    (rb"FEA1\0", "Feather version 1; write it again as version 2"),
    (rb"PARE[^\x20-\x7e\t\r\n]", "an encrypted Parquet file"),
    (rb"\x89HDF\r\n", "an HDF5 file; convert it to Parquet"),
    (rb"\x80[\x02-\x05]", "a Python pickle; write the data as Parquet"),
    (rb"\x89PNG\r\n|\xff\xd8\xff|GIF8[79]a", "an image"),
    (rb"BZh\d1AY&SY", "compressed with bzip2; unpack it first, or use gzip"),
    (rb"\xfd7zXZ\0", "compressed with xz; unpack it first, or use gzip"),
    (rb"\x28\xb5\x2f\xfd", "compressed with zstd; unpack it first, or use gzip"),
    (rb"7z\xbc\xaf|Rar!\x1a|(?s:.{257})ustar[\0 ][0 ]", "an archive; unpack it first"),
    (rb"(?s)PK\x03\x04.*word/document\.xml", "a Word document"),
    (rb"(?s)PK\x03\x04.*Index/Document\.iwa", "a Numbers document; export it as xlsx or CSV"),
    (rb"version https://git-lfs\.", "a Git LFS pointer; fetch the file with git lfs pull"),
    (rb"(Creator [^\n]*\n)?graph\s*\[\s", "GML; convert it to GraphML"),
    (rb"(strict )?(di)?graph [^\n,;]*\{\s", "a Graphviz file; convert it to GraphML"),
    (rb"\*[Vv]ertices +\d", "a Pajek file; convert it to GraphML"),
    (rb":begin\s|CREATE \(\w*[:)]", "a Cypher script; run it with kotoba cypher"),
)
_UNSUPPORTED_XML: Final = {
    "html": "an HTML page; download or save the data itself",
    "gexf": "GEXF; export the graph as GraphML",
    "workbook": "an XML spreadsheet; save it as xlsx",
}


def head_of(path: Path) -> bytes:
    """Return the start of a file's content, unpacked if possible."""
    with path.open("rb") as raw:
        try:
            return unpacked(raw, refuse_bombs=False).read(_HEAD_BYTES)
        except (Unreadable, *READ_ERRORS):
            raw.seek(0)
            return raw.read(_HEAD_BYTES)


def text_of(head: bytes) -> str:
    return head.decode(json.detect_encoding(head), "replace").lstrip()


def is_workbook(head: bytes) -> bool:
    return _WORKBOOK.match(head) is not None


def is_graphml(head: bytes) -> bool:
    return _xml_root(text_of(head)) == "graphml"


def _xml_root(text: str) -> str:
    found = _XML_ROOT.match(text)
    return found[1].lower() if found else ""


def is_json(head: bytes) -> bool:
    return _JSON.match(text_of(head)) is not None


def is_json_lines(head: bytes) -> bool:
    return _JSON_LINES.match(text_of(head)) is not None


def starts_line(head: bytes) -> bool:
    """Test whether JSON starts like a line of NDJSON, which may be damaged or the only one."""
    first, _, rest = text_of(head).partition("\n")
    return '"' in first and (first.startswith("{") or rest.startswith("{"))


def is_apoc(head: bytes) -> bool:
    """Test whether the first object is a node or a relationship as APOC writes them."""
    text = text_of(head)
    prefix = _APOC_PREFIX.match(text)
    assert prefix is not None
    try:
        first = json.JSONDecoder().raw_decode(text, prefix.end())[0]
    except (ValueError, RecursionError):
        return _APOC_NODE.match(text, prefix.end()) is not None
    match first:
        case {"type": "node", "id": str() | int(), **rest} if rest or isinstance(first["id"], str):
            return rest.keys() <= {"labels", "properties"}
        case {"type": "relationship", "label": str(), "start": {"id": _}, "end": {"id": _}}:
            return True
    return False


def unsupported(head: bytes) -> str | None:
    """Say what a file is, if it has a well-known format that the importer does not read."""
    for pattern, what in _UNSUPPORTED:
        if re.match(pattern, head):
            return what
    text = text_of(head)
    root = _xml_root(text)
    if root in _UNSUPPORTED_XML:
        return _UNSUPPORTED_XML[root]
    is_xml = root and (text.startswith("<?xml") or f"</{root}>" in text.lower())
    return "XML other than GraphML; convert it to CSV or JSON" if is_xml else None
