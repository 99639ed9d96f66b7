"""Tells the header of a CSV file from title lines above it, and from a first row of data."""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from kotoba_server.importer.formats.csv.records import Record
from kotoba_server.importer.model.notations import NULL_MARKERS

__all__ = [
    "COMMENT_MARK",
    "NO_UNIT",
    "declares_roles",
    "filled",
    "has_known_name",
    "is_commented_header",
    "is_marked_value",
    "is_spaced",
    "is_surely_header",
    "is_units_row",
    "looks_like_data",
    "may_be_row",
    "names_numbers",
    "title_count",
]

COMMENT_MARK: Final = re.compile(r"#+|%+|//")
NO_UNIT: Final = ("", "-")
"""The cells of a row of units that are above columns without one."""
_MARKED_VALUE: Final = re.compile(r"#+[^\s#]")
_ROLE: Final = re.compile(r"(?i).*:(ID|START_ID|END_ID|LABEL|TYPE)\b.*|~(id|label|from|to)")
_KNOWN_NAME: Final = re.compile(
    r"(?i:id|name|source|target|from|to|src|dst|label|type|.*[_. ]id)|\w*[a-z]I[dD]"
    r"|(?i:.+:(int|long|float|double|bool|boolean|string|date|datetime|localdatetime)(\[\])?)"
)
_NUMBER_OR_DATE: Final = re.compile(r"[+-]?\d[\d.,:/TZ +-]*")
_YEAR: Final = re.compile(r"(19|20)\d\d")
_PROSE: Final = re.compile(r"[,:] |\d")
_DIGITS: Final = re.compile(r"\d+")


def filled(fields: Sequence[str]) -> int:
    """Count the fields that are not blank."""
    return sum(map(bool, map(str.strip, fields)))


def declares_roles(fields: Sequence[str]) -> bool:
    return any(_ROLE.fullmatch(field.strip()) for field in fields)


def has_known_name(fields: Sequence[str]) -> bool:
    names = [field.strip() for field in fields if len(field) < 200]
    return declares_roles(names) or any(map(_KNOWN_NAME.fullmatch, names))


def is_surely_header(fields: Sequence[str]) -> bool:
    names = [field.strip().casefold() for field in fields]
    return has_known_name(fields) and not any(map(_NUMBER_OR_DATE.fullmatch, names))


def is_spaced(record: Record) -> bool:
    """Test whether a space follows each delimiter, as in a sentence."""
    later = list(filter(None, record.fields[1:]))
    return bool(later) and all(f" {field}" in record.text for field in later)


def title_count(records: Sequence[Record]) -> int:
    """Count the blank lines, titles and comments above the header."""
    used = [place for place, one in enumerate(records) if one.why or filled(one.fields)]
    for count, place in enumerate(used[:-1]):
        below = [records[one] for one in used[count + 1 :]]
        if not _is_title(records[place], below, is_apart=used[count + 1] > place + 1):
            return place
    return used[-1] if used else 0


