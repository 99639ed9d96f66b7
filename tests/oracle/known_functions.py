"""The known differences of functions and operators.

Each rule looks at one row of a result, with the arguments that it was computed from.
"""

import math
import re
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import Date, Duration, LocalDateTime, placed, zoned
from cluster_core.graph.model.temporal.types import DAY_NS, DAY_S, MONTH_S, SECOND_NS
from tests.oracle.comparison import Difference, Known
from tests.oracle.functions import Call

__all__ = ["KNOWN"]

_ROUNDED: Final = r"\b(a?(sin|cos|tan|cot)h?|atan2|haversin|exp|ln|log|log10|distance)\(|\^"
_ACCUMULATED: Final = r"\b(sum|avg|stDevP?|stdev_\w+|percentile(Cont|_cont))\("
_ORDERING: Final = r"a < b|ORDER BY x|\b(min|max|percentile\w+)\("
_TEMPORAL: Final = r"date|time|duration"


class _Row(NamedTuple):
    """The arguments and the two results, each flattened to its single values."""

    template: str
    arguments: Sequence[Any]
    neo4j: Sequence[Any]
    kotoba: Sequence[Any]
    message: str
    """Of Kotoba's error."""

    def calls(self, pattern: str) -> bool:
        return bool(re.search(pattern, self.template))

    def given(self, *types: type) -> list[Any]:
        return [value for value in self.arguments if type(value) in types]

    def agrees(self, are_alike) -> bool:
        return len(self.neo4j) == len(self.kotoba) and all(
            repr(expected) == repr(actual) or are_alike(expected, actual)
            for expected, actual in zip(self.neo4j, self.kotoba, strict=True)
        )


def _flat(value) -> Iterator[Any]:
    """A map gives its keys too, so a structure starts with its name."""
    if isinstance(value, list | tuple | dict):
        for item in value.items() if isinstance(value, dict) else value:
            yield from _flat(item)
    else:
        yield value


def _in_each_row(rule, difference: Difference) -> bool:
    _, case, call, neo4j, kotoba = difference
    if not isinstance(call, Call):
        return False
    rows = [(call.arguments, neo4j.rows, kotoba.rows)]
    if len(call.arguments) == len(neo4j.rows) == len(kotoba.rows):
        rows = [row for row in zip(*rows[0], strict=True) if repr(row[1]) != repr(row[2])]
    return all(
        rule(_Row(case.topic, *([*_flat(part)] for part in row), kotoba.message)) for row in rows
    )


def _last_digits(row: _Row) -> bool:
    if row.calls(r"toString|'' \+"):  # Java 17 does not always print the shortest form
        return row.arguments in ([1e23], [5e-324]) and float(*row.kotoba) == row.arguments[0]
    margin = 3e-7 if row.calls("vector") else 1e-12 if row.calls(_ACCUMULATED) else 1e-15
    return row.calls(f"{_ROUNDED}|{_ACCUMULATED}|vector") and row.agrees(
        lambda a, b: (
            type(a) is type(b) is float and math.isclose(a, b, rel_tol=1e-13, abs_tol=margin)
        )
    )


def _lengths_apart_ns(row: _Row) -> float:
    match row.neo4j, row.kotoba:
        case ["$Duration", *expected], ["$Duration", *actual]:
            units = MONTH_S * SECOND_NS, DAY_NS, SECOND_NS, 1
            return abs(sum((a - b) * ns for a, b, ns in zip(expected, actual, units, strict=True)))
    return math.inf


def _duration_fractions(row: _Row) -> bool:
    if row.calls("^§ [+-] §$") and row.given(Date):  # less than a second short of whole days
        is_short = any(
            d.seconds < 0 < d.nanos and not d.seconds % DAY_S for d in row.given(Duration)
        )
        return is_short and abs(row.neo4j[1] - row.kotoba[1]) == 1
    has_fractions = row.calls(r"§ / §|avg\(") or row.given(float) or "." in "".join(row.given(str))
    return has_fractions and _lengths_apart_ns(row) < 5000


def _overflow(row: _Row) -> bool:
    numbers = [*row.given(int, float), *(duration.seconds for duration in row.given(Duration))]
    if row.message.startswith("/ by zero"):
        return row.neo4j == ["$Duration", 0, 0, 0, 0]
    if all(abs(number) < 2**53 for number in numbers):
        return False
    if row.message:
        return bool(re.search(r"overflow|2\^63|finite|year must be from", row.message))
    largest = max(map(abs, numbers))
    match row.neo4j, row.kotoba:
        case ["$Duration", *_], ["$Duration", 0, 0, seconds, nanos] if row.calls(
            "(milli|micro)sec"
        ):
            unit_ns = 1_000_000 if row.calls("milli") else 1_000
            return [seconds * SECOND_NS + nanos] == [number * unit_ns for number in numbers]
        case ["$Duration", *_], _:
            return _lengths_apart_ns(row) < largest * SECOND_NS * 1e-12
        case [float(saturated)], [rounded] if row.calls(r"round\("):
            return abs(saturated) == 2**63 and rounded == float(row.arguments[0])
        case [int() | float() as expected], [int() | float() as actual] if row.calls(_ACCUMULATED):
            return not math.isfinite(expected) or abs(expected - actual) < largest * 1e-12
    return row.calls(r"format\(")


