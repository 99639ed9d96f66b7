"""Property values as the importer reads them: their types in headers, and their text."""

import re
from collections.abc import Set
from typing import Any, Final

import orjson

from cluster_core.common.spreadsheets import is_formula
from kotoba_server.importer.model.columns import PANDAS_INDEX, Column, parse_column, vector_type

__all__ = [
    "JSON",
    "common_kind",
    "delimited_cell",
    "delimited_kind",
    "is_fragile",
    "is_own_header",
    "is_plain_item",
    "is_plain_name",
    "is_property",
    "is_vector",
    "json_header",
    "json_text",
    "kind_of",
    "plain_text",
]

JSON: Final = "json"
"""The type that holds every value."""

_SCALARS: Final[dict[type, str]] = {str: "string", int: "int", float: "float", bool: "bool"}
_NAN: Final = {"/": {"float": "NaN"}}
"""In a column of floats, the importer would take it for a missing value."""
_LIST_DELIMITER: Final = ";"
_PLAIN_NAME: Final = re.compile(r"\w[^:|\x00-\x1f]*(?<!\s)")
_NULL_LIKE: Final = re.compile(r"(?i)\s*(n/?a|#n/a|null|none|nan|\\n)\s*")
"""Text that readers take for a missing value."""


def kind_of(value: Any) -> str:
    """Return the type of a value in the API's JSON form, such as ``date`` or ``int[]``."""
    if type(value) is list:
        kinds = set(map(kind_of, value))
        return f"{kinds.pop()}[]" if len(kinds) == 1 and JSON not in kinds else JSON
    if type(value) is dict:
        if value == _NAN:
            return JSON
        if is_vector(value):
            vector = value["/"]["vector"]
            return vector_type(vector["type"], len(vector["values"]))
        return "link" if type(value["/"]) is str else str(next(iter(value["/"])))
    return _SCALARS.get(type(value), JSON)


def is_vector(value: Any) -> bool:
    return type(value) is dict and type(tagged := value.get("/")) is dict and "vector" in tagged


def is_property(value: Any) -> bool:
    """Test whether a property can hold the value: it is no element, path, map or nested list."""
    if type(value) is list:
        return not any(
            type(item) is list or is_vector(item) or not is_property(item) for item in value
        )
    if type(value) is dict:
        return value.keys() == {"/"} and kind_of(value) not in ("node", "edge", "path", "map")
    return True


def plain_text(value: Any) -> str:
    """Format a value that is not a list."""
    if type(value) is str:
        return value
    if type(value) is not dict:
        return json_text(value)
    match value["/"]:
        case {"point": fields}:
            return f"{{{', '.join(f'{name}: {number}' for name, number in fields.items())}}}"
        case {"vector": vector}:  # In brackets, since a spreadsheet takes -1;2 for a formula.
            return json_text(vector["values"])
        case {"bytes": text}:
            return str(text + "=" * (-len(text) % 4))
        case dict(tagged):
            return str(next(iter(tagged.values())))
    return str(value["/"])


def json_text(value: Any) -> str:
    return orjson.dumps(value).decode()


def json_header(name: str) -> str:
    """Return the header of a JSON column, which can hold any name."""
    return f"{name if name.isidentifier() else json_text(name)}:{JSON}"


def is_own_header(name: str) -> bool:
    """Test whether an import takes the name of a column for a property of just that name."""
    if ":" in name or not name.strip() or PANDAS_INDEX.fullmatch(name):
        return False
    return parse_column(name) == Column("property", name)


def is_plain_name(name: str) -> bool:
    """Test whether a header can have the name as it is."""
    return _PLAIN_NAME.fullmatch(name) is not None


def common_kind(name: str, kinds: Set[str]) -> str:
    """Return the type of a column, given those of its values."""
    if kinds == {"string", "escaped"}:
        kinds = {"escaped"}
    return next(iter(kinds)) if len(kinds) == 1 and is_plain_name(name) else JSON


# CSV and TSV


def delimited_kind(value: Any) -> str:
    """Return the type of a column that keeps the value, and protects it in a spreadsheet."""
    kind = kind_of(value)
    if kind == "string":
        return JSON if "\0" in value else "escaped" if _needs_escape(value) else kind
    if kind == JSON or type(value) in (int, float, bool):
        return kind
    texts = list(map(plain_text, value if type(value) is list else [value]))
    return kind if all(map(is_plain_item, texts)) and not is_formula(texts[0]) else JSON


def delimited_cell(value: Any, kind: str) -> str | None:
    """Format a value for a column of this type."""
    if value is None:
        return None
    if kind == JSON:
        return json_text(value)
    if kind == "escaped" and (value.startswith("'") or _needs_escape(value)):
        return f"'{value}"
    if type(value) is list:
        return _LIST_DELIMITER.join(map(plain_text, value))
    return plain_text(value)


def is_fragile(text: str) -> bool:
    """Test whether an import may drop or trim the text, or a spreadsheet run it."""
    return not text or text[0].isspace() or is_formula(text)


def _needs_escape(text: str) -> bool:
    return is_fragile(text) or bool(_NULL_LIKE.fullmatch(text))


def is_plain_item(text: str) -> bool:
    """Test whether a list in one field can have the text as it is."""
    return text == text.strip() != "" and _LIST_DELIMITER not in text and "\0" not in text
