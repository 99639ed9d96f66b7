"""Merge keys: the properties by which ``--update`` matches nodes and edges."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.columns import BadColumn, Column, parse_column
from kotoba_server.importer.model.sources import Kind
from kotoba_server.importer.options import ImportOptions

__all__ = ["Keys", "MergeKeys", "merge_keys"]

Keys = Mapping[str, Sequence[Column]]
"""For each label, the properties that identify a node, or an edge among those with equal ends."""


class MergeKeys(NamedTuple):
    nodes: Keys
    edges: Keys

    def of(self, kind: Kind) -> Keys:
        return self.nodes if kind == "nodes" else self.edges

    def names(self, kind: Kind, labels: Iterable[str]) -> set[str]:
        """Return the properties in the key of any of these labels."""
        return {str(column.name) for label in labels for column in self.of(kind).get(label, ())}


def merge_keys(options: ImportOptions) -> MergeKeys:
    """Parse ``--node-key`` and ``--edge-key``."""
    return MergeKeys(
        dict(_key("--node-key", text) for text in options.node_keys),
        dict(_key("--edge-key", text) for text in options.edge_keys),
    )


def _key(option: str, text: str) -> tuple[str, list[Column]]:
    label, _, names = text.partition("=")
    try:
        columns = [parse_column(name) for name in names.split(",") if label and name]
    except BadColumn as error:
        raise CommandFailed(f"{option}: {error}", exit_code=2) from None
    if not columns or any(column.role != "property" for column in columns):
        why = f"{text!r} is not like LABEL=PROPERTY or LABEL=PROPERTY,PROPERTY"
        raise CommandFailed(f"{option}: {why}", exit_code=2)
    return label, columns
