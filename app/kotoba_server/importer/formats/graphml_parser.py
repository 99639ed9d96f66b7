"""Streaming parser for GraphML: yields its nodes or edges with their data as text."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from cluster_core.files.errors import Unreadable
from cluster_core.files.lines import ROW_BYTES_MAX
from cluster_core.files.unpacking import Stream
from kotoba_server.importer.formats.xml_stream import local_name, new_parser, parsed_pieces

__all__ = ["KINDS", "Element", "Parser"]

KINDS: Final = {"node": "nodes", "edge": "edges", "hyperedge": "edges"}
_DEPTH_MAX: Final = 1_000
_KEYS_MAX: Final = 100_000
_YED_LABELS: Final = frozenset({"NodeLabel", "EdgeLabel", "Label.Text"})


@dataclass(slots=True)
class Element:
    """An element with its attributes and its text."""

    tag: str
    attributes: dict[str, str]
    line: int
    end: int = 0
    children: list[Element] = field(default_factory=list)
    """The ``data`` of a node or an edge, or the ``default`` of a key."""
    text: str = ""
    is_markup: bool = False
    """True for data that holds elements, like yEd's graphics. Its text is that of their label."""
    size: int = 0


class Parser:
    """Parses the elements of one kind. ``keys`` holds the declarations read so far."""

    def __init__(self, kind: str) -> None:
        self.keys: list[Element] = []
        self._kind = kind
        self._expat = new_parser()
        self._expat.StartElementHandler = self._start
        self._expat.EndElementHandler = self._end
        self._open: list[Element | None] = []
        """The path from the root. None stands for an element that is not collected."""
        self._data: Element | None = None
        self._data_depth = 0
        self._pieces: list[str] = []
        self._done: list[Element] = []
        self._line = 0

    def elements(self, stream: Stream) -> Iterator[Element]:
        """Yield elements as they end. Their lines increase, even if the file has only one."""
        for _ in parsed_pieces(self._expat, stream):
            yield from self._done
            self._done.clear()

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        tag, line = local_name(name), self._expat.CurrentLineNumber
        parent = self._open[-1] if self._open else None
        element = None
        if len(self._open) > _DEPTH_MAX:
            raise Unreadable(f"line {line}: elements are nested too deeply")
        if self._data_depth:
            self._start_markup(tag, attributes)
        elif tag in ("data", "default"):
            self._data_depth = len(self._open) + 1
            if parent is not None:
                self._data = Element(tag, attributes, line)
                parent.children.append(self._data)
                self._count(len(name))
                self._expat.CharacterDataHandler = self._text
        elif tag == "key" or KINDS.get(tag) == self._kind:
            element = Element(tag, attributes, line)
        self._open.append(element)

    def _start_markup(self, tag: str, attributes: dict[str, str]) -> None:
        if self._data is None:
            return
        if not self._data.is_markup:
            self._data.is_markup = True
            self._pieces.clear()
        if not "".join(self._pieces).strip():
            self._pieces = [attributes.get("Text", "")] if tag == "Label" else []
            self._expat.CharacterDataHandler = self._text if tag in _YED_LABELS else None
        else:
            self._expat.CharacterDataHandler = None

    def _text(self, text: str) -> None:
        self._pieces.append(text)
        self._count(len(text))

    def _count(self, size: int) -> None:
        owner = self._open[self._data_depth - 2]
        assert owner is not None
        owner.size += size
        if owner.size > ROW_BYTES_MAX:
            limit = f"{ROW_BYTES_MAX >> 20} MiB"
            raise Unreadable(f"line {owner.line}: the {owner.tag} is longer than {limit}")

    def _end(self, _name: str) -> None:
        if self._data is not None:
            self._expat.CharacterDataHandler = None
        if len(self._open) == self._data_depth:
            if self._data is not None:
                self._data.text = "".join(self._pieces)
            self._data, self._data_depth, self._pieces = None, 0, []
        element = self._open.pop()
        if element is None:
            return
        if element.tag != "key":
            self._line = element.line = max(element.line, self._line + 1)
            element.end = self._expat.CurrentByteIndex
            self._done.append(element)
        elif len(self.keys) < _KEYS_MAX:
            self.keys.append(element)
        else:
            raise Unreadable(f"it declares more than {_KEYS_MAX:,} keys")