def _is_title(record: Record, below: Sequence[Record], *, is_apart: bool) -> bool:
    own, fields = filled(record.fields), record.fields
    rows = [one.fields for one in below if one.fields and not one.text.startswith("#")]
    if not rows:
        return False
    width = sorted(map(len, rows))[len(rows) // 2]
    usual = max(map(filled, rows))
    header_follows = any(is_surely_header(row) and filled(row) > 1 for row in rows[:10])
    if record.text.startswith(("#", "//", "```")):  # "#,name" and "# from,to" may be headers
        marked = takewhile(lambda one: one.text.startswith("#"), below)
        is_last = all(is_marked_value(it.text) and len(it.fields) == width > 1 for it in marked)
        is_header = has_known_name(fields) or fields[:1] == ["#"] or " " not in record.text
        fits = own == len(fields) == width and (width > 1 or record.text[1:2].isalpha())
        is_header = is_last and ((fits and is_header) or _names_rows(record, below))
        return header_follows or not is_header
    if record.why:
        return header_follows
    if is_surely_header(fields) and (own > 1 or " " not in record.text.strip() or width == 1):
        return False
    is_phrase = any(mark in record.text.strip() for mark in " :")
    if own == 1 < usual and fields[0].strip():
        return is_phrase or is_apart or header_follows or len(fields) > 1
    if own < usual and fields[0].strip():
        is_sentence = is_spaced(record) and _is_full_header(below, usual)
        return header_follows or is_sentence or (is_apart and len(fields) != width)
    is_plain = is_surely_header(rows[0]) and not any(" " in name.strip() for name in rows[0])
    if is_plain and len(fields) == width and not is_apart:  # Data such as "id,integer" may follow.
        has_numbers = any(_NUMBER_OR_DATE.fullmatch(cell) for row in rows[1:] for cell in row)
        is_plain = has_numbers or declares_roles(rows[0]) or bool(_PROSE.search(record.text))
    return is_phrase and (is_plain or (header_follows and (is_apart or len(fields) != width)))


def _is_full_header(records: Sequence[Record], width: int) -> bool:
    top, *rows = records
    is_full = filled(top.fields) == width and not is_spaced(top)
    return is_full and not any(map(_NUMBER_OR_DATE.fullmatch, top.fields)) and bool(rows)


def _names_rows(comment: Record, below: Sequence[Record]) -> bool:
    """Test whether a comment has a name for each field of the rows, which have no other header."""
    first, *rows = (one for one in below if not one.text.startswith("#"))
    names, is_attached = comment.fields, not comment.text.startswith("# ")
    if not 2 < filled(first.fields) <= filled(names) == len(names) or comment.text[0] != "#":
        return False
    if " " in names[0].lstrip("# ") or is_spaced(comment):
        return False
    is_exceeded = any(filled(one.fields[len(names) :]) for one in rows)
    if is_exceeded or any(map(_NUMBER_OR_DATE.fullmatch, names)):
        return False
    heads_numbers = any(
        _NUMBER_OR_DATE.fullmatch(cell) and not _NUMBER_OR_DATE.fullmatch(name)
        for one in rows[:1]
        for name, cell in zip(first.fields, one.fields, strict=False)
    )
    return looks_like_data(first.fields, rows) or (is_attached and not heads_numbers)


def is_commented_header(record: Record, below: Sequence[Record], given: Sequence[str]) -> bool:
    """Test whether a line such as ``#from to km`` names the columns. ``#ff0000,red`` is a row."""
    mark = COMMENT_MARK.match(record.fields[0])
    assert mark is not None
    names = [field.strip() for field in record.fields]
    names[0] = names[0].removeprefix(mark[0]).strip()
    if names == [""]:
        return len(given) > 1
    rows = [one.fields for one in below if len(one.fields) == len(names)]
    # A value may begin like a comment, as "% Arabica" and "# 1 Hits" do.
    is_apart = re.match(r"#+ +(?![ \d])", record.text) is not None
    if is_apart and not any(one.text.startswith(f"{mark[0]} ") for one in below):
        return not names[0] or not any(map(_NUMBER_OR_DATE.fullmatch, names))
    is_error = names[0].endswith(("!", "?")) or names[0] == "N/A"  # as a spreadsheet's #REF!
    if is_error or not all(names) or any(map(_NUMBER_OR_DATE.fullmatch, names)):
        return False
    columns = [
        [text for row in rows if (text := row[place].strip())] for place in range(len(names))
    ]
    if any(not set(names).isdisjoint(column) for column in columns):
        return False
    has_marked_rows = any(COMMENT_MARK.match(row[0]) for row in rows)
    if not has_marked_rows and any(map(_heads_numbers, names, columns)):
        return True
    if any(COMMENT_MARK.match(one.text) for one in below):
        return names == list(given)
    is_known = has_known_name(names) or not set(names).isdisjoint(given)
    return is_known or _names_ends(names, columns)


def is_marked_value(text: str) -> bool:
    """Test for a first field such as ``#metoo``. In a comment, a space follows the mark."""
    return _MARKED_VALUE.match(text) is not None


def may_be_row(fields: Sequence[str], header: Sequence[str], delimiter: str) -> bool:
    """Test whether a supposed comment fits the header, and does not merely name the columns."""
    if not filled(header) <= len(fields) <= len(header):
        return False
    mark = COMMENT_MARK.match(fields[0])
    names = [field.strip() for field in (fields[0][mark.end() if mark else 0 :], *fields[1:])]
    if not names[0] and (delimiter == " " or not filled(names)):
        return False
    return not all(
        name.casefold() == given.strip().casefold() or (len(names) > 1 and has_known_name([name]))
        for name, given in zip(names, header, strict=False)
    )


def names_numbers(record: Record, below: Sequence[Record]) -> bool:
    """Test whether a record has no number, but a word above a column of numbers."""
    rows = [one.fields for one in below if len(one.fields) == len(record.fields)]
    has_numbers = any(map(_NUMBER_OR_DATE.fullmatch, record.fields))
    return not has_numbers and any(map(_heads_numbers, record.fields, zip(*rows, strict=True)))


def _heads_numbers(name: str, column: Sequence[str]) -> bool:
    is_word = name not in NULL_MARKERS and not re.fullmatch(r"(?i)[a-f\d]+", name)
    return is_word and bool(column) and all(map(_NUMBER_OR_DATE.fullmatch, column))


def _names_ends(names: Sequence[str], columns: Sequence[Sequence[str]]) -> bool:
    """Test for a pair such as ``stop_a`` and ``stop_b``, unlike the values below it."""
    stems = {name[:-1] for name in names[:2]}
    if len(names) > 1 and len(stems) == 1 and len(stem := stems.pop()) > 2:
        return not any(text.startswith(stem) for column in columns for text in column)
    return False


def is_units_row(fields: Sequence[str], below: Sequence[Record]) -> bool:
    """Test whether a row has only words such as ``(kg)``, each above a column of numbers."""
    rows = [one.fields for one in below if len(one.fields) == len(fields)]
    if len(fields) < 2 or fields[0].strip() not in NO_UNIT or not filled(fields):
        return False
    for place, text in enumerate(map(str.strip, fields)):
        column = [cell for row in rows if (cell := row[place].strip())]
        is_numeric = bool(column) and all(map(_NUMBER_OR_DATE.fullmatch, column))
        if text not in NO_UNIT and (not is_numeric or _DIGITS.search(text) or text in NULL_MARKERS):
            return False
    return True


def looks_like_data(fields: Sequence[str], below: Sequence[Record]) -> bool:
    """Test whether a supposed header has a value like those in its column."""
    if declares_roles(fields) or is_surely_header(fields):
        return False
    rows = [one.fields for one in below if len(one.fields) == len(fields) and one.fields != fields]
    rows = rows or [one.fields for one in below if len(one.fields) > len(fields)]
    values = {field.strip() for row in rows for field in row}
    for place, name in enumerate(map(str.strip, fields)):
        column = [text for row in rows if (text := row[place].strip())]
        if not name or not column:
            continue
        if _YEAR.fullmatch(name):  # A table may have a column for each year.
            is_like = all(map(_YEAR.fullmatch, column))
        elif _NUMBER_OR_DATE.fullmatch(name):
            is_like = all(map(_NUMBER_OR_DATE.fullmatch, column)) and not has_known_name(fields)
        elif "@" in name[1:]:
            is_like = all("@" in text for text in column)
        else:
            shape = _DIGITS.sub("0", name)
            is_like = shape != name and all(_DIGITS.sub("0", text) == shape for text in column)
        if is_like:
            return True
    return len(fields) == 2 and fields[1].strip() in values - {""}  # a bare edge list
