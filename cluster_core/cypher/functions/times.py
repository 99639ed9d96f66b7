"""Temporal functions. The current time is constant during a statement."""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cluster_core.cypher.errors import CypherError, argument_error, type_error
from cluster_core.cypher.functions.signatures import Function, FunctionContext, Meter
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.temporal import arithmetic, constructors, formats
from cluster_core.cypher.values import KINDS, Datum, Kind
from cluster_core.graph.model.temporal import TEMPORAL_TYPES, Duration, Instant, from_text, zoned
from cluster_core.graph.model.temporal.types import SECOND_NS
from cluster_core.graph.model.temporal.zones import zone_from_text

__all__ = ["TABLE"]

_MILLISECOND_NS: Final = 10**6
_IMPLIED: Final = "DEFAULT_TEMPORAL_ARGUMENT"
"""Neo4j's name for a default that no literal expresses, such as the current time."""


def _function(
    name: str,
    takes: Mapping[str, Kind],
    gives: Kind,
    make: Callable[..., Datum],
    *default_texts: str,
    needs_context: bool = False,
    takes_null: bool = False,
) -> Function:
    def body(*arguments: Datum) -> Datum:
        try:
            return make(*arguments)
        except constructors.MissingPart as error:
            raise type_error(f"{name}(): {error}") from None
        except ValueError as error:
            raise argument_error(f"{name}(): {error}").about("temporal value") from None

    return Function(
        name,
        tuple(takes.values()),
        gives,
        len(default_texts),
        argument_names=tuple(takes),
        default_texts=default_texts,
        body=body,
        needs_context=needs_context,
        takes_null=takes_null,
    )


def _parsed(name: str, text: Datum, pattern: str | None) -> Datum:
    if type(text) is not str:
        raise type_error(f"{name}() takes a pattern only with a string")
    try:
        return from_text(name, text) if pattern is None else formats.parsed(name, text, pattern)
    except ValueError as error:
        refusal = CypherError("SyntaxError", "InvalidArgumentValue", f"{name}(): {error}")
        raise refusal.about("temporal value") from None


def _of_instants(name: str) -> Iterator[Function]:
    def make(context: FunctionContext, source: Datum = None, pattern: str | None = None) -> Datum:
        now_ns = context.now_ms * _MILLISECOND_NS
        if source is None:
            return constructors.now(name, now_ns)
        if type(source) is str or pattern is not None:
            return _parsed(name, source, pattern)
        return (constructors.from_map if type(source) is dict else constructors.converted)(
            name, source, now_ns
        )

    def now(context: FunctionContext, zone: str = "Z") -> Instant:
        return constructors.now(name, context.now_ms * _MILLISECOND_NS, zone_from_text(zone))

    def truncate(context: FunctionContext, unit: str | None, *rest: Datum) -> Instant | None:
        now_ns = context.now_ms * _MILLISECOND_NS
        value: Datum = rest[0] if rest else zoned(now_ns, 0)
        fields: Datum = rest[1] if len(rest) > 1 else None
        if unit is None or value is None:
            return None
        return constructors.truncated(name, unit, value, fields or {}, now_ns)

    gives = KINDS[TEMPORAL_TYPES[name]]
    takes = {"input": Kind.STRING | Kind.MAP | Kind.INSTANT, "pattern": Kind.STRING}
    yield _function(name, takes, gives, make, _IMPLIED, _IMPLIED, needs_context=True)
    for clock in ("transaction", "statement", "realtime"):
        yield _function(
            f"{name}.{clock}", {"timezone": Kind.STRING}, gives, now, _IMPLIED, needs_context=True
        )
    takes = {"unit": Kind.STRING, "input": Kind.INSTANT, "fields": Kind.MAP}
    yield _function(
        f"{name}.truncate",
        takes,
        gives,
        truncate,
        _IMPLIED,
        "null",
        needs_context=True,
        takes_null=True,
    )


def _duration(source: Datum, pattern: str | None = None) -> Datum:
    if type(source) is str or pattern is not None:
        return _parsed("duration", source, pattern)
    return source if type(source) is Duration else constructors.duration_from_map(source)


def _format(meter: Meter, value: Instant | Duration, pattern: str | None = None) -> str:
    if pattern is None:
        return text_of(value)
    meter.charge(len(pattern))
    try:
        return formats.formatted(value, pattern)
    except ValueError as error:
        raise argument_error(f"format(): {error}") from None


_TWO: Final = {"from": Kind.INSTANT, "to": Kind.INSTANT}

TABLE: Final = (
    *(each for name in TEMPORAL_TYPES if name != "duration" for each in _of_instants(name)),
    _function(
        "datetime.fromEpoch",
        {"seconds": Kind.INTEGER, "nanoseconds": Kind.INTEGER},
        Kind.DATETIME,
        lambda seconds, nanos: zoned(seconds * SECOND_NS + nanos, 0),
    ),
    _function(
        "datetime.fromEpochMillis",
        {"milliseconds": Kind.INTEGER},
        Kind.DATETIME,
        lambda millis: zoned(millis * _MILLISECOND_NS, 0),
    ),
    _function(
        "duration",
        {"input": Kind.STRING | Kind.MAP | Kind.DURATION, "pattern": Kind.STRING},
        Kind.DURATION,
        _duration,
        _IMPLIED,
    ),
    Function(
        "format",
        (Kind.TEMPORAL, Kind.STRING),
        Kind.STRING,
        1,
        body=_format,
        is_metered=True,
        argument_names=("value", "pattern"),
    ),
    _function("duration.between", _TWO, Kind.DURATION, arithmetic.between),
    _function("duration.inMonths", _TWO, Kind.DURATION, arithmetic.in_months),
    _function("duration.inDays", _TWO, Kind.DURATION, arithmetic.in_days),
    _function("duration.inSeconds", _TWO, Kind.DURATION, arithmetic.in_seconds),
    Function(
        "timestamp", (), Kind.INTEGER, body=lambda context: context.now_ms, needs_context=True
    ),
)
