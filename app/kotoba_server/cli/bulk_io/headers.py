"""Header resolution: turns a file's header and the mappings into checked columns."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from kotoba_server.cli.bulk_io.columns import BadColumn, Column, Role, name_in, parse_column
from kotoba_server.cli.bulk_io.formats.content import BadSource, Table

if TYPE_CHECKING:
    from kotoba_server.cli.bulk_io.sources import Kind, Source

__all__ = ["HEADER_OF", "column_of", "columns_of"]


def columns_of(source: Source, table: Table) -> list[Column]:
    columns = [column_of(source, text) for text in table.header]
    if table.is_text:
        columns = [
            replace(one, kind="string") if one.name is not None and one.kind is None else one
            for one in columns
        ]
    _check_columns(source, columns)
    return columns


def column_of(source: Source, text: str) -> Column:
    """Parse a column from its ``--map`` entry, or else from the header."""
    mapped = source.columns.get(text.strip())
    if mapped is None:
        name = name_in(text)
        mapped = source.columns.get(name) if name else None
    try:
        return parse_column(text if mapped is None else mapped)
    except BadColumn as error:
        raise BadSource(f"{source.path}: {error}") from None


_BELONGS: Final[dict[Kind, frozenset[Role]]] = {
    "nodes": frozenset({"property", "id", "label", "ignore"}),
    "edges": frozenset({"property", "start", "end", "type", "ignore"}),
}
HEADER_OF: Final[dict[Role, str]] = {
    "id": ":ID",
    "label": ":LABEL",
    "start": ":START_ID",
    "end": ":END_ID",
    "type": ":TYPE",
}
_HOW_TO_MAP: Final = (
    "; say which columns are the ends, and which one of the nodes they name, for example "
    "--map from=:START_ID --map to=:END_ID --map name=name:ID"
)


def _check_columns(source: Source, columns: Sequence[Column]) -> None:
    roles = [column.role for column in columns]
    for role, name in HEADER_OF.items():
        if role in roles and role not in _BELONGS[source.kind]:
            raise BadSource(f"{source.path}: {name} does not belong in a file of {source.kind}")
        if roles.count(role) > 1 and role != "label":
            raise BadSource(f"{source.path}: {name} occurs more than once in the header")
    if source.kind == "edges":
        missing = [HEADER_OF[role] for role in ("start", "end") if role not in roles]
        advice = _HOW_TO_MAP if missing else ""
        if "type" not in roles and not source.labels:
            missing.append(":TYPE (or --edges LABEL=FILE)")
        if missing:
            raise BadSource(f"{source.path}: the header has no {', no '.join(missing)}{advice}")
    names = [column.name for column in columns if column.name is not None]
    for name in names:
        if names.count(name) > 1:
            raise BadSource(f"{source.path}: two columns are the property {name!r}")
