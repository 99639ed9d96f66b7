"""Corpus: every built-in function, aggregate and operator.

A template has a ``§`` for each argument. Every seed tries all combinations of the arguments' edge
values, and each argument with null and with wrong types. Random ordinary values are mixed in.
"""

import zlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from random import Random
from typing import Any, Final

from tests.oracle import domains as d
from tests.oracle.cases import Case, Graph, Statement, single
from tests.oracle.domains import Domain, between, lists, one_of, words

__all__ = ["Call", "cases", "cases_of", "each"]

_COLUMN_ROWS: Final = 70
"""Enough for the array kernels."""
_FORMS: Final = ("literal",) * 2 + ("entry",) * 47 + ("parameter",)
"""Neo4j checks the type of a literal or a parameter when it plans, which is slow. Entries of a map
share a plan, and are checked when it runs."""
_INSTANTS: Final = ("date", "localtime", "time", "localdatetime", "datetime")
_GRAPH: Final = Graph(("CREATE (:A:B {x: 1, y: 2})-[:T {k: 'v'}]->(:C)",))


class Call(Statement):
    """A statement that was made from a template, which is the topic of its case."""

    arguments: Sequence[Sequence[Any]]
    """For each row of the result."""


def cases(chance: Random) -> Iterator[Case]:
    subjects = (
        _operators,
        _numbers,
        _strings,
        _collections,
        _aggregates,
        _constructors,
        _times,
        _points,
    )
    templates = [template for subject in subjects for template in subject()]
    return cases_of(templates, _on_elements(), chance)


def cases_of(templates, others: Iterable[Case], chance: Random, preamble="") -> Iterator[Case]:
    """A template is a text followed by a domain for each argument."""
    fixed = [*others, *(case for template in templates for case in _edges(preamble, *template))]
    chance.shuffle(fixed)
    drawable = [row for row in templates if row[1:] and all(domain.draw for domain in row[1:])]
    while True:
        yield from fixed[-5:]
        del fixed[-5:]
        text, *domains = chance.choice(drawable)
        form = (
            "column" if "RETURN" not in text and chance.random() < 0.05 else chance.choice(_FORMS)
        )
        count = _COLUMN_ROWS if form == "column" else 1
        rows = [[domain.draw(chance) for domain in domains] for _ in range(count)]
        yield _case(preamble, text, form, rows)


def _edges(preamble: str, template: str, *domains: Domain) -> Iterator[Case]:
    rows = list(product(*(domain.edges for domain in domains)))
    for place, value in product(range(len(domains)), d.SOME_TYPES.edges):
        rows.append((*rows[0][:place], value, *rows[0][place + 1 :]))
    for row in rows:  # the form does not depend on the seed, so that recordings serve all seeds
        form = _FORMS[zlib.crc32(repr((template, row)).encode()) % len(_FORMS)]
        yield _case(preamble, template, form, [row])


def _case(preamble: str, template: str, form: str, rows: Sequence[Sequence[Any]]) -> Case:
    text = template if "RETURN" in template else f"RETURN {template} AS v"
    maps = [d.parameter(dict(zip("abcdef", row, strict=False))) for row in rows]
    prefix, parameters = {
        "literal": ("", None),
        "parameter": ("$", maps[0]),
        "entry": ("$row.", {"row": maps[0]}),
        "column": ("row.", {"rows": maps}),
    }[form]
    for name, value in zip(maps[0], rows[0], strict=True):
        text = text.replace("§", prefix + name if prefix else f"({d.literal(value)})", 1)
    text = preamble + "UNWIND $rows AS row " * (form == "column") + text
    call = Call(text, parameters, ordered=True)
    call.arguments = rows
    return Case((call,), topic=template)


def each(template: str, names: str, *domains: Domain):
    """Yield the template with each of the names in place of ``@``."""
    return ((template.replace("@", name), *domains) for name in names.split())


