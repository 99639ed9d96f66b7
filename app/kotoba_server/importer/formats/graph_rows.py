"""Row builder for the formats that describe a graph, where ``--map`` applies to properties."""

from collections.abc import Sequence
from typing import Any

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.typed_cells import for_column
from kotoba_server.importer.model.columns import BadValue, Role, value_of
from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.nested_values import json_text
from kotoba_server.importer.model.role_names import RECORD_KINDS, RESERVED_TYPES, type_word, word_of
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow, Row
from kotoba_server.importer.model.sources import Source

__all__ = ["GraphRows"]


class GraphRows:
    """Builds the rows of one pass over a file. ``format`` is its name in messages."""

    def __init__(self, source: Source, format: str) -> None:
        self._source = source
        self._format = format
        self._mapped = {name: column_of(source, name) for name in source.columns}
        self._has_edges = False

    def node(
        self,
        line: int,
        name: str,
        labels: Sequence[str],
        properties: dict[str, Any],
        *,
        stores_name: bool = False,
    ) -> Row:
        """Build a node. Its name becomes the property ``id`` if stored or mapped."""
        if stores_name or "id" in self._mapped:
            properties = {"id": name} | properties
        try:
            properties, more = self._apply_mappings(properties, "label")
        except BadValue as error:
            return BadRow(line, str(error), ("", name))
        labels = list(dict.fromkeys([*self._source.labels, *labels, *more]))
        return NodeRow(line, ("", name), labels, properties)

    def edge(self, line: int, start: str, end: str, label: str, properties: dict[str, Any]) -> Row:
        """Build an edge. Raises Unreadable if already the first has no type."""
        try:
            properties, more = self._apply_mappings(properties, "type")
        except BadValue as error:
            return BadRow(line, str(error))
        label = next(filter(None, (*more, label, *self._source.labels)), "")
        label = label or self._pop_type(properties)
        if not label:
            why = f"the {self._format} edge has no type; add --edges TYPE={self._source.path}"
            if not self._has_edges:
                raise Unreadable(f"line {line}: {why}")
            return BadRow(line, why)
        self._has_edges = True
        return EdgeRow(line, ("", start), ("", end), label, properties)

    def _pop_type(self, properties: dict[str, Any]) -> str:
        """Remove and return the property that is named like a type, if there is one."""
        is_kind = str(properties.get("type")).casefold() in RECORD_KINDS
        name = self._type_name(properties) if is_kind else None
        if name and (self._source.mixed is not None or word_of(name) == "relationtype"):
            return str(properties.pop(name))
        for name in RESERVED_TYPES:
            if isinstance(properties.get(name), str) and (label := properties.pop(name)):
                return str(label)
        return str(properties.pop(name)) if (name := self._type_name(properties)) else ""

    def _type_name(self, properties: dict[str, Any]) -> str | None:
        texts = (name for name in reversed(properties) if isinstance(properties[name], str))
        names = {word_of(name): name for name in texts if properties[name]}
        values = {word: [properties[name]] for word, name in names.items()}
        return names.get(type_word(values, is_mixed=self._source.mixed is not None) or "")

    def _apply_mappings(
        self, given: dict[str, Any], role: Role
    ) -> tuple[dict[str, Any], list[str]]:
        """Return the properties, and the values of those that are mapped to ``role``."""
        properties: dict[str, Any] = {}
        labels: list[str] = []
        delimiter = self._source.list_delimiter
        for name, value in given.items():
            column = self._mapped.get(name)
            target, converted = name, value
            try:
                if column is not None:
                    if column.role == role:
                        labels += _labels(value, delimiter if role == "label" else None)
                    if column.name is None or column.role == "ignore":
                        continue
                    target = column.name
                    if isinstance(value, list) and column.kind == "string" and not column.is_list:
                        converted = json_text(value)
                    converted = value_of(column, for_column(column, converted), delimiter)
                if target in properties:
                    raise BadValue(f"two values are the property {target!r}")
            except BadValue as error:
                raise BadValue(f"{name}: {error}") from None
            if converted is not None or self._source.empty_is_null:
                properties[target] = converted
        return properties, labels


def _labels(value: Any, delimiter: str | None) -> list[str]:
    if isinstance(value, str):
        value = [value] if delimiter is None else value.split(delimiter)
    if value is None:
        return []
    if not isinstance(value, list) or not all(isinstance(label, str) for label in value):
        raise BadValue("neither a string nor a list of strings")
    return [label for label in value if label]
