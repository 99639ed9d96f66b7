"""The two forms of a batch of rows: one Cypher statement, or an operation for each row.

A statement gets the columns as parameters and costs half as much, but fails as a whole. Operations
fail one by one. Both store the same.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kotoba_client.operations import CreateEdge, CreateNode, MergeEdge, MergeNode, Operation
from kotoba_client.row_batches import Batch
from kotoba_client.values import spell_non_finite

__all__ = ["EdgeRows", "NodeRows", "quoted_name"]


class NodeRows(NamedTuple):
    """Creates a node for each row or, as an upsert, merges it by its first label and its key."""

    labels: Sequence[str]
    is_upsert: bool

    def statement(self, batch: Batch) -> dict[str, Any]:
        """Return the body of the request. Raises ValueError for a name that has no quoted form."""
        columns, labels = _Columns(batch), [f":{quoted_name(label)}" for label in self.labels]
        if not self.is_upsert:
            return columns.body(f"CREATE ({''.join(labels)} {columns.map(batch.properties)})")
        others = [f"n{label}" for label in labels[1:]]
        merge = f"MERGE (n{labels[0]} {columns.map(batch.key)})"
        return columns.body(f"{merge} {columns.set('n', batch, *others)}")

    def operation(self, batch: Batch, index: int) -> Operation:
        row = _named(batch, index)
        if not self.is_upsert:
            return CreateNode(self.labels, _present(row))
        return MergeNode(self.labels[0], _row(batch.key, index), row, self.labels[1:])


class EdgeRows(NamedTuple):
    """Creates an edge for each row or, as an upsert, merges it by its ends and its key."""

    label: str
    is_upsert: bool

    def statement(self, batch: Batch) -> dict[str, Any]:
        columns, label = _Columns(batch), quoted_name(self.label)
        source, target = map(columns.value, batch.ends)
        ends = f"MATCH (a) WHERE elementId(a) = {source} MATCH (b) WHERE elementId(b) = {target}"
        if not self.is_upsert:
            return columns.body(
                f"{ends} CREATE (a)-[:{label} {columns.map(batch.properties)}]->(b)"
            )
        merge = f"MERGE (a)-[r:{label} {columns.map(batch.key)}]->(b)"
        clauses = f"{ends} {merge} {columns.set('r', batch)}"
        # A row with two edges must not make up for a row without its ends.
        return columns.body(clauses, "count(*) = $count AND count(DISTINCT i) = $count")

    def operation(self, batch: Batch, index: int) -> Operation:
        source, target = (cids[index] for cids in batch.ends)
        row = _named(batch, index)
        if not self.is_upsert:
            return CreateEdge(self.label, source, target, _present(row))
        return MergeEdge(self.label, source, target, row, _row(batch.key, index) or None)


class _Columns:
    """The parameters of a statement, and the expressions that read them for the row ``i``."""

    def __init__(self, batch: Batch) -> None:
        self._parameters: dict[str, Any] = {"count": len(batch.positions)}

    def value(self, values: list[Any]) -> str:
        self._parameters[name := f"column{len(self._parameters)}"] = values
        return f"${name}[i]"

    def map(self, columns: Mapping[str, list[Any]]) -> str:
        return "{" + ", ".join(self._pairs(columns, "{}: {}")) + "}"

    def set(self, variable: str, batch: Batch, *more: str) -> str:
        """The properties that only some rows name are sent as a map for each row."""
        full = {name: v for name, v in batch.properties.items() if name not in batch.absent}
        items = [*more, *self._pairs(full, variable + ".{} = {}")]
        if len(full) < len(batch.properties):
            items.append(f"{variable} += {self.value(_maps(batch))}")
        return f"SET {', '.join(items)}" if items else ""

    def _pairs(self, columns: Mapping[str, list[Any]], form: str) -> Iterator[str]:
        return (
            form.format(quoted_name(name), self.value(values)) for name, values in columns.items()
        )

    def body(self, clauses: str, check: str = "count(*) = $count") -> dict[str, Any]:
        """The division fails unless each row has written exactly one node or edge."""
        guard = f"WITH {check} AS is_whole RETURN 1 / toInteger(is_whole)"
        statement = f"UNWIND range(0, $count - 1) AS i {clauses} {guard}"
        return {"statement": statement, "parameters": self._parameters}


def quoted_name(name: str) -> str:
    """A backslash could begin an escape, even between backticks."""
    if not (isinstance(name, str) and name and name.isprintable()) or "\\" in name:
        raise ValueError(f"{name!r} cannot be part of a statement")
    return f"`{name.replace('`', '``')}`"


def _row(columns: Mapping[str, list[Any]], index: int) -> dict[str, Any]:
    """NaN is spelled out, since an operation would take it for a gap."""
    row = {name: values[index] for name, values in columns.items()}
    return row | {name: spell_non_finite(v) for name, v in row.items() if type(v) is float}


def _named(batch: Batch, index: int) -> dict[str, Any]:
    absent = {name for name, flags in batch.absent.items() if flags[index]}
    return {name: v for name, v in _row(batch.properties, index).items() if name not in absent}


def _maps(batch: Batch) -> list[dict[str, Any]]:
    maps: list[dict[str, Any]] = [{} for _ in batch.positions]
    for name in (name for name in batch.properties if name in batch.absent):
        if quoted_name(name) == "`/`":
            raise ValueError("a map with the key '/' would be read as a typed value")
        cells = zip(maps, batch.properties[name], batch.absent[name], strict=True)
        for row, value, is_absent in cells:
            if not is_absent:
                row[name] = value
    return maps


def _present(row: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in row.items() if value is not None}
