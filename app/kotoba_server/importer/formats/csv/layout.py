"""Layout detection for CSV: finds the dialect and the header in the first lines of a file.

Each finding that departs from plain CSV yields a note, and an option overrides it. Nothing is
guessed about a file with a column of the type ``escaped`` or ``json``.
"""

import io
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice, takewhile
from statistics import median_low
from typing import Final

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.csv.headings import (
    COMMENT_MARK,
    filled,
    has_known_name,
    is_commented_header,
    is_marked_value,
    is_spaced,
    is_surely_header,
    is_units_row,
    looks_like_data,
    may_be_row,
    names_numbers,
    title_count,
)
from kotoba_server.importer.formats.csv.records import (
    JOINS_ROWS,
    Dialect,
    Record,
    RecordReader,
    rejoined,
)
from kotoba_server.importer.formats.signatures import DOUBLE_COLONS
from kotoba_server.importer.formats.text_files import TextLines
from kotoba_server.importer.model.sources import Source

__all__ = ["RECORDS_JUDGED", "Layout", "layout_of"]

_DELIMITERS: Final = ",;\t|"
RECORDS_JUDGED: Final = 200
_SEP: Final = re.compile(r'"?sep=(.)"?[,;\t]*\s*', re.IGNORECASE)
_PERCENT_COMMENT: Final = re.compile(r"%(?: [^,;|\t]*)?\s*$")
_SPACED_NAMES: Final = re.compile(r"(?i:id) |[a-z]\w*( +[a-z]\w*)+ *[\r\n]")
"""A header whose spaces separate columns, unlike those in ``Full Name``."""
_OWN_FIELD: Final = r'(?:"(?:[^"]|"")*+"|[^\s",;|#][^",;\t|\r\n]*+)'
_OWN_HEADER: Final = re.compile(rf"{_OWN_FIELD}(?:([,\t]){_OWN_FIELD}(?:\1{_OWN_FIELD})*+)?\r?\n?")
_SINGLE_QUOTED: Final = re.compile(r"'[^']*'")


@dataclass(frozen=True, slots=True)
class Layout:
    dialect: Dialect
    header: list[str]
    """It ends with empty names if the rows end with a delimiter."""
    lines_before: int
    """The number of lines before the first row."""
    skipped_count: int
    """The number of first records that are a commented header, or give the units of the columns.
    They count in the size of a chunk."""
    doubts: Mapping[int, str]
    """By line, why such a record fails instead of being skipped: it may be data."""
    comment: str
    trims: bool
    rejoins: bool
    """If true, a comma and a space inside an overlong row are text."""
    notes: list[str]
    is_verbatim: bool = False
    """If true, no row is a total or a remark, and one that begins with ``""`` is not blank."""