def _negative_zero(row: _Row) -> bool:
    if row.calls("a < b"):
        return row.arguments == [0, 0] and row.kotoba == [True, False, False, True, False, True]
    is_affected = row.calls(r"point\(|^-§") or (
        row.calls(_ORDERING) and "-0.0" in map(repr, row.arguments)
    )
    return is_affected and row.agrees(lambda a, b: a == b == 0)


def _unordered(row: _Row) -> bool:
    return len(row.given(Duration, Point)) == 2 and (row.neo4j, row.kotoba) == (
        [True, False, None, True, None, True],
        [True, False, None, None, None, None],
    )


def _surrogates(row: _Row) -> bool:
    """UTF-16 sorts the emoji before U+FFEE, and each of its halves arrives as ``?``."""
    texts = row.given(str)
    if not row.calls(_ORDERING):
        theirs, ours = ("|".join(map(str, values)) for values in (row.neo4j, row.kotoba))
        return "😀" in "".join(texts) and re.sub(r"\?.*?\?", "😀", theirs) == ours
    if not {"😀", "\uffee"} <= {*texts}:
        return False
    if row.calls("a < b"):
        a, b = texts
        return row.kotoba == [a == b, a != b, a < b, a <= b, a > b, a >= b]
    return row.kotoba in (sorted(texts), [min(texts) if row.calls(r"min\(") else max(texts)])


def _is_repeated(seconds: int, zone: str) -> bool:
    """Return True if the clocks of the zone have shown the local time of this instant before."""
    moment = zoned(seconds * SECOND_NS, zone)
    return placed(moment.days, moment.nanos, zone) != moment


def _clock_change(row: _Row) -> bool:
    zones = {getattr(value, "zone", "") for value in row.arguments} - {""}
    match row.neo4j, row.kotoba:
        case ["$DateTime", first, *rest], ["$DateTime", second, *same] if rest == same:
            return second - first in (1800, 3600) and any(_is_repeated(second, z) for z in zones)
    return _lengths_apart_ns(row) <= DAY_NS // 24 and any(
        placed(local.days, local.nanos, zone).nanos != local.nanos
        for local in row.given(LocalDateTime)
        for zone in zones
    )


def _prefixed_offset(row: _Row) -> bool:
    return (
        bool(re.search(r"'GMT\+\d\d:\d\d']$", repr(row.neo4j))) and row.neo4j[:3] == row.kotoba[:3]
    )


def _missing_day(row: _Row) -> bool:
    return bool(re.search(r"no day (\d of week 53|9[12] of quarter [12])\b", row.message))


def _padded_text(row: _Row) -> bool:
    is_padded = any(text != text.strip() for text in row.given(str))
    return row.calls("^to(Integer|Float|Boolean)") and is_padded and row.neo4j == [None]


def _java_notation(row: _Row) -> bool:
    if row.calls("toFloat") and row.arguments == ["0x1p3"]:
        return (row.neo4j, row.kotoba) == ([8.0], [None])
    return "UNNECESSARY" in row.arguments and bool(row.message)


def _backward_range(row: _Row) -> bool:
    if row.template != "range(§, §, §)" or row.kotoba:
        return False
    first, last, step = row.arguments
    return (last - first) * step < 0 and row.neo4j == [first]


def _untrimmed_character(row: _Row) -> bool:
    characters = [[text] for text in row.given(str) if len(text) == 1]
    return row.calls("rtrim|TRAILING") and row.kotoba == [""] and row.neo4j in characters


def _empty_delimiter(row: _Row) -> bool:
    is_mixed = row.calls("split") and len(row.arguments) > 2 and "" in row.arguments[1:]
    return is_mixed and [*filter(None, row.neo4j)] == [*filter(None, row.kotoba)]


def _literal_for_point(row: _Row) -> bool:
    return "takes a point, not" in row.message and row.neo4j == [None]


def _mixed_axes(row: _Row) -> bool:
    given = dict(zip(row.arguments[::2], row.arguments[1::2], strict=False))
    is_mixed = {"x", "y"} <= given.keys() and given.keys() & {"longitude", "height"}
    if not (row.calls(r"point\(") and is_mixed):
        return False
    axes = [
        given.get("longitude", given["x"]),
        given.get("latitude", given["y"]),
        given.get("height"),
    ]
    return bool(row.message) or row.kotoba[2:] == [axis for axis in axes if axis is not None]


def _large_cotangent(row: _Row) -> bool:
    return row.calls("coth") and repr(row.neo4j) == "[nan]" and row.kotoba in ([1], [-1])


def _nothing_replaced(row: _Row) -> bool:
    return row.calls("^replace") and row.arguments == ["", "", 0] and row.kotoba == [""]


