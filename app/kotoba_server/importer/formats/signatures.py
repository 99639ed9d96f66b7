"""Recognition of file formats by the start of their content."""

import csv
import json
import re
from collections import Counter
from itertools import islice
from pathlib import Path
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import READ_ERRORS, unpacked

__all__ = [
    "DOUBLE_COLONS",
    "DUMP_STEPS",
    "head_of",
    "is_apoc",
    "is_browser",
    "is_cytoscape_list",
    "is_delimited",
    "is_edge_list",
    "is_graphml",
    "is_json",
    "is_json_lines",
    "is_matrix_market",
    "is_workbook",
    "starts_line",
    "text_of",
    "unsupported",
    "unsupported_by_hint",
]

DOUBLE_COLONS: Final = re.compile(r"(?i)(\d+|\w*id)::")
"""The start of a row or header whose delimiter is ``::``, as in MovieLens."""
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
_CYTOSCAPE_LIST: Final = re.compile(
    r'(\{\s*"elements"\s*:\s*)?\[\s*\{\s*("group"\s*:\s*"(nodes|edges)"\s*,\s*)?"data"\s*:\s*\{\s*'
    r'"(id|source)"'
)
_NESTED_OBJECT: Final = re.compile(r'"\s*:[\s\[]*(?=\{)')
_NESTED_MAX: Final = 50
_BROWSER_NODE: Final = re.compile(r'\{\s*"identity":\s*\d+,\s*"labels":[^\]]*\],\s*"properties"')
_APOC_NODE: Final = re.compile(r'\{"type":"node","id":"[^"]+","(labels|properties)":')

DUMP_STEPS: Final = (
    "load it with neo4j-admin database load, start Neo4j, "
    "and run kotoba import --from neo4j://localhost:7687"
)
_DUMP: Final = f"a database dump; if it is Neo4j's, {DUMP_STEPS}; export other databases as CSV"
_PACKED_DUMP: Final = re.compile(rb"\x28\xb5\x2f\xfd|(?s:.{257})ustar")
"""Before version 5, a Neo4j dump was a compressed tar file without a signature of its own."""
_BY_NETWORKX: Final = (
    "{}; load it from Python with db.load_graph(networkx.read_{}(FILE)), or convert it to GraphML"
)
_GEXF: Final = _BY_NETWORKX.format("GEXF", "gexf")
_GML: Final = _BY_NETWORKX.format("GML", "gml")
_PAJEK: Final = _BY_NETWORKX.format("a Pajek file", "pajek")
_UNSUPPORTED: Final = (
    (rb"%PDF-\d", "a PDF document"),
    (rb"SQLite format 3\0", "an SQLite database; export its tables as CSV"),
    (rb"(?s).{8}DUCK.\0", "a DuckDB database; export its tables as Parquet"),
    (rb"PGDMP[\0-\x08]", "a PostgreSQL dump; export its tables as CSV"),
    (rb"D[GZ]V1[\0-\x08\x1f(]", f"a Neo4j dump; {DUMP_STEPS}"),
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
    (rb"(Creator [^\n]*\n)?graph\s*\[\s", _GML),
    (rb"(strict )?(di)?graph [^\n,;]*\{\s", "a Graphviz file; convert it to GraphML"),
    (rb"\*[Vv]ertices +\d", _PAJEK),
    (rb":begin\s|CREATE \(\w*[:)]", "a Cypher script; run it with kotoba cypher"),
)
_UNSUPPORTED_XML: Final = {
    "html": "an HTML page; download or save the data itself",
    "gexf": _GEXF,
    "workbook": "an XML spreadsheet; save it as xlsx",
    "rdf": "RDF/XML; convert it to CSV",
}
_HINTS: Final = (
    # Suffixes, a pattern for the first line that is no comment, and the format.
    (".gexf", "", _GEXF),
    (".gephi", "", "a Gephi project; export the graph as GraphML"),
    (".gml", r"graph\s*(\[|$)|Creator\s+\"", _GML),
    (
        ".dot .gv",
        r"(?i)(strict\s+)?(di)?graph\b[^,;]*\{|digraph\b",
        "a Graphviz file; convert it to GraphML",
    ),
    (".paj .pajek", r"(?i)\*(vertices|network)\b", _PAJEK),
    (".xgmml", "", "XGMML; export the network as GraphML"),
    (".gdf", r"(?i)nodedef>", "GDF; convert it to GraphML"),
    (".dl", r"(?i)dl[\s,]+n\s*=|dl$", "a UCINET file; convert it to GraphML"),
    (".tgf", "", "Trivial Graph Format; convert it to GraphML"),
    (".sif .cys .cx .cx2", "", "a Cytoscape file; export the network as GraphML or Cytoscape JSON"),
    (".adjlist", "", "an adjacency list; write it as an edge list"),
    (".g6 .s6", r">>(graph|sparse)6<<", "graph6; write it as an edge list"),
    (".dimacs", r"p (edge|sp|col|max|min) \d", "a DIMACS file; write it as an edge list"),
    (".ttl .trig .n3", r"(?i)@?(prefix\s+[\w.-]*:|base)\s*<", "RDF in Turtle; convert it to CSV"),
    (".nt .nq", r"(<\S+>|_:\S+)\s+<\S+>\s.*\.$", "RDF in N-Triples; convert it to CSV"),
    (".rdf .owl", "", "RDF; convert it to CSV"),
    (
        ".cypher .cql .cyp",
        r"(CREATE|MERGE|MATCH) ?\(|CREATE (CONSTRAINT|INDEX)|UNWIND ",
        "a Cypher script; run it with kotoba cypher",
    ),
    (".sql", r"(?i)(CREATE|DROP) TABLE |INSERT INTO ", "an SQL script; export its tables as CSV"),
    (".dump .backup", "", _DUMP),
    (".sqlite .sqlite3 .mdb .accdb .dbf", "", "a database; export its tables as CSV"),
    (".avro", "", "an Avro file; convert it to Parquet"),
    (".orc", "", "an ORC file; convert it to Parquet"),
    (".rds .rda .rdata .sav .dta .sas7bdat", "", "a file of R, SPSS, Stata or SAS; save it as CSV"),
    (".npy .npz .mat", "", "a NumPy or MATLAB file; save it as CSV or Matrix Market"),
    (".yaml .yml", "", "YAML; convert it to JSON"),
)
_COMMENT: Final = re.compile(r"[#%]|//|/\*|--")
_NETWORKX_EDGE: Final = re.compile(r"[^{,;]+\s\{('.*)?\}")
_BARE_EDGE: Final = re.compile(r"(?i)(?!(source|from|src)\b)[^\s,;]+\s[^\s,;]+(\s[-+.\de]+)?")
_LINES: Final = 200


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
    except ValueError, RecursionError:
        return _APOC_NODE.match(text, prefix.end()) is not None
    match first:
        case {"type": "node", "id": str() | int(), **rest} if rest or isinstance(first["id"], str):
            return rest.keys() <= {"labels", "properties"}
        case {"type": "relationship", "label": str(), "start": {"id": _}, "end": {"id": _}}:
            return True
    return False


