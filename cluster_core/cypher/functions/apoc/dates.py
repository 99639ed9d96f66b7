"""``apoc.date`` and ``apoc.temporal``: timestamps, and dates as text in Java's patterns."""

from collections.abc import Callable
from functools import wraps
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.declaration import apoc
from cluster_core.cypher.functions.signatures import Function, FunctionContext
from cluster_core.cypher.semantics.arithmetic import integer, text_of
from cluster_core.cypher.temporal.components import Parts, component, parts_of
from cluster_core.cypher.temporal.patterns import Pattern, format_duration, pattern_of, zone_of
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.temporal import (
    Date,
    DateTime,
    Duration,
    Instant,
    LocalTime,
    from_text,
    zoned,
)
from cluster_core.graph.model.temporal.days import civil
from cluster_core.graph.model.temporal.types import offset_text, split

__all__ = [
    "DATE_LETTERS",
    "DEFAULT_PATTERN",
    "ISO_PATTERN",
    "REWRITTEN_FORMATS",
    "TABLE",
    "TIME_LETTERS",
    "component_named",
    "duration_pattern",
    "pattern_named",
    "unit_ms",
]

_MILLISECOND_NS: Final = 10**6
_UNITS_MS: Final = {
    **dict.fromkeys(("ms", "milli", "millis", "milliseconds"), 1),
    **dict.fromkeys(("s", "second", "seconds"), 1_000),
    **dict.fromkeys(("m", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
}
_FIELD_NAMES: Final = {
    **dict.fromkeys(("ms", "milli", "millis"), "millisecond"),
    **{name[0]: name for name in ("second", "minute", "hour", "day", "weekday")},
}
DATE_LETTERS: Final = {"year": "y", "month": "M", "weekday": "e", "day": "d"}
TIME_LETTERS: Final = {"hour": "H", "minute": "m", "second": "s"}
DEFAULT_PATTERN: Final = "yyyy-MM-dd HH:mm:ss"
ISO_PATTERN: Final = "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'"
REWRITTEN_FORMATS: Final = ("iso_instant", "rfc_1123_date_time")
"""The named formats whose text is not just that of their pattern."""
_DATE: Final = "uuuu-MM-dd"
_TIME: Final = "HH:mm[:ssf]"
_OFFSET: Final = "XXXXX"
"""Java's pattern for an ISO offset: ``Z``, ``+02:00``, or with seconds."""
_REGION: Final = "['['R']']"


def _named_formats() -> dict[str, str]:
    """Return the formats that Java and Elasticsearch have names for."""
    formats = {
        "basic_iso_date": "uuuuMMdd[XX]",
        "iso_local_date": _DATE,
        "iso_local_time": _TIME,
        "iso_local_date_time": f"{_DATE}'T'{_TIME}",
        "iso_offset_date": _DATE + _OFFSET,
        "iso_offset_time": _TIME + _OFFSET,
        "iso_offset_date_time": f"{_DATE}'T'{_TIME}{_OFFSET}",
        "iso_instant": f"{_DATE}'T'{_TIME}{_OFFSET}",
        "iso_zoned_date_time": f"{_DATE}'T'{_TIME}{_OFFSET}{_REGION}",
        "iso_date": f"{_DATE}[{_OFFSET}]",
        "iso_time": f"{_TIME}[{_OFFSET}]",
        "iso_date_time": f"{_DATE}'T'{_TIME}[{_OFFSET}{_REGION}]",
        "iso_ordinal_date": f"uuuu-DDD[{_OFFSET}]",
        "iso_week_date": f"YYYY-'W'ww-e[{_OFFSET}]",
        "rfc_1123_date_time": "[EEE, ]d MMM uuuu HH:mm[:ss] Z",
        "year": "yyyy",
        "year_month": "yyyy-MM",
        "year_month_day": "yyyy-MM-dd",
    }
    clocks = {"hour": "HH", "hour_minute": "HH:mm", "hour_minute_second": "HH:mm:ss"}
    clocks |= {f"hour_minute_second_{unit}": "HH:mm:ss.SSS" for unit in ("fraction", "millis")}
    formats |= clocks | {f"date_{name}": f"yyyy-MM-dd'T'{it}" for name, it in clocks.items()}
    dates = {"date": "yyyy-MM-dd", "ordinal_date": "yyyy-DDD", "week_date": "YYYY-'W'ww-e"}
    extended = dict(dates)
    for name, time in (("time", "HH:mm:ss.SSSZ"), ("time_no_millis", "HH:mm:ssZ")):
        extended |= {name: time, f"t_{name}": f"'T'{time}"}
        extended |= {f"{prefix}_{name}": f"{date}'T'{time}" for prefix, date in dates.items()}
    basic = {f"basic_{name}": it.replace("-", "").replace(":", "") for name, it in extended.items()}
    return formats | extended | basic


_NAMED: Final = _named_formats()


def pattern_named(name_or_pattern: str) -> Pattern:
    named = _NAMED.get(name_or_pattern[:50].lower())
    return pattern_of(name_or_pattern) if named is None else pattern_of(named, named=True)


def _text_of(parts: Parts, name_or_pattern: str) -> str:
    name, (days, nanos, _, offset_s) = name_or_pattern[:50].lower(), parts
    if name == "iso_instant" and days is not None and nanos is not None and offset_s is not None:
        utc = zoned(DateTime(days, nanos, offset_s).epoch_ns, 0)
        digits = f"{utc.nanos % 10**9:09}".removesuffix("000").removesuffix("000")
        fraction = "" if digits == "000" else f".{digits}"
        return pattern_of(f"{_DATE}'T'HH:mm:ss").format(parts_of(utc)) + f"{fraction}Z"
    text = pattern_named(name_or_pattern).format(parts)
    return text.replace("+0000", "GMT") if name == "rfc_1123_date_time" else text


def _convert_format(text: str, current: str, wanted: str = "yyyy-MM-dd") -> str | None:
    return _text_of(pattern_named(current).parse(text).parts(), wanted) if text else None


def unit_ms(unit: str | None) -> int:
    name = unit or "ms"
    if (size := _UNITS_MS.get(name) or _UNITS_MS.get(name[:20].lower())) is None:
        raise ValueError("the unit must be 'ms', 's', 'm', 'h' or 'd'")
    return size


def _convert(time: int, unit: str | None, wanted: str | None) -> int:
    return integer(split(time * unit_ms(unit), unit_ms(wanted))[0])


def _add(time: int, unit: str | None, amount: int, amount_unit: str | None) -> int:
    return integer(time + _convert(amount, amount_unit, unit))


def _at(time: int, unit: str | None, timezone: str | None) -> DateTime:
    return zoned(time * unit_ms(unit) * _MILLISECOND_NS, zone_of(timezone or "UTC"))


def _format_time(
    time: int, unit: str | None = None, pattern: str | None = None, timezone: str | None = None
) -> str:
    compiled = pattern_of(pattern or DEFAULT_PATTERN, legacy=True)
    return compiled.format(parts_of(_at(time, unit, timezone)))


def _parsed_ns(context: FunctionContext, text: str, pattern: str | None, zone: str | None) -> int:
    """A year of two digits lies in the 80 years before this one, or the 20 from it."""
    first_year = civil(context.now_ms // _UNITS_MS["d"])[0] - 80
    fields = pattern_of(pattern or DEFAULT_PATTERN, legacy=True).parse(text, first_year)
    return fields.lenient_epoch_ns(zone_of(zone or "UTC"))


def _parse_time(
    context: FunctionContext,
    text: str,
    unit: str | None = None,
    pattern: str | None = None,
    timezone: str | None = None,
) -> int | None:
    if not text.strip():
        return None
    return _convert(_parsed_ns(context, text, pattern, timezone) // _MILLISECOND_NS, "ms", unit)


def _to_zoned(
    context: FunctionContext, text: str, pattern: str | None = None, timezone: str = "UTC"
) -> DateTime:
    return zoned(_parsed_ns(context, text, pattern, timezone), zone_of(timezone))


def _from_iso(text: str) -> int:
    return integer(int(component(from_text("datetime", text), "epochMillis")))


def component_named(unit: str) -> str:
    word = unit[:20].lower()
    name = _FIELD_NAMES.get(word) or word.removesuffix("s")
    if name not in ("millisecond", "second", "minute", "hour", "day", "weekday", "month", "year"):
        raise ValueError("the unit must be 'ms', 's', 'm', 'h', 'd', 'w', 'month' or 'year'")
    return name


def _field(time: int, unit: str = "d", timezone: str = "UTC") -> Datum:
    name = component_named(unit)
    return component(_at(time, "ms", timezone), name)


def _fields(text: str | None, pattern: str | None = None) -> dict[str, Datum]:
    if text is None:
        return {}
    fields = pattern_of(pattern or DEFAULT_PATTERN).parse(text)
    days, nanos, zone, _ = fields.parts()
    numbers = {**fields.numbers, "y": fields.numbers.get("y", fields.numbers.get("u"))}
    found: dict[str, Datum] = {}
    for value, letters in (
        (None if days is None else Date(days), DATE_LETTERS),
        (None if nanos is None else LocalTime(nanos), TIME_LETTERS),
    ):
        for name, letter in letters.items():
            found[f"{name}s"] = numbers.get(letter) if value is None else component(value, name)
    found["zoneid"] = offset_text(zone) if isinstance(zone, int) and zone else zone or "UTC"
    return {name: value for name, value in found.items() if value is not None}


def duration_pattern(name_or_pattern: str) -> Pattern:
    return pattern_of(_NAMED.get(name_or_pattern[:50].lower(), name_or_pattern), named=True)


def _format_duration(duration: Duration, name_or_pattern: str) -> str:
    return format_duration(duration, duration_pattern(name_or_pattern))


def _format_temporal(value: Datum, name_or_pattern: str = "yyyy-MM-dd") -> str:
    if type(value) is Duration:
        return _format_duration(value, name_or_pattern)
    if isinstance(value, Instant):
        return _text_of(parts_of(value), name_or_pattern)
    return text_of(value)


def _declared(
    signature: str, body: Callable[..., Datum], description: str, **flags: bool
) -> Function:
    name = signature.partition("(")[0]

    @wraps(body)
    def checked(*arguments: Datum) -> Datum:
        try:
            return body(*arguments)
        except ValueError as error:
            raise argument_error(f"apoc.{name}(): {error}") from None

    return apoc(signature, checked, description, **flags)


_IN_PATTERN: Final = "unit STRING|NULL?, format STRING|NULL?, timezone STRING|NULL?"

TABLE: Final = (
    _declared(
        "date.currentTimestamp() INTEGER",
        lambda context: context.now_ms,
        "Returns the statement's time in milliseconds since 1970.",
        needs_context=True,
    ),
    _declared("date.systemTimezone() STRING", lambda: "UTC", "Returns the default time zone."),
    _declared(
        f"date.format(time INTEGER, {_IN_PATTERN}) STRING", _format_time, "Formats a timestamp."
    ),
    _declared(
        f"date.parse(time STRING, {_IN_PATTERN}) INTEGER",
        _parse_time,
        "Parses a date as a timestamp.",
        needs_context=True,
    ),
    _declared(
        "date.toISO8601(time INTEGER, unit STRING|NULL?) STRING",
        lambda time, unit=None: _format_time(time, unit, ISO_PATTERN),
        "Formats a timestamp in ISO 8601.",
    ),
    _declared(
        "date.fromISO8601(time STRING) INTEGER", _from_iso, "Parses ISO 8601 as milliseconds."
    ),
    _declared(
        "date.convert(time INTEGER, unit STRING|NULL, toUnit STRING|NULL) INTEGER",
        _convert,
        "Converts a timestamp to another unit.",
    ),
    _declared(
        "date.add(time INTEGER, unit STRING|NULL, addValue INTEGER, addUnit STRING|NULL) INTEGER",
        _add,
        "Adds an amount of time to a timestamp.",
    ),
    _declared(
        "date.field(time INTEGER, unit STRING?, timezone STRING?) INTEGER",
        _field,
        "Returns one field of a timestamp in milliseconds.",
    ),
    _declared(
        "date.fields(date STRING|NULL, pattern STRING|NULL?) MAP",
        _fields,
        "Parses a date into its fields.",
    ),
    _declared(
        "temporal.format(temporal TEMPORAL|STRING|NUMBER|BOOLEAN, format STRING?) STRING",
        _format_temporal,
        "Formats a temporal value.",
    ),
    _declared(
        "temporal.formatDuration(input DURATION, format STRING) STRING",
        _format_duration,
        "Formats a duration.",
    ),
    _declared(
        "temporal.toZonedTemporal(time STRING, format STRING|NULL?, timezone STRING?) DATETIME",
        _to_zoned,
        "Parses a date in a time zone.",
        needs_context=True,
    ),
    _declared(
        "date.convertFormat(temporal STRING, currentFormat STRING, convertTo STRING?) STRING",
        _convert_format,
        "Converts a date from one text format to another.",
    ),
)
