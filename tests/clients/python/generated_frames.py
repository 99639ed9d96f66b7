"""Generated tables of nodes and edges, with the values and faults that loads must treat alike."""

import datetime as dt
from math import inf, nan

from kotoba_client import Link, LoadIncomplete, Point, Temporal

GOOD = [
    *(None, 0, 1, 1.0, -0.0, 2**63 - 1, 2.5, inf, nan, True, "", "é\n'`$x", b"\0\xff"),
    *([], [1, 2], [1, 2.5], [2**53 + 1, 2.5], ["a", 1], [nan], [dt.date(2020, 1, 1)], Point(1, 2)),
    *(dt.date(2020, 2, 29), dt.datetime(2020, 1, 1, tzinfo=dt.UTC), Temporal("duration", "P1M")),
    Link("bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje"),
]
BAD = [2**64, {"nested": 1}, [[1]], [1, None], 1j, "\ud800", "\0", {"/": "x"}, "x" * (2 << 20)]
KEYS = [*range(12), 3.0, "3", True, dt.date(2020, 1, 1)]
NAMES = ["a", "b c", "d`e", "f\\u0060", "count", "i"]


def rows_of(chance, *key_columns, scalar_keys=False):
    """Most tables have no bad value, so that their statements succeed."""
    keys = (KEYS, [None, 99]) if scalar_keys else ([*KEYS, (1, 2)], [None, 99, {"a": 1}])
    names, faults = chance.sample(NAMES, 2), chance.choice([0, 0, 0.1])

    def cell(good, bad):
        return chance.choice(bad if chance.random() < faults else good)

    return [
        {name: cell(*keys) for name in key_columns}
        | {name: cell(GOOD, BAD) for name in names if chance.random() < 0.9}
        for _ in range(chance.randrange(1, 14))
    ]


def outcome(load, *arguments, **options):
    try:
        result = load(*arguments, progress=False, **options)
    except LoadIncomplete as error:
        result = error.result
    return result.created, result.updated, [tuple(failure) for failure in result.failures]


def graph_of(db):
    """Return the nodes and edges without their CIDs. ``repr`` tells 1 from 1.0."""

    def text(entity, labels):
        return repr((sorted(labels), sorted(entity.properties.items())))

    nodes = {node.cid: text(node, node.labels) for node in db.find_nodes()}
    edges = [
        (nodes[it.source_cid], text(it, [it.label]), nodes[it.target_cid]) for it in db.find_edges()
    ]
    return sorted(nodes.values()), sorted(edges)