def _operators():
    yield from each("§ @ §", "+ - * / % ^", d.NUMBER, d.NUMBER)
    yield from each("§ @ §", "+ ||", d.EACH_TYPE, d.EACH_TYPE)
    yield from each("§ @ §", "- * /", d.SOME_TYPES, d.SOME_TYPES)
    yield from each("@§", "- +", d.NUMBER | d.DURATION)
    yield "'' + §", d.REAL
    comparisons = "WITH § AS a, § AS b RETURN a = b, a <> b, a < b, a <= b, a > b, a >= b"
    for domain in (
        d.NUMBER,
        d.TEXT,
        d.LIST,
        d.MAP,
        d.DATETIME,
        d.TIME,
        d.DURATION,
        d.CARTESIAN,
        d.EACH_TYPE,
    ):
        yield comparisons, domain, domain
        yield "UNWIND § AS x RETURN x ORDER BY x", lists(domain, list(domain.edges))
    yield "§ < § <= §", *[between(0, 2)] * 3
    yield from each("§ @ §", "AND OR XOR", d.TRUTH, d.TRUTH)
    yield "NOT §", d.TRUTH.plus([])
    for template in (
        "6 / § > 2 @ §",
        "NOT (6 / § > 2 @ §)",
        "UNWIND [§] AS i WITH i WHERE 6 / i > 2 @ § RETURN i",
    ):
        yield from each(template, "AND OR XOR", one_of(1, 0, 6), d.TRUTH)
    yield "§ IN §", d.LIST.plus(1, 1.0, None, d.nan, {"a": None}), d.LIST
    yield "CASE § WHEN § THEN 1 WHEN IS NULL THEN 2 WHEN > 1 THEN 3 END", d.SOME_TYPES, d.SOME_TYPES
    yield "CASE WHEN § THEN 1 ELSE 2 END", d.TRUTH
    yield from each("@(§, §)", "coalesce nullIf", *[one_of(1, 1.0, None, [None], d.nan)] * 2)
    yield "§ IS NULL", d.EACH_TYPE
    for name in (
        "INT!",
        "FLOAT | STRING",
        "LIST<INT!>",
        "PROPERTY VALUE",
        "MAP",
        "ZONED TIME",
        "NULL",
    ):
        yield f"§ IS :: {name}", d.EACH_TYPE | d.LIST


def _numbers():
    yield from each("@(§)", "abs sign isNaN ceil floor round sqrt exp log log10", d.REAL)
    yield from each("@(§)", "sin cos tan cot asin acos atan haversin degrees radians", d.REAL)
    yield "atan2(§, §)", d.FLOAT, d.FLOAT
    yield "round(§, §)", d.REAL, between(0, 2).plus(1.9, 500)
    modes = words("UP DOWN CEILING FLOOR HALF_UP HALF_DOWN HALF_EVEN").plus("up", "UNNECESSARY")
    yield "round(§, §, §)", d.FLOAT.first(5).plus(-2.345), one_of(0, 2), modes
    yield (
        "[e(), pi(), 0 <= rand() < 1, size(randomUUID()), timestamp() > 0, file(), linenumber()]",
    )
    for suffix in "", "OrNull":
        yield from each(f"to@{suffix}(§)", "Integer Float Boolean", d.NUMERAL | d.REAL)
    yield from each("to@(§)", "Integer Float", d.PADDED)
    yield from each("@(§)", "toString toStringOrNull valueType", d.ANY | d.REAL)
    mixed = lists(d.EACH_TYPE, list(d.EACH_TYPE.edges), ["1", "true", "1.5"], [d.inf], ["1e19"])
    yield from each(
        "@(§)", "toIntegerList toFloatList toBooleanList toStringList valueType", mixed | d.LIST
    )
    yield from each("vector.similarity.@(§, §)", "cosine euclidean", d.VECTOR, d.VECTOR)


