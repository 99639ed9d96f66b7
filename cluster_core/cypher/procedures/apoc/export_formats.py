"""The CSV and JSON of ``apoc.export``. A format turns rows and elements into text."""

import re
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final

from cluster_core.common.spreadsheets import escaped, is_formula
from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.conversions import JsonWriter
from cluster_core.cypher.functions.elements import id_of
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.procedures.arguments import flag_option, option
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.values import NESTED, Datum, Element, Kind, Node, Path, Relationship
from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.vectors import VectorValue

__all__ = ["CsvFormat", "Format", "JsonFormat", "TableFormat"]

_NEEDS_QUOTES: Final = re.compile(r'[",;\t\r\n]')
"""A spreadsheet may split at any of the usual delimiters, and then find a formula."""
_LAYOUTS: Final = {
    "JSON_LINES": ("", "", ""),
    "ARRAY_JSON": ("[", "", "]"),
    "JSON": ('{"nodes":[', '],"rels":[', "]}"),
    "JSON_ID_AS_KEYS": ('{"nodes":{', '},"rels":{', "}}"),
}
"""The text before the nodes, between them and the relationships, and after these."""
_CSV_TYPES: Final[dict[type, str]] = {int: ":int", float: ":float"}
"""APOC declares only numbers. It calls floats ``int`` too, which no importer could read."""
_AS_JSON: Final = NESTED | {Point, VectorValue, bytes}


class Format(ABC):
    """The state of one export. A graph is its nodes, :meth:`middle`, and its relationships."""

    name: str

    def __init__(self, functions: FunctionContext) -> None:
        self._functions = functions
        self.counts: Counter[str] = Counter()
        """The ``nodes``, ``relationships`` and ``properties`` written."""

    def keys_of(self, element: Element) -> Iterable[Datum]:
        """Return what :meth:`begin_graph` must know of an element. It gets them all, sorted."""
        return element.current_properties()

    @abstractmethod
    def begin_graph(self, node_keys: list[str], relationship_keys: list[str]) -> str: ...

    @abstractmethod
    def element(self, element: Element) -> str:
        """The ends of a relationship must be loaded."""

    def middle(self) -> str:
        return ""

    def end(self) -> str:
        return ""

    def _id(self, element: Element) -> Datum:
        return id_of(self._functions, element)

    def _json(self, value: Datum) -> str:
        return JsonWriter(self._functions).text(value)

    def _count(self, element: Element) -> None:
        self.counts["nodes" if type(element) is Node else "relationships"] += 1


class TableFormat(Format):
    """A format that can write a result's rows. Others write its nodes and relationships."""

    @abstractmethod
    def begin_rows(self, columns: Sequence[str]) -> str: ...

    @abstractmethod
    def row(self, values: Sequence[Datum]) -> str: ...


class CsvFormat(TableFormat):
    name = "csv"

    def __init__(self, functions: FunctionContext, config: Datum) -> None:
        super().__init__(functions)
        self._delimiter: str = option(config, "delim", Kind.STRING, ",")
        if len(self._delimiter) != 1 or self._delimiter in '"\r\n':
            raise argument_error("`delim` must be one character, and no quote or line break")
        quotes = option(config, "quotes", Kind.STRING | Kind.BOOLEAN, True)
        if quotes not in ("always", "ifNeeded", "none", True, False):
            raise argument_error("`quotes` takes 'always', 'ifNeeded' or 'none'")
        self._quotes_all = quotes in ("always", True)
        self._keeps_nulls = flag_option(config, "differentiateNulls", False)
        self._escapes = flag_option(config, "escapeFormulas", False)
        self._has_types = flag_option(config, "useTypes", False)
        self._is_graph = False
        """``kotoba import`` reads a graph back, so its escapes must be reversible."""
        self._keys: tuple[list[str], list[str]] = [], []

    def begin_rows(self, columns: Sequence[str]) -> str:
        return self._line(columns)

    def row(self, values: Sequence[Datum]) -> str:
        for value in values:
            if isinstance(value, Element):
                self._count(value)
            else:
                self.counts["properties"] += 1
        return self._line(values)

    def keys_of(self, element: Element) -> Iterable[tuple[str, str]]:
        types = _CSV_TYPES if self._has_types else {}
        properties = element.current_properties()
        return ((key, types.get(type(value), "")) for key, value in properties.items())

    def begin_graph(self, node_keys: list[Datum], relationship_keys: list[Datum]) -> str:
        of_nodes, of_edges = _headings(node_keys), _headings(relationship_keys)
        self._keys = [*of_nodes], [*of_edges]
        self._is_graph = True
        id_type, label_type = (":id", ":label") if self._has_types else ("", "")
        node = f"_id{id_type}", f"_labels{label_type}"
        edge = f"_start{id_type}", f"_end{id_type}", f"_type{label_type}"
        return self._line([*node, *of_nodes.values(), *edge, *of_edges.values()])

    def element(self, element: Element) -> str:
        (node_keys, keys), properties = self._keys, element.current_properties()
        self._count(element)
        self.counts["properties"] += len(properties)
        if isinstance(element, Relationship):
            head = [self._id(element.source), self._id(element.target), element.type]
            return self._line([*head, *map(properties.get, keys)], before=2 + len(node_keys))
        assert isinstance(element, Node)
        head = [self._id(element), "".join(f":{label}" for label in element.current_labels())]
        return self._line([*head, *map(properties.get, node_keys)], after=3 + len(keys))

    def _line(self, values: Iterable[Datum], *, before: int = 0, after: int = 0) -> str:
        return (
            self._delimiter.join([""] * before + [*map(self._cell, values)] + [""] * after) + "\n"
        )

    def _cell(self, value: Datum) -> str:
        if value is None:
            return '""' if self._quotes_all and not self._keeps_nulls else ""
        text = self._json(self._plain(value)) if type(value) in _AS_JSON else text_of(value)
        if self._escapes and type(value) not in (int, float):
            text = escaped(text) if self._is_graph or is_formula(text) else text
        is_plain = not (self._quotes_all or self._delimiter in text or _NEEDS_QUOTES.search(text))
        if is_plain and (text or not self._keeps_nulls):
            return text
        return '"' + text.replace('"', '""') + '"'

    def _plain(self, value: Datum) -> Datum:
        if type(value) is Path:
            steps = zip(value.relationships, value.nodes[1:], strict=True)
            return list(map(self._plain, (value.nodes[0], *(it for step in steps for it in step))))
        if isinstance(value, Node):
            shown: dict[str, Datum] = {"labels": list(value.current_labels())}
        elif isinstance(value, Relationship):
            ends = {"start": self._id(value.source), "end": self._id(value.target)}
            shown = {"type": value.type, **ends}
        else:
            return value
        return {"id": self._id(value), **shown, "properties": value.current_properties()}


