"""Reader for the AsciiDoc pages of Neo4j's Cypher manual: examples, their inputs and results."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

__all__ = ["CYPHER_MAP", "Example", "examples_in", "pages_in"]

CYPHER_MAP: Final = ""
"""Among an example's parameters, the key of further ones that are written as a Cypher map."""
_NOT_EXAMPLES: Final = re.compile(
    r"deprecations|styleguide|tutorials/|user-defined|genai-integrations"
)
"""Pages about removed syntax, formatting, external data sets, Java plugins and cloud services."""
_BLOCK: Final = re.compile(
    r"^\[(?P<attributes>(?!\d)[^\]\n]*)\][ \t]*\n(?:\..*\n)?(?P<fence>-{4,}|\|={3,})[ \t]*\n"
    r"(?P<body>(?s:.*?))^(?P=fence)[ \t]*$",
    re.MULTILINE,
)
_PARAMETER_IN_PROSE: Final = re.compile(r"parameter `(\w+)` \(here set to `([^`]+)`")
_CELL: Final = re.compile(r"(?:(?<=\s)(\d+\+[a-z<>^]*|[adm]))?(?<!\\)\|")
"""A cell separator. One with a column span begins the table's footer."""
_DRAWN_CELL: Final = re.compile(r'\|((?:"[^"]*"|[^|])+)')
"""A cell of a drawn table. A quoted string may contain the separator."""
_FOOTER: Final = re.compile(r"\s*(Rows: \d|\d+ rows?\b)")
_CALLOUT: Final = re.compile(r"//\s*<\d+>\s*$", re.MULTILINE)


@dataclass
class Example:
    line: int
    text: str
    roles: set[str]
    """The manual's own test annotations, such as ``test-fail``."""
    parameters: dict[str, Any]
    files: dict[str, str]
    """The CSV files that the page has shown so far, by name."""
    columns: list[str] | None = None
    rows: list[list[str]] = field(default_factory=list)


def pages_in(manual: Path) -> dict[str, Path]:
    folder = manual / "modules" / "ROOT" / "pages"
    pages = {str(it.relative_to(folder).with_suffix("")): it for it in folder.rglob("*.adoc")}
    return {name: pages[name] for name in sorted(pages) if not _NOT_EXAMPLES.search(name)}


def examples_in(text: str) -> list[Example]:
    examples: list[Example] = []
    parameters = {name: json.loads(value) for name, value in _PARAMETER_IN_PROSE.findall(text)}
    files: dict[str, str] = {}
    for block in _BLOCK.finditer(text):
        attributes, body = re.sub(r'[ "]', "", block["attributes"]), block["body"]
        if attributes.startswith("source,cypher"):
            roles = set(re.findall(r"test-[a-z-]+", attributes))
            line = text.count("\n", 0, block.start()) + 1
            examples.append(Example(line, _CALLOUT.sub("", body), roles, parameters, files))
        elif attributes.startswith(("source,parameters", "source,json")):
            try:
                parameters = parameters | json.loads(body)
            except json.JSONDecodeError:
                parameters = parameters | {CYPHER_MAP: body}
        elif name := re.search(r"filename=([^,]+)", attributes):
            files = files | {name[1]: body}
        elif "queryresult" in attributes and examples and examples[-1].columns is None:
            is_drawn = block["fence"].startswith("-")
            if table := list(_drawn_table(body) if is_drawn else _table(body, attributes)):
                examples[-1].columns, *examples[-1].rows = table
    return examples


def _table(body: str, attributes: str) -> Iterator[list[str]]:
    """Yield the header and the rows of an AsciiDoc table, whose cells may span lines."""
    lines = body.strip().splitlines() or [""]
    width = len(_CELL.findall(" " + lines[0]))
    if width == 1 and (declared := re.search(r"cols=(\d+)\*", attributes)):
        width = int(declared[1])  # one cell a line
    elif width == 1 and (listed := re.search(r"cols=(\d*m(?:,\d*m)+)", attributes)):
        width = listed[1].count(",") + 1
    parts, cells = _CELL.split(" " + body), []
    for marker, cell in zip(parts[1::2], parts[2::2], strict=True):
        if (marker and marker not in "am") or _FOOTER.match(cell):
            break
        cells.append(re.sub(r"^(\+{1,3})(.*)\1$", r"\2", cell.strip(), flags=re.DOTALL))
    if width and cells != ["(empty result)"]:
        yield from (cells[begin : begin + width] for begin in range(0, len(cells), width))


def _drawn_table(body: str) -> Iterator[list[str]]:
    """Yield the rows of a table that is drawn in ASCII, as the Cypher shell prints it."""
    for line in body.splitlines():
        if line.startswith("|") and "No data returned" not in line:
            yield [cell.strip() for cell in _DRAWN_CELL.findall(line.strip())]
