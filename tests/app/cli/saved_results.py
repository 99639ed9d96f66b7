"""Random Cypher results with the values and names that an import could misread."""

import random
from typing import Any

import orjson

from kotoba_client import Point, Temporal
from kotoba_client.values import to_json
from tests.app.cli.export_graphs import ID, NAMES, NEW_VALUES, VALUES

_PLAIN_NAMES = ["p.name", "count(*)", "id", "label", "source", "target", "n + 1", "p1", "version"]
_ODD_NAMES = [*NAMES, "a:b", "1", "f(a, b)", "[x IN l | x]", "# a", "a;b", "-x", "'a'", "a@b"]
_USUAL = [
    [0, 1, 2, 3, -7, 1985],
    [1.0, 2.0, 3.0, 1.234, 12.4, -0.5, 1e-05],
    [True, False],
    ["Ada", "Ben", "Smith, John", "a|b", "x;y", "id", "name", "p2", "p.name", "x y", "a@c", "b "],
    ["#1", "# note", "Total", "Total:", "(2 rows)", "Source: me", "```", "kg", "'a'", 'a\\"', "\\"],
    ["1", "2", "007", "1,5", "1.234", "true", "FALSE", "NA", "None", "2024-01-02", "yes", "1 "],
]
_RARE = [
    ["", " ", " a", "-", "=1", "'=1", "a\nb", "1,2\n3,4", "a\tb", "\ufeffa", "a\rb"],
    [1e16, 1e22, 2.0**-24, 5e-324, 0.1 + 0.2, 123456789012345.67],
    [["['a']"], ["{a", "b}"], ["NA"], ["a,1\nb,2"], ["#a", "b"]],
    [[1.234, 2.0], [], [1.5, None]],
    [Point(1, 2), Point(1.5, -2, 3)],
    [Temporal("duration", text) for text in ("PT1S", "PT36H", "PT-0.5S", "P1D")],
    [
        Temporal("datetime", f"2020-01-02T03:04{zone}")
        for zone in ("Z", "Z[UTC]", "+02:00", "+01:00[Europe/Oslo]", "+09:00[Asia/Tokyo]")
    ],
    NEW_VALUES,
    [[ID, ID]],
    *([value] for value in (*VALUES, *NEW_VALUES)),
    *([[value, value]] for value in VALUES if type(value) is not list),
]


def random_result(chance: random.Random) -> tuple[list[str], list[list[Any]]]:
    """Return columns, and rows in the API's JSON form. Most results could have a plain header."""
    names = _PLAIN_NAMES + _ODD_NAMES * (chance.random() < 0.2)
    columns = chance.sample(sorted(set(names)), chance.randint(1, 4))

    def pool() -> list[Any]:
        groups = [chance.choice(_RARE if chance.random() < 0.3 else _USUAL) for _ in range(2)]
        values = groups[0] + groups[1] * (chance.random() < 0.1)
        return chance.choices(values, k=chance.randint(1, 3)) + [None] * (chance.random() < 0.3)

    pools = [pool() for _ in columns]
    rows = [list(map(chance.choice, pools)) for _ in range(chance.randint(1, 5))]
    return columns, orjson.loads(to_json(rows))


def comparable(rows: list[Any]) -> list[bytes]:
    """Return a form of properties in which 1, 1.0 and true differ."""
    return [orjson.dumps(row, option=orjson.OPT_SORT_KEYS) for row in rows]


def expected_properties(columns: list[str], rows: list[list[Any]]) -> list[dict[str, Any]]:
    pairs = (zip(columns, row, strict=True) for row in rows)
    return [{name: value for name, value in row if value is not None} for row in pairs]