def _strings():
    yield from each("@(§)", "toLower lower toUpper upper reverse normalize", d.UNICODE)
    yield from each("@(§)", "size char_length character_length isEmpty", d.UNICODE)
    for template in "normalize(§, @)", "§ IS @ NORMALIZED":
        yield from each(template, "NFC NFD NFKC NFKD", d.UNICODE)
    yield from each("@(§)", "trim ltrim rtrim btrim", d.PADDED)
    yield from each("@(§, §)", "ltrim rtrim btrim split", d.TEXT, d.TEXT)
    yield from each(
        "trim(@ § FROM §)",
        "LEADING TRAILING BOTH",
        one_of("a", "😀").plus("", "a,"),
        d.TEXT.first(3),
    )
    yield "split(§, §)", d.TEXT, lists(d.TEXT, [",", "b"], [], [""], [",", ""], [",", ",,"], [None])
    yield from each("@(§, §)", "left right substring", d.TEXT.first(5), d.INDEX)
    yield "substring(§, §, §)", d.TEXT.first(2), d.INDEX, d.INDEX
    yield "replace(§, §, §)", d.TEXT, d.TEXT.first(4), one_of("$0", "")
    for operator in "STARTS WITH", "ENDS WITH", "CONTAINS":
        yield f"§ {operator} §", d.TEXT, d.TEXT
    yield "§ =~ §", d.UNICODE, words(r"a.* (?i)[a-z]+ . \w+ \p{L}* (?s)a.b").plus("(")


def _collections():
    yield from each("@(§)", "head last tail size reverse isEmpty", d.LIST)
    yield from each("@(§)", "keys properties isEmpty", d.MAP)
    for template in "§[§]", "§[§..]", "§[..§]":
        yield template, d.LIST.first(3), d.INDEX
    yield "§[§..§]", d.LIST.first(1), d.INDEX, d.INDEX
    yield "§[§]", d.MAP, words("a A")
    yield "§.a", d.MAP
    yield "WITH § AS m RETURN m {.a, c: 1} AS v, m {.*, a: 0} AS w", d.MAP
    yield from each("§ @ §", "+ ||", d.LIST.first(4), d.LIST)
    yield "range(§, §)", between(-3, 3), between(-3, 3)
    yield "range(§, §, §)", between(-3, 3), between(-3, 3), one_of(2, -1, -5).plus(0, d.INT_MAX)
    yield from each(
        "@(x IN § WHERE x > 1)", "all any none single", d.LIST.plus([2, None], [2, None, 2])
    )
    yield from each(
        "@(x IN § WHERE 2 / x > 1)", "all any none single", one_of([1, 1, 2, 0], [0, 1, 2])
    )
    yield "[x IN § WHERE x > 1 | [x]]", d.LIST
    yield "reduce(total = 0, x IN § | total + x)", d.LIST


def _aggregates():
    of_items = "UNWIND § AS x RETURN "
    mixed = d.NUMBERS | lists(d.DURATION, d.DURATION.edges[:6], [1, d.DURATION.edges[0]])
    for call in "@(x)", "@(DISTINCT x)":
        yield from each(of_items + call, "sum avg", mixed)
        yield from each(of_items + call, "stDev stDevP", d.NUMBERS)
        anything = lists(d.ANY, *(list(domain.edges) for domain in (d.EACH_TYPE, d.LIST, d.MAP)))
        yield from each(of_items + call, "count collect min max", mixed | anything)
    yield from each(of_items + "x > 2 AS k, @(x) ORDER BY k", "sum avg stDev", d.NUMBERS)
    shares = Domain([0.5, 0, 1, 0.3, 1.1], lambda chance: chance.randrange(101) / 100)
    yield from each(of_items + "percentile@(x, §)", "Cont Disc", d.NUMBERS, shares)


