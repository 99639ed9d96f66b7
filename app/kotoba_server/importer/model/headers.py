"""Header resolution: turns a file's header and the mappings into checked columns."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from kotoba_server.importer.model.columns import BadColumn, Column, Role, name_in, parse_column
from kotoba_server.importer.model.content import Table
from kotoba_server.importer.model.notations import Notation
from kotoba_server.importer.model.sources import BadSource, Kind, ReadOptions, Source

__all__ = ["HEADER_OF", "column_of", "columns_of", "declared_ids", "is_typed", "position_key"]

_UNNAMED: Final = re.compile(r"|Unnamed: \d+(\.\d+)?")
"""pandas gives such a name to a column that had none."""


def position_key(place: int) -> str:
    """Return the name of the column at index ``place`` in ``--map``."""
    return f"#{place + 1}"


def columns_of(source: Source, table: Table) -> list[Column]:
    columns = [
        column_of(source, text, position_key(place)) for place, text in enumerate(table.header)
    ]
    if table.is_text:
        columns = [
            replace(one, kind="string") if one.name is not None and one.kind is None else one
            for one in columns
        ]
    _check_columns(source, table.header, columns)
    return columns


def column_of(source: Source, text: str, key: str | None = None) -> Column:
    """Return the planned column, or else parse its ``--map`` entry or its field of the header.

    ``key`` is its position in a table.
    """
    key = key or text
    column = source.inferred.get(key) or source.implied.get(key) or _declared(source, text, key)
    if column.role == "id" and source.kind == "edges":  # nothing refers to an edge
        return replace(column, role="property" if column.name else "ignore", space="")
    return column


def is_typed(header: Iterable[str]) -> bool:
    """Test whether a header declares a role or a type. ``:escaped`` only protects its own text."""
    for text in header:
        with suppress(BadColumn):
            column = parse_column(text)
            if column.role != "property" or column.kind not in (None, "escaped"):
                return True
    return False


def declared_ids(columns: Mapping[str, str]) -> dict[str, bool]:
    """Return True for the columns that ``--map`` makes the ID, and False for ``--map id=id``."""
    is_id = {name: parse_column(spec).role == "id" for name, spec in columns.items()}
    return {name: is_id[name] for name, spec in columns.items() if is_id[name] or spec == name}


def _declared(source: Source, text: str, key: str) -> Column:
    names = (key, text.strip(), name_in(text) or key)
    mapped = next((source.columns[name] for name in names if name in source.columns), None)
    if mapped is None and key != text and _UNNAMED.fullmatch(text.strip()):
        return Column("blank")
    try:
        column = parse_column(text if mapped is None else mapped)
    except BadColumn as error:
        advice = f"to rename the column, add --map '{source.path.name}:{key}=NAME'"
        raise BadSource(f"{source.path}: {error}; {advice}") from None
    if mapped is None and text.strip() == "~label" and source.kind == "edges":
        return Column("type")
    if column.role == "id" and column.kind is None:
        column = replace(column, kind=source.options.id_type)
    if mapped is not None and column.name and column.kind is None and _is_escaped(text):
        column = replace(column, kind="escaped")
    return replace(column, notation=_notation(source.options))


def _is_escaped(text: str) -> bool:
    """Test whether a field of a header declares protected text. A mapped field may be invalid."""
    try:
        column = parse_column(text)
    except BadColumn:
        return False
    return column.kind == "escaped" and not column.is_list


def _notation(options: ReadOptions) -> Notation:
    pattern, order = options.date_format, None
    if pattern is not None and "%d" in pattern and "%m" in pattern:
        order = "dmy" if pattern.index("%d") < pattern.index("%m") else "mdy"
    return Notation(options.decimal, order, pattern, frozenset(options.nulls))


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
_NAMES_SHOWN: Final = 12


def _how_to_map(header: Sequence[str]) -> str:
    names = ", ".join(text.strip()[:40] for text in header[:_NAMES_SHOWN])
    return (
        f"; its columns are {names}{', …' * (len(header) > _NAMES_SHOWN)}. Say which are the ends, "
        "with --map COLUMN=:START_ID --map COLUMN=:END_ID. If they are two kinds of node whose ids "
        "overlap, add their labels, as in --map 'COLUMN=:START_ID(User)'. If the first line is "
        "data, name the columns, as in --edge-header source,type,target"
    )


def _check_columns(source: Source, header: Sequence[str], columns: Sequence[Column]) -> None:
    roles = [column.role for column in columns]
    for role, name in HEADER_OF.items():
        if role in roles and role not in _BELONGS[source.kind]:
            raise BadSource(f"{source.path}: {name} does not belong in a file of {source.kind}")
        if roles.count(role) > 1 and role == "type":
            raise BadSource(f"{source.path}: {name} occurs more than once in the header")
        if len({column.space for column in columns if column.role == role}) > 1:
            raise BadSource(f"{source.path}: the {name} columns have different ID spaces")
    if source.kind == "edges":
        missing = [HEADER_OF[role] for role in ("start", "end") if role not in roles]
        advice = _how_to_map(header) if missing else ""
        if "type" not in roles and not source.labels:
            missing.append(":TYPE (or --edges LABEL=FILE)")
        if missing:
            raise BadSource(f"{source.path}: the header has no {', no '.join(missing)}{advice}")
    names: set[str] = set()
    for place, column in enumerate(columns):
        if column.name is None or column.role == "ignore":
            continue
        if column.name in names:
            raise BadSource(
                f"{source.path}: two columns are the property {column.name!r}; to rename one, add "
                f"--map '{source.path.name}:{position_key(place)}=NAME'"
            )
        names.add(column.name)
