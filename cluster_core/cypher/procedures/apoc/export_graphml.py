"""The GraphML of ``apoc.export.graphml``, in APOC's dialect or those for Gephi and TinkerPop."""

import re
from collections.abc import Iterable
from itertools import groupby, product
from operator import itemgetter
from typing import Final
from xml.sax.saxutils import escape

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.signatures import FunctionContext
from cluster_core.cypher.procedures.apoc.export_formats import Format
from cluster_core.cypher.procedures.arguments import flag_option, option, strings
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.values import Datum, Element, Kind, Node, Relationship, kind_of

__all__ = ["GraphMlFormat"]

_HEAD: Final = (
    '<?xml version="1.0" encoding="UTF-8"?>\n'
    '<graphml xmlns="http://graphml.graphdrawing.org/xmlns" '
    'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" '
    'xsi:schemaLocation="http://graphml.graphdrawing.org/xmlns '
    'http://graphml.graphdrawing.org/xmlns/1.0/graphml.xsd">\n'
)
_TYPES: Final = {bool: "boolean", int: "long", float: "double"}
_NOT_XML: Final = re.compile("[\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\ufffe\\uffff]")
_IN_TEXT: Final = {"\r": "&#13;"}
_IN_ATTRIBUTE: Final = {**_IN_TEXT, '"': "&quot;", "\n": "&#10;", "\t": "&#9;"}
_CAPTIONS: Final = ["name", "title", "label", "id"]


def _escaped(text: str, entities: dict[str, str] = _IN_ATTRIBUTE) -> str:
    """As in APOC, the characters that XML cannot hold are dropped."""
    return escape(_NOT_XML.sub("", text), entities)


def _type_of(value: Datum) -> str:
    if type(value) is not list:
        return _TYPES.get(type(value), "string")
    types = {_TYPES.get(kind, "string") for kind in set(map(type, value))}
    return f"{_common(types)}[]" if types else "[]"


def _common(types: set[str]) -> str:
    """Return the type that holds all of these. An empty list fits any type of list."""
    if len(types) == 2 and "[]" in types and all(it.endswith("[]") for it in types):
        types = types - {"[]"}
    return "double" if types == {"long", "double"} else min(types) if len(types) == 1 else "string"


class GraphMlFormat(Format):
    name = "graphml"

    def __init__(self, functions: FunctionContext, config: Datum) -> None:
        super().__init__(functions)
        self._dialect = option(config, "format", Kind.STRING, "").lower()
        self._has_types = flag_option(config, "useTypes", False)
        self._captions = strings(option(config, "caption", Kind.LIST, _CAPTIONS), "caption")
        for name in ("source", "target"):
            if option(config, name, Kind.MAP, {}).get("id"):
                raise argument_error(f"the option `{name}` is not supported")

    def keys_of(self, element: Element) -> Iterable[tuple[str, str]]:
        return ((name, _type_of(value)) for name, value in self._data(element).items())

    def begin_graph(self, node_keys: list[Datum], relationship_keys: list[Datum]) -> str:
        lines = [_HEAD]
        for tag, keys in (("node", node_keys), ("edge", relationship_keys)):
            for name, typed in groupby(keys, itemgetter(0)):
                kind, is_list, _ = _common({it for _, it in typed}).partition("[]")
                declared = f'string" attr.list="{kind or "string"}' if is_list else kind
                types, key = f' attr.type="{declared}"' * self._has_types, _escaped(name)
                lines.append(f'<key id="{key}" for="{tag}" attr.name="{key}"{types}/>\n')
        return "".join(lines) + '<graph id="G" edgedefault="directed">\n'

    def element(self, element: Datum) -> str:
        self._count(element)
        self.counts["properties"] += len(element.current_properties())
        if type(element) is Node:
            tag, name, label = "node", "labels", ":".join(("", *element.current_labels()))
            attributes = f'id="n{self._id(element)}"'
        else:
            tag, name, label = "edge", "label", element.type
            ends = f'source="n{self._id(element.source)}" target="n{self._id(element.target)}"'
            attributes = f'id="e{self._id(element)}" {ends}'
        if label and self._dialect != "tinkerpop":
            attributes += f' {name}="{_escaped(label)}"'
        data = (
            f'<data key="{_escaped(key)}">{_escaped(self._text(value), _IN_TEXT)}</data>'
            for key, value in self._data(element).items()
        )
        return f"<{tag} {attributes}>{''.join(data)}</{tag}>\n"

    def end(self) -> str:
        return "</graph>\n</graphml>"

    def _text(self, value: Datum) -> str:
        if kind_of(value) & (Kind.LIST | Kind.POINT | Kind.VECTOR | Kind.BYTES):
            return self._json(value)
        return str(value) if kind_of(value) & Kind.TEMPORAL else text_of(value)

    def _data(self, element: Datum) -> dict[str, Datum]:
        """Return the properties after the labels, which a property of the same key replaces."""
        is_edge, properties = type(element) is Relationship, element.current_properties()
        if not (label := element.type if is_edge else ":".join(("", *element.current_labels()))):
            own = {}
        elif self._dialect == "tinkerpop":
            own = {"labelE": label} if is_edge else {"labelV": label[1:]}
        elif self._dialect == "gephi":
            own = {"TYPE": label, "label": label if is_edge else self._caption(element)}
        else:
            own = {"label" if is_edge else "labels": label}
        return {**own, **properties}

    def _caption(self, node: Node) -> str:
        properties = node.current_properties()
        exact = (name for name in self._captions if name in properties)
        alike = (key for name, key in product(self._captions, properties) if name in key.lower())
        key = next(exact, None) or next(alike, None) or next(iter(properties), None)
        return str(self._id(node)) if key is None else self._text(properties[key])