def _constructors():
    yield from each("@(§)", "date localdatetime datetime", d.DATE_TEXT)
    yield from each("@(§)", "localtime time", d.TIME_TEXT)
    yield from each("@('2015-07-21T' + §)", "localdatetime datetime", d.TIME_TEXT)
    yield "duration(§)", d.DURATION_TEXT
    year = Domain([2024, 2021, -1, 10**9], between(1980, 2040).draw)
    yield "date({year: §, month: §, day: §})", year, between(1, 12), between(1, 28)
    yield "date({year: §, week: §, dayOfWeek: §})", year, between(1, 52), between(1, 7)
    yield "date({year: §, quarter: §, dayOfQuarter: §})", year, between(1, 4), between(1, 90)
    yield "date({year: §, ordinalDay: §})", year, between(1, 365)
    yield "time({hour: §, minute: §, timezone: §})", between(0, 23), between(0, 59), d.OFFSET
    fraction = "localtime({hour: 1, minute: 2, second: 3, millisecond: §, @: §})"
    yield from each(fraction, "microsecond nanosecond", between(0, 999), between(0, 999))
    yield "datetime({year: 2024, timezone: §})", d.ZONE_TEXT
    yield (
        "datetime({year: 2024, month: §, day: §, hour: 2, timezone: §})",
        one_of(3, 10),
        one_of(27, 31),
        d.ZONE,
    )
    yield from each("datetime({epoch@: §, timezone: §})", "Seconds Millis", d.INTEGER, d.ZONE)
    yield "datetime.fromEpoch(§, §)", d.INTEGER, between(0, 999_999_999)
    yield "datetime.fromEpochMillis(§)", d.INTEGER
    keys = words("""
        year YEAR month year,day year,hour year,month,week year,month,day,hour hour minute
        hour,second hour,nanosecond year,month,day,minute years epochSeconds,nanosecond
        epochMillis,year epochSeconds,epochMillis year,week,weekDay weekYear,week
        year,quarter,quarterDay year,other
    """)
    maps = Domain([{}, *(dict.fromkeys(names.split(","), 2) for names in keys.edges)])
    for name in _INSTANTS:
        yield f"{name}(§)", maps
        yield f"{name}(§)", d.INSTANT
        yield from each(name + "({@: §})", "date time datetime", d.EACH_INSTANT)
        yield f"{name}({{datetime: §, timezone: §}})", d.TIMESTAMP, d.OFFSET.first(2)
        yield from each(
            f"valueType({name}.@(§))", "realtime statement transaction", d.ZONE.first(1)
        )
    yield "datetime({datetime: §, hour: 2, timezone: §})", d.TIMESTAMP, d.ZONE
    yield "time({time: §, timezone: §})", d.TIMED, d.OFFSET.first(2)
    yield from each(
        "@({date: §, time: §})",
        "datetime localdatetime",
        d.DATED.first(2) | d.DATE.first(2),
        d.TIMED,
    )
    fields = "year month day week dayOfWeek quarter dayOfQuarter ordinalDay"
    yield from each("date({date: §, @: 2})", fields, d.DATE)
    fields = "month hour minute second millisecond microsecond nanosecond"
    yield from each("datetime({datetime: §, @: 2})", fields, d.TIMESTAMP)
    units = "years quarters months weeks days hours minutes seconds "
    units += "milliseconds microseconds nanoseconds"
    yield from each("duration({@: §})", units, (d.INTEGER | d.FLOAT.first(5)).plus(0.1, -1.7))
    yield "duration({months: §, days: §, seconds: §})", *[d.INTEGER.first(1) | d.FLOAT.first(2)] * 3
    yield "duration(§)", Domain([{}, {"day": 1}, {"DAYS": 1}])