def _headings(typed_keys: list[tuple[str, str]]) -> dict[str, str]:
    """Return the heading of each key, in the order of the headings. Mixed values have no type."""
    headings: dict[str, str] = {}
    for key, suffix in typed_keys:
        headings[key] = key if key in headings else key + suffix
    return dict(sorted(headings.items(), key=itemgetter(1)))


class JsonFormat(TableFormat):
    name = "json"

    def __init__(self, functions: FunctionContext, config: Datum) -> None:
        super().__init__(functions)
        self._layout = option(config, "jsonFormat", Kind.STRING, "JSON_LINES").upper()
        if self._layout not in _LAYOUTS:
            raise argument_error(f"`jsonFormat` takes {', '.join(_LAYOUTS)}")
        self._has_end_properties = flag_option(config, "writeNodeProperties", True)
        self._columns: Sequence[str] = ()
        self._is_first = True

    def begin_rows(self, columns: Sequence[str]) -> str:
        self._columns = columns
        if self._layout != "ARRAY_JSON":
            self._layout = "JSON_LINES"
        return _LAYOUTS[self._layout][0]

    def row(self, values: Sequence[Datum]) -> str:
        row = self._plain(dict(zip(self._columns, values, strict=True)))
        return self._separator() + self._json(row)

    def begin_graph(self, node_keys: list[str], relationship_keys: list[str]) -> str:
        return _LAYOUTS[self._layout][0]

    def element(self, element: Element) -> str:
        key = f'"{self._id(element)}":' if self._layout == "JSON_ID_AS_KEYS" else ""
        return self._separator() + key + self._json(self._plain(element))

    def middle(self) -> str:
        self._is_first |= bool(text := _LAYOUTS[self._layout][1])
        return text

    def end(self) -> str:
        return _LAYOUTS[self._layout][2]

    def _separator(self) -> str:
        was_first, self._is_first = self._is_first, False
        return "" if was_first else "\n" if self._layout == "JSON_LINES" else ","

    def _plain(self, value: Datum) -> Datum:
        if type(value) is list:
            return list(map(self._plain, value))
        if type(value) is dict:
            return {key: self._plain(item) for key, item in value.items()}
        if type(value) is Path:
            lists = self._plain({"rels": value.relationships, "nodes": value.nodes})
            return {"length": len(value.relationships), **lists}
        if not isinstance(value, Element):
            self.counts["properties"] += 1
            return value
        self._count(value)
        self.counts["properties"] += len(value.current_properties())
        if not isinstance(value, Relationship):
            return {"type": "node", **self._details(value, has_properties=True)}
        ends = {
            side: self._details(node, has_properties=self._has_end_properties)
            for side, node in (("start", value.source), ("end", value.target))
        }
        return {"type": "relationship", **self._details(value, has_properties=True), **ends}

    def _details(self, element: Datum, *, has_properties: bool) -> dict[str, Datum]:
        details = {
            "id": str(self._id(element)),
            "label": type(element) is Relationship and element.type,
            "labels": type(element) is Node and list(element.current_labels()),
            "properties": has_properties and element.current_properties(),
        }
        return {key: value for key, value in details.items() if value}
