"""Corpus: the functions and arguments that Cypher 25 has added. Neo4j 5 has none of them."""

from collections.abc import Iterator
from itertools import product
from random import Random

from cluster_core.cypher.temporal.formats import formatted
from tests.oracle import domains as d
from tests.oracle.cases import Case, Graph, single
from tests.oracle.domains import Domain, between, lists, one_of, words
from tests.oracle.functions import cases_of, each

__all__ = ["cases"]

_PREFIX = "CYPHER 25 "
_GRAPH = Graph(("CREATE (:A {x: 1})-[:T]->(:B)-[:T]->(:C)",))

_DATE_PATTERN = one_of(
    *("dd/MM/yyyy", "yyyyMMdd", "d.M.yy", "EEEE, MMMM d, y G", "EEE d LLL uuuu QQQ", "yyyy-DDD"),
    *("YYYY-'W'ww-e", "YY w EEE", "yyyy-MM-dd W F c q"),
)
_TIME_PATTERN = one_of(
    *(
        "HH:mm",
        "Hmm",
        "h:mm:ss a",
        "KK 'o''clock' a",
        "kk:mm[:ss]",
        "HHmmssSSS",
        "H:m:s.n",
        "A",
        "N",
    )
)
_ZONE_PATTERN = words("XXX VV X xx Z ZZZZZ O OOOO XXX'['VV']'")
_DURATION_PATTERN = one_of(
    *("y M d H m s", "y Q M w d", "q'q' W'w'", "HH:mm:ss.SSS", "m:s.n", "h A", "s A N", "[M] D x")
)


def cases(chance: Random) -> Iterator[Case]:
    paths = [
        single(f"{_PREFIX}MATCH p = ()-[*0..]->() RETURN {name}(p)", graph=_GRAPH, topic=name)
        for name in ("path_length", "cardinality")
    ]
    templates = [*_numbers(), *_strings(), *_lists(), *_formats(), *_constructors()]
    return cases_of(templates, paths, chance, _PREFIX)


def _numbers():
    yield from each("@(§)", "sinh cosh tanh coth ceiling ln", d.FLOAT.plus(3, 710.0, -711))
    of_items = "UNWIND § AS x RETURN "
    yield from each(of_items + "@(x)", "collect_list stdev_samp stdev_pop", d.NUMBERS.first(5))
    yield from each(of_items + "percentile_@(x, 0.3)", "cont disc", d.NUMBERS.first(5))


def _strings():
    yield "replace(§, §, 'xy', §)", d.TEXT.first(2), d.TEXT.first(4), between(0, 2)
    yield "string.indexOf(§, §)", d.TEXT.first(5), d.TEXT.first(4).plus("b")
    yield "string.join(§, §)", lists(d.TEXT, ["a", "b"], [], [None, "", "a"], ["a", 1]), d.TEXT
    yield (
        "string.regexReplace(§, §, §)",
        d.TEXT.first(2),
        words(r"(a) (,*) (?i)(B)|$ (\w)\W").plus("("),
        one_of("<$1>", "", r"\$").plus("$2"),
    )


def _lists():
    mixed = d.LIST | lists(d.ANY, list(d.EACH_TYPE.edges), [1, 1.0, None, None], [d.nan, d.nan])
    yield from each("coll.@(§)", "distinct flatten max min sort", mixed)
    yield "coll.flatten(§, §)", lists(d.LIST, [1, [2, [3, [4]], None], []]), between(0, 2)
    yield "coll.indexOf(§, §)", d.LIST, one_of(2, 1.0, [1], d.nan, {"a": 1})
    yield "coll.insert(§, §, §)", d.LIST.first(2), between(0, 3), one_of(7, [7])
    yield "coll.remove(§, §)", d.LIST.first(3), between(0, 2)
    yield "cardinality(§)", d.LIST | d.MAP


def _formats():
    yield "format(§)", d.INSTANT | d.DURATION
    yield "format(§, §)", d.DATE, _DATE_PATTERN
    yield "format(§, §)", d.LOCAL_TIME | d.TIME.first(1), _TIME_PATTERN
    yield "format(§, §)", d.DATETIME, _ZONE_PATTERN | words("z ZZZZ")
    yield "format(§, §)", d.EACH_INSTANT, words("y[-H][X] H '").plus("", "ddd", "b", "]")
    yield "format(§, §)", d.DURATION, _DURATION_PATTERN


def _written(values: Domain, patterns: Domain, *others: list[str]) -> Domain:
    """Maps of a text and its pattern."""

    def written(value, pattern):
        return {"text": formatted(value, pattern), "pattern": pattern}

    edges = [written(*it) for it in product(values.edges, patterns.edges)]
    edges += [{"text": text, "pattern": pattern} for text, pattern in others]
    return Domain(edges, lambda r: written(values.draw(r), patterns.draw(r)))


def _joined(*parts: Domain) -> Domain:
    edges = [" ".join(it) for it in zip(*(part.edges for part in parts), strict=True)]
    return Domain(edges, lambda r: " ".join(part.draw(r) for part in parts))


def _constructors():
    call = "UNWIND [§] AS x RETURN @(x.text, x.pattern)"
    dates = _written(
        d.DATE.first(3),
        _DATE_PATTERN,
        *([text, "yyyy-MM-dd"] for text in ("2023-02-30", "2023-02-32", "0000-01-01", "2023-1-1")),
        *(["Tue 2024-01-01", "E yyyy-MM-dd"], ["2024-01", "yyyy-MM"], ["2024 53 2", "Y w e"]),
    )
    times = _written(
        d.LOCAL_TIME, _TIME_PATTERN, ["24", "H"], ["0 AM", "h a"], ["9 PM", "H a"], ["9", "h"]
    )
    whole = _written(
        d.DATETIME.first(4),
        _joined(_DATE_PATTERN, _TIME_PATTERN, _ZONE_PATTERN),
        *([f"2024-10-27 2 {it}", "y-M-d H z"] for it in ("CET", "CEST", "PST", "GMT", "UTC")),
        ["2024-07-02 10 +05 Europe/Berlin", "y-M-d H X VV"],
        ["2024-07-02 +05", "y-M-d X"],
    )
    yield from each(call, "date local_datetime", dates)
    yield from each(call, "localtime zoned_time", times)
    yield from each(call, "datetime time", whole)
    durations = _written(d.DURATION.first(7), _DURATION_PATTERN, ["1 2", "d D"], ["1x2", "d-H"])
    yield from each(call, "duration", durations)
    yield from each("@(§, §)", "date duration", Domain(["2024 1"]), Domain(["y D"]))
    yield from each("@(§)", "local_time zoned_time local_datetime zoned_datetime", d.EACH_INSTANT)
    yield "duration_between(§, §)", d.DATE.first(2), d.DATETIME.first(2)