def _times():
    yield from each("§ @ §", "+ -", d.INSTANT | d.DURATION, d.DURATION)
    for domain in d.DATE, d.LOCAL_DATETIME, d.DATETIME:
        yield from each("§ @ §", "+ -", domain, d.DURATION)
        yield "duration.between(§, §)", domain, domain
    yield from each("§ @ §", "* /", d.DURATION, d.INTEGER.first(4) | d.FLOAT.first(5))
    yield from each("duration.@(§, §)", "between inMonths inDays inSeconds", d.INSTANT, d.INSTANT)
    long = words("month millennium century decade year weekYear quarter week day")
    short = words("hour day minute second millisecond microsecond")
    for name in _INSTANTS:
        units = (long | short).plus("nanosecond", "DAY", "days")
        yield f"{name}.truncate(§, §)", Domain(units.edges), d.EACH_INSTANT
        fields = Domain(
            [
                {},
                {"day": 2},
                {"dayOfWeek": 2},
                {"minute": 2},
                {"nanosecond": 2},
                {"millisecond": 2},
                {"timezone": "+05:00"},
            ]
        )
        yield (
            f"{name}.truncate(§, §, §)",
            words("day week millisecond microsecond"),
            Domain(d.DATETIME.edges[3:4]),
            fields,
        )
    yield from each("@.truncate(§, §)", "date datetime", long, d.DATED)
    yield from each("@.truncate(§, §)", "time localdatetime datetime", short, d.TIMESTAMP)
    for names, domain in (
        ("year quarter month week weekYear day ordinalDay", d.DATED),
        (
            "dayOfWeek weekDay dayOfQuarter quarterDay",
            d.DATED,
        ),
        ("hour minute second millisecond microsecond nanosecond", d.TIMED),
        ("timezone offset offsetMinutes offsetSeconds", d.DATETIME | d.TIME),
        ("epochSeconds epochMillis", d.DATETIME.plus(d.LOCAL_DATETIME.edges[0])),
        ("years quarters months weeks days hours minutes seconds milliseconds", d.DURATION),
        ("microseconds nanoseconds quartersOfYear monthsOfYear monthsOfQuarter", d.DURATION),
        ("daysOfWeek minutesOfHour secondsOfMinute millisecondsOfSecond", d.DURATION),
        ("microsecondsOfSecond nanosecondsOfSecond", d.DURATION),
    ):
        yield from each("§.@", names, domain)


def _points():
    yield "point({x: §, y: §})", d.NUMBER, d.FLOAT.first(2)
    yield (
        "point({longitude: §, latitude: §})",
        between(-180, 180).plus(540, -360, 725.5),
        between(-90, 90),
    )
    keys = words("""
        x,y x,y,z x X,Y longitude,latitude longitude,latitude,height longitude,latitude,z x,y,height
        x,latitude x,y,longitude,latitude x,y,other
    """)
    systems = [{}, {"crs": None}, {"other": None}, {"crs": "cartesian", "srid": 7203}]
    systems += [{"crs": name} for name in ("cartesian", "Cartesian-3D", "WGS-84", "wgs-84-3d", "a")]
    systems += [{"srid": srid} for srid in (4326, 9157, 1, 7203.0)]
    coordinates = [{key: n for n, key in enumerate(names.split(","))} for names in keys.edges]
    yield "point(§)", Domain([axes | system for axes, system in product(coordinates, systems)])
    yield from each("§.@", "x y z longitude latitude height crs srid X", d.POINT)
    yield "point.distance(§, §)", d.POINT, d.POINT
    for domain in d.CARTESIAN, d.GEOGRAPHIC, d.ELEVATED:
        yield "point.distance(§, §)", domain, domain
        yield "point.withinBBox(§, §, §)", domain, domain, domain


def _on_elements() -> Iterator[Case]:
    names = words("""
        labels type startNode endNode nodes relationships length properties point size isEmpty
        valueType toString toStringOrNull toIntegerOrNull head count collect min
    """)
    templates = [f"{name}(§)" for name in names.edges]
    templates += ["size(keys(§))", "valueType(id(§))", "valueType(elementId(§))", "§['x']", "§:A"]
    templates += ["§ = n", "§ <= §", "§ IN [n, r, p]", "[1] + §", "exists((n)-->()) AND § IS NULL"]
    for template, value, form in product(
        templates, ("n", "r", "p", "null", "1"), ("§", "{a: §}.a")
    ):
        source = f"MATCH p = (n:A)-[r]->() WITH *, {form.replace('§', value)} AS e"
        yield single(
            f"{source} RETURN {template.replace('§', 'e')} AS v", graph=_GRAPH, topic=template
        )
