"""Reader of Java's properties format, in which ``neo4j.conf`` is written.

It refuses what Java would silently change: a repeated key, and a backslash before a letter.
"""

import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

__all__ = ["Property", "read_properties"]

_ENTRY: Final = re.compile(r"([^\s=:]+)\s*[=:]\s*(.*)")
_ESCAPE: Final = re.compile(r"\\(u[0-9a-fA-F]{4}|.)")


class Property(NamedTuple):
    line: int
    value: str


def read_properties(path: Path) -> dict[str, Property]:
    """Return the entries of a file by key. Raises ValueError."""
    try:
        data = path.read_bytes()
        is_wide = data.startswith((BOM_UTF16_LE, BOM_UTF16_BE))
        text = data.decode("utf-16" if is_wide else "utf-8-sig")
    except OSError as error:
        raise ValueError(f"cannot read {path}: {str(error.strerror).lower()}") from None
    except UnicodeDecodeError:
        raise ValueError(f"cannot read {path}: save it as UTF-8") from None
    entries: dict[str, Property] = {}
    for number, line in _logical_lines(text):
        if (entry := _ENTRY.fullmatch(line)) is None:
            raise ValueError(f"line {number} is neither key=value nor a comment")
        key, value = entry.groups()
        if key in entries:
            raise ValueError(f"line {number}: {key} is already set in line {entries[key].line}")
        try:
            entries[key] = Property(number, _unescaped(value))
        except ValueError:
            raise ValueError(
                f"line {number}: {key} has an invalid escape; write a backslash as \\\\"
            ) from None
    return entries


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Join continued lines and skip comments. Each result has the number of its first line."""
    lines = enumerate(map(str.strip, re.split(r"\r*\n|\r", text)), 1)
    for number, first in lines:
        if first and not first.startswith(("#", "!")):
            line = first
            while (len(line) - len(line.rstrip("\\"))) % 2:
                line = line[:-1] + next(lines, (0, ""))[1]
            yield number, line.rstrip()


def _unescaped(value: str) -> str:
    def character(escape: re.Match[str]) -> str:
        if len(escape[1]) > 1:
            return chr(int(escape[1][1:], 16))
        if escape[1].isalnum():
            raise ValueError(escape[0])
        return escape[1]

    # Java escapes a character beyond U+FFFF as a surrogate pair.
    return _ESCAPE.sub(character, value).encode("utf-16", "surrogatepass").decode("utf-16")
