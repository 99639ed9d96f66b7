"""Property values as the importer reads them: their types in headers, and their text."""

from typing import Any, Final

import orjson

__all__ = ["JSON", "json_header", "json_text", "kind_of", "plain_text"]

JSON: Final = "json"
"""The type that holds every value."""

_SCALARS: Final[dict[type, str]] = {str: "string", int: "int", float: "float", bool: "bool"}
_NAN: Final = {"/": {"float": "NaN"}}
"""In a column of floats, the importer would take it for a missing value."""


def kind_of(value: Any) -> str:
    """Return the type of a value in the API's JSON form, such as ``date`` or ``int[]``."""
    if type(value) is list:
        kinds = set(map(kind_of, value))
        return f"{kinds.pop()}[]" if len(kinds) == 1 and JSON not in kinds else JSON
    if type(value) is dict:
        if value == _NAN:
            return JSON
        return "link" if type(value["/"]) is str else str(next(iter(value["/"])))
    return _SCALARS.get(type(value), JSON)


def plain_text(value: Any) -> str:
    """Format a value that is not a list."""
    if type(value) is str:
        return value
    if type(value) is not dict:
        return json_text(value)
    match value["/"]:
        case {"point": fields}:
            return f"{{{', '.join(f'{name}: {number}' for name, number in fields.items())}}}"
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