def _distinct_nan(row: _Row) -> bool:
    once = dict.fromkeys(map(repr, row.neo4j))
    has_several = [*map(repr, row.neo4j)].count("nan") > 1
    return row.calls("coll.distinct") and has_several and [*once] == [*map(repr, row.kotoba)]


def _signed_number(row: _Row) -> bool:
    """Neo4j writes ``+`` before a year after 9999, and pads a negative number before its sign."""
    if not row.calls(r"format\(§, §") or row.message:
        return False
    texts = (re.sub(r"\+(?=\d{5})|(?<!\d)0+(?=-)|(?<=-)0+", "", str(it)) for it in row[2:4])
    return len(set(texts)) == 1


def _unnamed_zone(row: _Row) -> bool:
    return "z" in row.arguments and row.agrees(lambda a, b: a[:4] == f"GMT{b[0]}")


def _duration_literal(row: _Row) -> bool:
    return row.calls(r"duration\(x") and "1x2" in row.arguments


def _is_lenient(difference: Difference) -> bool:
    """Neo4j refuses an argument. Its messages are matched, so that no other failure is excused."""
    refusals = (
        "point must contain|Cannot (create point|specify both)|Invalid nanosecond|out of range",
        "Can not (add|subtract|multiply|divide)|Invalid value for|Timezone and offset",
        "cannot be (selected|specified)|must be specified|Text cannot be parsed|trimCharacter",
        "Expected an integer|Invalid input for|Unknown field: quarters|Unsupported unit",
        "Invalid call signature|Cannot (assign|concatenate|get the|select|subtract)",
        "Not supported: datetime|Expected .* to be a|Type mismatch",
    )
    if difference.neo4j.message == "/ by zero":
        return _in_each_row(lambda row: row.calls("^§ [/%] §$") and row.given(float), difference)
    return isinstance(difference.statement, Call) and bool(
        re.search("|".join(refusals), difference.neo4j.message)
    )


def _list_as_condition(difference: Difference) -> bool:
    _, case, call, neo4j, kotoba = difference
    return (
        isinstance(call, Call)
        and bool(re.search("AND|OR|NOT|WHEN", case.topic))
        and any(isinstance(value, list | dict) for value in call.arguments[0])
        and [*neo4j.notifications] == ["FeatureDeprecationWarning", *kotoba.notifications]
    )


def _has_other_code(difference: Difference) -> bool:
    if not isinstance(difference.statement, Call):
        return False
    topic = difference.case.topic
    match difference.codes:
        case (
            "ExecutionFailed" | "ProcedureCallFailed",
            "ArgumentError" | "TypeError" | "SyntaxError",
        ):
            return True
        case "SemanticError", "ArgumentError":
            return "regexReplace" in topic
        case "SyntaxError", "ArgumentError" | "TypeError":
            return (
                difference.neo4j.message.startswith("The limit needs")
                or "Type mismatch" in difference.neo4j.message
                or "zone" in difference.neo4j.message.lower()
            )
        case ("ArgumentError", "ArithmeticError") | ("ArithmeticError", "ArgumentError"):
            return _in_each_row(_overflow, difference) or "duration" in difference.neo4j.message
        case ("TypeError", "ArgumentError") | ("ArgumentError", "TypeError" | "SyntaxError"):
            return bool(re.search(rf"{_TEMPORAL}|range|percentile|§\[§\]", topic))
    return False


KNOWN: Final = (
    *(
        Known(subject, aspect, partial(_in_each_row, rule))
        for subject, aspects, rule in (
            ("Rounding", "rows", _last_digits),
            ("Rounding", "rows", _duration_fractions),
            ("Overflow", "rows refused", _overflow),
            ("Overflow", "refused", _missing_day),
            ("Comparison", "rows order", _negative_zero),
            ("Comparison", "rows", _unordered),
            ("Characters", "rows order", _surrogates),
            ("Time zones", "rows", _clock_change),
            ("Time zones", "rows", _prefixed_offset),
            ("Faults of Neo4j", "rows", _untrimmed_character),
            ("Faults of Neo4j", "rows", _large_cotangent),
            ("Faults of Neo4j", "rows", _nothing_replaced),
            ("Unusual arguments", "rows", _distinct_nan),
            ("Unusual arguments", "rows", _signed_number),
            ("Unusual arguments", "rows", _unnamed_zone),
            ("Unusual arguments", "refused", _duration_literal),
            ("Unusual arguments", "rows", _padded_text),
            ("Unusual arguments", "rows refused", _java_notation),
            ("Unusual arguments", "rows", _backward_range),
            ("Unusual arguments", "rows refused", _mixed_axes),
            ("Unusual arguments", "rows", _empty_delimiter),
            ("Unusual arguments", "refused", _literal_for_point),
        )
        for aspect in aspects.split()
    ),
    Known("Unusual arguments", "accepted", _is_lenient),
    Known("Unusual arguments", "notifications", _list_as_condition),
    Known("Error codes", "error", _has_other_code),
)