def layout_of(source: Source, head: Sequence[str]) -> Layout:
    """Detect the layout from ``head``, the first lines. Raises Unreadable."""
    if head and (verbatim := _verbatim_layout(source, head[0])):
        return verbatim
    options, notes = source.options, list[str]()
    skipped = options.skip_lines or 0
    hint = _SEP.fullmatch(head[skipped]) if head[skipped:] else None
    skipped += hint is not None
    if options.skip_lines is None and source.kind == "edges":  # as in the files of KONECT
        skipped += len(list(takewhile(_PERCENT_COMMENT.match, head[skipped:])))
    body = "".join(head[skipped:])
    if not source.detects_delimiter:
        delimiter = source.delimiter
    else:
        delimiter = hint[1] if hint else _delimiter(source, body)
        if delimiter != source.delimiter:
            notes.append(f"delimiter {_shown(delimiter)}")
    dialect = _quoting(source, delimiter, body, notes)
    records = _uncommented(source, _records(body, replace(dialect, skips_spaces=True), skipped))
    top, header = _header(source, dialect, records, notes)
    if "\0" in "".join(header):
        raise Unreadable("the header has a zero byte; see --encoding")
    before = skipped if top is None else top.line + top.text.rstrip("\r\n").count("\n")
    if top is None and source.header is None:  # a bare edge list, perhaps below comments
        before = records[title_count(records)].line - 1
    if top is not None and "".join(head[skipped : top.line - 1]).strip():
        notes.append(f"skipped the lines above the header in line {top.line} (--skip-lines)")
    rows = _records("".join(head[before:]), dialect, before, len(header))
    skips, trims = _spaces(source, dialect, top, rows, notes)
    keeps_empty = bool(dialect.quote) and options.ignore_empty_strings is False
    dialect = replace(dialect, skips_spaces=skips, keeps_empty_strings=keeps_empty)
    rows = _records("".join(head[before:]), dialect, before, len(header))
    _check_quotes(rows, notes)
    comment = _comment(source, [*head[skipped:before][:-1]], rows, len(header), notes)
    count, doubts = 0, dict[int, str]()
    if source.header is not None and options.skip_lines is None and options.comment is None:
        count = _commented_count(rows, header, comment, notes)
        for one in (one for one in rows[:count] if may_be_row(one.fields, header, delimiter)):
            doubts[one.line] = (
                f"looks like a commented header; --skip-lines {rows[count - 1].line} leaves it "
                "out, and --comment none imports it"
            )
        if count and not doubts:
            notes.append(f"skipped the comment in line {rows[count - 1].line} (--comment none)")
        rows = rows[count:]
    has_units = options.skip_lines is None and bool(rows) and is_units_row(rows[0].fields, rows[1:])
    if has_units:
        above = before if top is None else top.line - 1
        doubts[rows[0].line] = f"looks like a row of units; --skip-lines {above} imports it"
    return Layout(
        dialect,
        _padded(header, rows),
        before,
        count + has_units,
        doubts,
        comment,
        trims,
        _rejoins(source, dialect, rows, len(header), notes),
        notes,
    )


def _verbatim_layout(source: Source, line: str) -> Layout | None:
    """Return the layout of a file that ``kotoba`` wrote, unless an option describes another."""
    options, found = source.options, _OWN_HEADER.fullmatch(line)
    given = (options.quote, options.comment, options.skip_lines, options.trim, options.multiline)
    if not found or any(
        one is not None for one in (*given, options.backslash_escapes, source.header)
    ):
        return None
    delimiter = (source.detects_delimiter and found[1]) or source.delimiter
    keeps_empty = options.ignore_empty_strings is False
    dialect = Dialect(delimiter, multiline=True, keeps_empty_strings=keeps_empty)
    header = _records(line, dialect)[0].fields
    if not any(name.endswith((":escaped", ":json")) for name in header):
        return None
    return Layout(dialect, header, 1, 0, {}, "", False, False, [], is_verbatim=True)


def _shown(delimiter: str) -> str:
    return "tab" if delimiter == "\t" else repr(delimiter)


def _records(body: str, dialect: Dialect, before: int = 0, width: int = 0) -> list[Record]:
    lines = TextLines(io.StringIO(body, "" if body.count("\r") > 2 * body.count("\n") else "\n"))
    lines.number = before
    return list(islice(RecordReader(lines, dialect, width), RECORDS_JUDGED))


def _uncommented(source: Source, records: list[Record]) -> list[Record]:
    comment = source.options.comment
    return [one for one in records if not (comment and one.text.startswith(comment))]


# Dialect


@dataclass(frozen=True, slots=True)
class _Split:
    """The first lines, as one delimiter divides them."""

    delimiter: str
    top: Record | None = None
    """The header, unless an option gives it."""
    width: int = 0
    """The number of columns, or 0 if there is only one."""
    rows: Sequence[Record] = ()

    @property
    def fit(self) -> float:
        """About the share of the rows that have as many fields as the header."""
        fitting = sum(len(row.fields) >= self.width and self._holds(row) for row in self.rows)
        return round((fitting + 1) / (len(self.rows) + 1), 1) if self.width else 0

    @property
    def is_table(self) -> bool:
        """True if most rows are divided and fit below the header, though perhaps short."""
        divided = sum(len(row.fields) > 1 and self._holds(row) for row in self.rows)
        return bool(self.width) and 2 * divided > len(self.rows)

    @property
    def is_prose(self) -> bool:
        return self.top is not None and is_spaced(self.top)

    @property
    def cuts_brackets(self) -> bool:
        """True if it divides a name such as ``tags (a|b)``."""
        names = self.top.fields if self.top else ()
        return any(name.count("(") != name.count(")") for name in names)

    @property
    def usual_width(self) -> int:
        return median_low(len(row.fields) for row in self.rows) if self.rows else self.width

    def _holds(self, row: Record) -> bool:
        return not filled(row.fields[self.width :])