def is_browser(head: bytes) -> bool:
    """Test for an array of records, with a node or a relationship as the value of a column."""
    text = text_of(head)
    for nested in islice(_NESTED_OBJECT.finditer(text), _NESTED_MAX) if text[:1] == "[" else ():
        try:
            keys = json.JSONDecoder().raw_decode(text, nested.end())[0].keys()
        except ValueError, RecursionError:  # It may be longer than the head.
            if _BROWSER_NODE.match(text, nested.end()):
                return True
        else:
            if keys >= {"identity", "properties"} and keys & {"labels", "start"}:
                return True
    return False


def is_cytoscape_list(head: bytes) -> bool:
    return _CYTOSCAPE_LIST.match(text_of(head)) is not None


def is_matrix_market(head: bytes) -> bool:
    return re.match(r"(?i)%%?MatrixMarket\s", text_of(head)) is not None


def _lines(head: bytes) -> list[str]:
    """Return the first lines that are neither blank nor comments."""
    lines = (line.strip(" ") for line in re.split(r"[\r\n]+", text_of(head)))
    return [line for line in lines if line and not _COMMENT.match(line)][:_LINES]


def is_edge_list(head: bytes, suffix: str) -> bool:
    first = "".join(_lines(head)[:1])
    if suffix == ".edgelist" and _BARE_EDGE.fullmatch(first):
        return True
    return _NETWORKX_EDGE.fullmatch(first) is not None


def is_delimited(head: bytes) -> bool:
    """Test whether most lines are single words, or have the same number of several fields."""
    lines = _lines(head)
    if not lines or re.search(r"[\0-\x08]", "".join(lines)):
        return False
    for delimiter in ",;\t| ":
        rows = csv.reader(lines, delimiter=delimiter, skipinitialspace=True)
        widths = Counter(map(len, rows))
        width, count = widths.most_common(1)[0]
        if 2 * count > widths.total() and (width > 1 or (delimiter == " " and len(widths) == 1)):
            return True
    return DOUBLE_COLONS.match(lines[0]) is not None


def unsupported_by_hint(head: bytes, name: str) -> str | None:
    """Like :func:`unsupported`, by weaker signs, for a file without a suffix that is imported."""
    suffix = Path(name.lower().removesuffix(".gz")).suffix
    first = "".join(_lines(head)[:1])[:1_000]
    for suffixes, pattern, what in _HINTS:
        if suffix in suffixes.split() or (pattern and re.match(pattern, first)):
            return what
    return None


def unsupported(head: bytes, suffix: str) -> str | None:
    """Say what a file is, if it has a well-known format that the importer does not read."""
    if suffix == ".dump" and _PACKED_DUMP.match(head):
        return _DUMP
    for pattern, what in _UNSUPPORTED:
        if re.match(pattern, head):
            return what
    text = text_of(head)
    root = _xml_root(text)
    if root in _UNSUPPORTED_XML:
        return _UNSUPPORTED_XML[root]
    is_xml = root and (text.startswith("<?xml") or f"</{root}>" in text.lower())
    return "XML other than GraphML; convert it to CSV or JSON" if is_xml else None
