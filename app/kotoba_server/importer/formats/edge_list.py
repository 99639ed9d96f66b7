"""NetworkX's edge lists: two names on each line, and a Python dictionary, a weight or nothing."""

import ast
import re
from collections.abc import Iterator
from typing import Final

import orjson

from cluster_core.files.errors import Unreadable
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.graph_rows import GraphRows
from kotoba_server.importer.formats.text_files import TextLines, text_file
from kotoba_server.importer.model.content import Batch, Graph
from kotoba_server.importer.model.rows import BadRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["read"]

_EDGE: Final = re.compile(r"([^\s{]+)\s+([^\s{]+)(?:\s+(\{.*\})|\s+([-+.\de]+))?")
_LINE_CHARACTERS_MAX: Final = 100_000
"""Python's parser takes hundreds of bytes for each character."""


def read(source: Source, raw: Stream) -> Graph:
    if source.kind != "edges":
        raise Unreadable("it is an edge list; name it with --edges, and add --create-missing-nodes")
    if source.header is not None:
        raise Unreadable("a NetworkX edge list takes no header; add --format csv")
    file = text_file(source)
    return Graph(_batches(source, file.lines(raw)), ["NetworkX edge list", *file.notes])


def _batches(source: Source, lines: TextLines) -> Iterator[Batch]:
    rows = GraphRows(source, "NetworkX")
    while line := lines.take():
        if (text := line.strip()) and (not text.startswith("#") or text.endswith("}")):
            yield Batch([_edge(rows, lines.number, text)], [lines.offset])


def _edge(rows: GraphRows, line: int, text: str) -> Row:
    if len(text) > _LINE_CHARACTERS_MAX:
        return BadRow(line, f"longer than {_LINE_CHARACTERS_MAX:,} characters")
    if (found := _EDGE.fullmatch(text)) is None:
        return BadRow(line, "not two names without spaces, and a dictionary or a weight")
    try:
        literal = ast.literal_eval(_Scalars().visit(ast.parse(found[3] or "{}", mode="eval")))
        if found[4]:
            literal = {"weight": float(found[4])}
        properties = orjson.loads(orjson.dumps({**literal}))
    except SyntaxError, ValueError, TypeError, MemoryError, RecursionError:
        return BadRow(line, "a value is not a number, a string, a boolean or a list")
    return rows.edge(line, found[1], found[2], "", properties)


class _Scalars(ast.NodeTransformer):
    """Replaces ``np.float64(0.5)`` with its number, and ``nan`` with None."""

    def visit_Call(self, node: ast.Call) -> ast.AST:
        is_scalar = re.fullmatch(r"np\.(float|u?int|str_)\d*", ast.unparse(node.func))
        return self.visit(node.args[0]) if is_scalar and len(node.args) == 1 else node

    def visit_Name(self, node: ast.Name) -> ast.AST:
        return ast.Constant(None) if node.id == "nan" else node