def _delimiter(source: Source, body: str) -> str:
    """Choose the delimiter that gives the header and most rows the same number of fields.

    The separator of lists within cells may do that too, and better if the rows are short. So any
    other delimiter that makes a table can overrule the choice.
    """
    candidates = dict.fromkeys(source.delimiter + _DELIMITERS)
    is_plain_text = not re.search(r"(?i)\.[ct]sv", source.path.name)
    if is_plain_text and DOUBLE_COLONS.match(body):
        candidates["::"] = None
    splits = [_split(source, one, body) for one in candidates]
    best, *others = sorted(splits, key=lambda one: (one.fit, one.width), reverse=True)
    for other in others:
        if other.is_table and _overrules(other, best, pads=bool(source.options.pad_short_rows)):
            best = other
    if best.width:
        return best.delimiter
    spaced = _split(source, " ", body)
    has_names = is_plain_text and spaced.fit == 1 and _SPACED_NAMES.match(body)
    return " " if spaced.width and (source.kind == "edges" or has_names) else source.delimiter


def _split(source: Source, delimiter: str, body: str) -> _Split:
    if delimiter not in body and body.strip():
        return _Split(delimiter)
    options = source.options
    dialect = Dialect(delimiter, '"' if options.quote is None else options.quote, skips_spaces=True)
    top, below = None, _uncommented(source, _records(body, dialect))
    if source.header is not None:
        width = len(_given_header(source.header, dialect))
    elif below:
        top, *below = below[0 if options.skip_lines is not None else title_count(below) :]
        width = len(top.fields)
    else:
        width = 0
    rows = [one for one in below if filled(one.fields) and not one.text.startswith("#")]
    return _Split(delimiter, top, width if width > 1 else 0, rows)


def _overrules(other: _Split, best: _Split, *, pads: bool) -> bool:
    if other.top is not None and best.top is not None and other.top.line != best.top.line:
        if other.top.line < best.top.line:
            return _is_header_above(other, best.top)
        return not _is_header_above(best, other.top)
    if not best.is_table:
        return True
    if best.cuts_brackets != other.cuts_brackets:
        return best.cuts_brackets
    is_likelier = best.is_prose if best.is_prose != other.is_prose else pads
    return (is_likelier or other.delimiter == "\t") and other.usual_width > best.usual_width


def _is_header_above(upper: _Split, lower: Record) -> bool:
    """Test whether ``lower``, which another delimiter makes the header, is a row of ``upper``. If
    not, the header of ``upper`` is a title."""
    assert upper.top is not None
    row = next((one for one in upper.rows if one.line == lower.line), None)
    if row is None or not 1 < len(row.fields) <= upper.width:
        return is_surely_header(upper.top.fields) and not is_surely_header(lower.fields)
    if is_surely_header(upper.top.fields) != is_surely_header(lower.fields):
        return is_surely_header(upper.top.fields)
    return not upper.is_prose or all(is_spaced(one) for one in upper.rows if one.fields[1:])


def _quoting(source: Source, delimiter: str, body: str, notes: list[str]) -> Dialect:
    options = source.options
    dialect = Dialect(
        delimiter,
        '"' if options.quote is None else options.quote,
        multiline=options.multiline,
        backslash_escapes=bool(options.backslash_escapes),
    )
    if options.quote is None:
        first = dialect.split(body.lstrip().partition("\n")[0])
        if all(_SINGLE_QUOTED.fullmatch(field.strip()) for field in first):
            notes.append("single quotes (--quote)")
            dialect = replace(dialect, quote="'")
    if options.backslash_escapes is None and dialect.quote == '"' and '\\"' in body:
        escaping = replace(dialect, backslash_escapes=True)
        plain, escaped = (
            sum(bool(record.why) for record in _records(body, one)) for one in (dialect, escaping)
        )
        if escaped < plain:
            notes.append("a backslash escapes quotes (--no-legacy-style-quoting)")
            dialect = escaping
    is_seldom_quoted = delimiter == "\t" or len(delimiter) > 1
    return replace(dialect, has_literal_quotes=is_seldom_quoted and options.quote is None)


