"""``apoc.date`` and ``apoc.temporal``: timestamps, and dates as text in Java's patterns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.declaration import apoc
from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.temporal.components import Parts, parts_of
from cluster_core.cypher.temporal.patterns import Pattern, pattern_of
from cluster_core.cypher.values import Datum
from cluster_core.graph.model.temporal import DateTime, zoned

__all__ = ["TABLE"]

_DATE: Final = "uuuu-MM-dd"
_TIME: Final = "HH:mm[:ssf]"
_OFFSET: Final = "XXXXX"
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


def _pattern(name_or_pattern: str) -> Pattern:
    named = _NAMED.get(name_or_pattern[:50].lower())
    return pattern_of(name_or_pattern) if named is None else pattern_of(named, named=True)


def _text_of(parts: Parts, name_or_pattern: str) -> str:
    name, (days, nanos, _, offset_s) = name_or_pattern[:50].lower(), parts
    if name == "iso_instant" and days is not None and nanos is not None and offset_s is not None:
        utc = zoned(DateTime(days, nanos, offset_s).epoch_ns, 0)
        digits = f"{utc.nanos % 10**9:09}".removesuffix("000").removesuffix("000")
        fraction = "" if digits == "000" else f".{digits}"
        return pattern_of(f"{_DATE}'T'HH:mm:ss").format(parts_of(utc)) + f"{fraction}Z"
    text = _pattern(name_or_pattern).format(parts)
    return text.replace("+0000", "GMT") if name == "rfc_1123_date_time" else text


def _convert_format(text: str, current: str, wanted: str = "yyyy-MM-dd") -> str | None:
    return _text_of(_pattern(current).parse(text).parts(), wanted) if text else None


def _declared(
    signature: str, body: Callable[..., Datum], description: str, **flags: bool
) -> Function:
    name = signature.partition("(")[0]

    def checked(*arguments: Datum) -> Datum:
        try:
            return body(*arguments)
        except ValueError as error:
            raise argument_error(f"apoc.{name}(): {error}") from None

    return apoc(signature, checked, description, **flags)


TABLE: Final = (
    _declared(
        "date.convertFormat(temporal STRING, currentFormat STRING, convertTo STRING?) STRING",
        _convert_format,
        "Converts a date from one text format to another.",
    ),
)