def _check_quotes(rows: Sequence[Record], notes: list[str]) -> None:
    for record in rows:
        if record.why == JOINS_ROWS:
            raise Unreadable(f"line {record.line}: {JOINS_ROWS}")
    if literal := next((record for record in rows if record.is_literal), None):
        notes.append(f"stray quotes are text, as in line {literal.line} (--quote none for all)")


def _spaces(
    source: Source, dialect: Dialect, top: Record | None, rows: Sequence[Record], notes: list[str]
) -> tuple[bool, bool]:
    """Return whether to remove the spaces after a delimiter, and whether all around a value."""
    if source.options.trim is not None:
        return source.options.trim, source.options.trim
    names = _records(top.text, dialect)[0].fields if top else []
    later = [field for one in rows for field in dialect.split(one.text)[1:] if field]
    quoted = any(dialect.quote and dialect.quote in one.text for one in rows)
    spaced = sum(field.startswith(" ") for field in later)
    if len(names) > 1 and all(name.endswith(" ") for name in names[:-1]):
        notes.append("removed spaces around values (--no-trim-strings)")
        return True, True
    is_usual = spaced == len(later) if quoted else 2 * spaced > len(later)
    # ``later`` also splits quoted text, such as "Smith, John", whose spaces stay.
    has_spaces = any(one.why or any(f.startswith(" ") for f in one.fields[1:]) for one in rows)
    if spaced and has_spaces and (is_usual or any(name.startswith(" ") for name in names[1:])):
        notes.append("removed spaces after the delimiter (--no-trim-strings)")
        return True, False
    for one in (one for one in rows if len(one.fields) == len(names)):
        if filled([f for f in one.fields if f != f.strip(" ") and f'"{f}"' not in one.text]):
            notes.append(f"kept spaces around a value in line {one.line} (--trim-strings)")
            break
    return dialect.delimiter == " ", False


def _rejoins(
    source: Source, dialect: Dialect, rows: Sequence[Record], width: int, notes: list[str]
) -> bool:
    """Detect a writer that does not quote text such as ``12, High Street``."""
    options = source.options
    if dialect.delimiter != "," or options.quote is not None or options.ignore_extra_columns:
        return False
    for one in rows:
        if len(one.fields) > width == len(rejoined(one.fields, width)):
            notes.append(
                f"unquoted ', ' is text, as in line {one.line} (--quote '\"' fails such rows)"
            )
            return True
    return False


# Header


def _header(
    source: Source, dialect: Dialect, records: Sequence[Record], notes: list[str]
) -> tuple[Record | None, list[str]]:
    if source.header is not None:
        return None, _given_header(source.header, dialect)
    if not any(record.why or filled(record.fields) for record in records):
        raise Unreadable("the file has no header; it is empty")
    is_told = source.options.skip_lines is not None
    titles = 0 if is_told else title_count(records)
    top, rows = records[titles], records[titles + 1 :]
    if top.why:
        spaced = _records(top.text, replace(dialect, delimiter=" "))[0]
        advice = "see --quote and --delimiter"
        if not spaced.why and filled(spaced.fields) > 1:
            advice = "if spaces separate its columns, add --delimiter ' '"
        raise Unreadable(f"the header in line {top.line}: {top.why}; {advice}")
    header = top.fields
    is_mapped = any(name.strip() in source.columns for name in header)
    if not is_told and not is_mapped and looks_like_data(header, rows):
        if source.kind == "edges" and _is_bare_edge_list(records[: titles + 1]):
            notes.append("no header, so the columns are source and target (--edge-header)")
            return None, ["source", "target"]
        names = "source,target" if source.kind == "edges" else "id,name"
        above = records[titles - 1] if titles else top
        is_above = COMMENT_MARK.match(above.text) and len(above.fields) == len(header)
        line = above.line if is_above else top.line
        raise Unreadable(
            f"line {top.line} looks like data, not like a header: {top.text.strip()[:60]!r}; name "
            f"the columns, as in --{source.kind[:-1]}-header {names}, or give --skip-lines "
            f"{line - 1} if {'it' if line == top.line else f'line {line}'} is the header"
        )
    if len(header) == 1 and not source.columns:
        _check_only_column(source, dialect, header[0])
    first = header[0].removeprefix("# ")
    is_comment_mark = has_known_name([first]) or (first and " " not in first)  # not "# of items"
    return top, [first, *header[1:]] if is_comment_mark else header


def _is_bare_edge_list(records: Sequence[Record]) -> bool:
    """Test whether the last record is a pair of numbers, with only comments above it."""
    *above, first = records
    is_pair = filled(first.fields) == filled(first.fields[:2]) == 2
    is_first = all(record.text.startswith("#") or not filled(record.fields) for record in above)
    return is_pair and is_first and all(field.strip().isdecimal() for field in first.fields[:2])


def _given_header(text: str, dialect: Dialect) -> list[str]:
    """Split ``--node-header``, which may use commas whatever the file's delimiter."""
    own = replace(dialect, delimiter=dialect.delimiter if dialect.delimiter in text else ",")
    if own.delimiter == " " and "," in text:
        own = replace(own, delimiter=",")
    records = _records(text, own)
    if not records or records[0].why:
        raise Unreadable(f"the given header {text[:60]!r} is not valid CSV")
    return records[0].fields


def _check_only_column(source: Source, dialect: Dialect, name: str) -> None:
    for other in _DELIMITERS:
        if other in name and other != dialect.delimiter:
            raise Unreadable(f"its only column is {name[:40]!r}; use --delimiter {_shown(other)}")
        if other in name and source.detects_delimiter and " " not in name:
            raise Unreadable(
                f"whole lines are in quotes, so its only column is {name[:40]!r}; save it with one "
                f"value in each cell, or confirm with --delimiter {_shown(other)}"
            )


def _padded(header: list[str], rows: Sequence[Record]) -> list[str]:
    """Add unnamed columns if most rows end with more delimiters than the header."""
    widths = Counter(len(one.fields) for one in rows if filled(one.fields))
    width = max(widths, key=lambda one: (widths[one], -one), default=0)
    if any(filled(one.fields[len(header) :]) for one in rows if len(one.fields) == width):
        return header
    return header + [""] * (width - len(header))


def _commented_count(
    rows: Sequence[Record], header: Sequence[str], comment: str, notes: list[str]
) -> int:
    """Count the first records, up to the last that is a commented header in the shape of a row."""
    data = [
        (place, one)
        for place, one in enumerate(rows)
        if filled(one.fields) and not (comment and one.text.startswith(comment))
    ]
    count = 0
    for index, (place, one) in enumerate(data):
        below = [record for _, record in data[index + 1 :]]
        is_marked = bool(one.fields and COMMENT_MARK.match(one.fields[0]))
        if (
            not is_marked
            or "\n" in one.text.rstrip()
            or not is_commented_header(one, below, header)
        ):
            is_alone = is_marked and not any(COMMENT_MARK.match(record.text) for record in below)
            is_repeated = [field.strip() for field in one.fields] == list(header)
            if below and not is_repeated and (is_alone or names_numbers(one, below)):
                notes.append(
                    f"line {one.line} is a row; if it is a header, add --skip-lines {one.line}"
                )
            break
        count = place + 1
    return count


def _comment(
    source: Source, above: Sequence[str], rows: Sequence[Record], width: int, notes: list[str]
) -> str:
    """Return the prefix of comment lines. ``#1`` and ``#ff0000`` are values."""
    if source.options.comment is not None:
        return source.options.comment
    marked = [one for one in rows if one.text.startswith("#")]
    plain = [one for one in rows if filled(one.fields) and not one.text.startswith("#")]
    short = {len(one.fields) for one in plain or marked if len(one.fields) < width}
    odd = [
        one
        for one in marked
        if filled(one.fields) == 1 < width
        or (len(one.fields) != width and (len(one.fields) not in short or one.text[1:2] == " "))
    ]
    if not odd and not (marked and any(line.startswith("#") for line in above)):
        return ""
    prefix = "#" if len(odd) == len(marked) else "# "
    comments = [one.fields for one in marked if one.text.startswith(prefix)]
    if all(len(fields) == width and is_marked_value(fields[0]) for fields in comments):
        return ""
    notes.append(f"skipped lines that begin with {prefix!r} (--comment none)")
    return prefix
