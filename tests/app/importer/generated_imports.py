"""Generates imports, and prints the graph that each stores: ``generated_imports.py SEED COUNT``.

It runs with the importer of any release, and needs no server. The files mix the names that may
imply a role, and some commands map columns by hand. The first line is the importer's location.
"""

import json
import random
import sys
import tempfile
from contextlib import chdir, closing
from pathlib import Path

from cluster_core.errors import RequestError
from cluster_core.graph.model.values import properties_from_json
from kotoba_server import importer
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.model.rows import BadRow, EdgeRow, NodeRow
from kotoba_server.importer.model.sources import BadSource
from kotoba_server.importer.options import ImportOptions
from kotoba_server.importer.planning.inputs import sources_of
from kotoba_server.importer.reading import Reading

ENDS = [
    *(("source", "target"), ("from", "to"), ("Source", "Target"), ("From", "To"), ("src", "dst")),
    *(("source_id", "target_id"), ("fromId", "toId"), ("start", "end"), ("subject", "object")),
    *(("source_name", "target_name"), ("entity1_id", "entity2_id"), ("a", "b")),
]
TYPES = ["type", "label", "Type", "relation", "relationType", "rel_type", "predicate"]
VALUES = [{"km": 4}, {"born": "1815-12-10"}, {"tags": ["x"]}, {"source": "web"}, {"note": ""}]
NESTED = [{"style": {}}, {"address": {"town": "Oslo"}}, {"position": {"x": 1, "y": 2}}]


def some(rng, items, most):
    return rng.sample(items, rng.randint(0, most))


def elements(rng):
    """Return nodes, edges, and mappings that a user may have added."""
    ids = rng.choice([["p", "q", "r"], [0, 1, 2], [1, 2, 3], [1990, 1991, 1992]])
    key = rng.choice(["id", "id", "id", "name", "node_id"])
    labels = rng.choice([{}, {}, {"labels": ["Town"]}, {"label": "Town"}, {"type": "Town"}])
    extra = {k: v for one in some(rng, VALUES, 2) for k, v in one.items()}
    nested = rng.choice([{}, {}, {}, *NESTED])
    wrapper = rng.choice([None, None, None, "properties", "data", "attributes", "metadata"])
    pairs = rng.sample(ENDS[:5] if rng.random() < 0.3 else ENDS, rng.randint(1, 3))
    types = some(rng, TYPES, 3)
    inner_types = some(rng, TYPES, 1) if wrapper else []

    def element(fields, inner):
        return fields | nested | ({wrapper: extra | inner} if wrapper else extra | fields)

    def edge(place):
        fields = {name: f"T{number}" for number, name in enumerate(types)}
        for shift, (start, end) in enumerate(pairs):
            fields |= {start: ids[(place + shift) % 3], end: ids[(place + shift + 1) % 3]}
        return element(fields, dict.fromkeys(inner_types, "INNER"))

    columns = [f"{name}=:IGNORE" for name in nested]
    offers = [f"{key}={key}:ID", *(f"{name}=other" for name in extra)]
    offers += [f"{name}={spec}" for name in types[:1] for spec in (":TYPE", ":IGNORE", "kind")]
    offers += [f"{name}=:LABEL" for name in labels]
    offers += [f"{name}=:IGNORE" for name in pairs[-1]]
    nodes = [element({key: name} | labels, {}) for name in ids]
    return nodes, list(map(edge, range(3))), columns + some(rng, offers, 1), pairs


def lines(objects):
    return "".join(json.dumps(one) + "\n" for one in objects)


def table(objects):
    rows = [objects[0], *(one.values() for one in objects)]
    return "".join(",".join(str(cell).replace(",", "") for cell in row) + "\n" for row in rows)


def graph_file(rng):
    nodes, edges, columns, _ = elements(rng)
    if rng.random() < 0.2:
        nodes = {str(next(iter(node.values()))): node for node in nodes}
    content = {"nodes": nodes, rng.choice(["links", "edges", "relationships"]): edges}
    content |= rng.choice([{}, {}, {"relations": [{"n": 1}]}, {"entities": [{"n": 1}]}])
    options = {"nodes": ["N=g.json"], "edges": rng.choice([[], ["R=g.json"], ["g.json"]])}
    return {"g.json": json.dumps(content)}, options | {"columns": columns}


def separate_tables(rng):
    """The arrays of a graph, chosen by name or split into files."""
    nodes, edges, columns, pairs = elements(rng)
    if rng.random() < 0.4:
        columns += [f"{pairs[0][0]}=:START_ID", f"{pairs[0][1]}=:END_ID"]
    first, second = rng.choice([("nodes", "edges"), ("entities", "relations")])
    files, node_file, edge_file = rng.choice(
        [
            (
                {"g.json": json.dumps({first: nodes, second: edges})},
                rng.choice([f"g.json#{first}", f"g.json#{first}", "g.json"]),
                f"g.json#{second}",
            ),
            ({"n.jsonl": lines(nodes), "e.jsonl": lines(edges)}, "n.jsonl", "e.jsonl"),
            ({"n.csv": table(nodes), "e.csv": table(edges)}, "n.csv", "e.csv"),
        ]
    )
    edge_file = rng.choice(["", "R="]) + edge_file
    return files, {"nodes": [node_file], "edges": [edge_file], "columns": columns}


def rows_of_both_kinds(rng):
    """Each object is a node and an edge. Some have further values that are named like ends."""
    (start, end), (first, second) = rng.sample(ENDS, 2)
    objects = [{"id": n, start: n, end: (n + 1) % 3} for n in range(3)]
    objects[rng.randrange(3)] |= rng.choice([{}, {first: 2001, second: 2005}])
    edges = rng.choice([[], ["R=m.jsonl"], ["R=m.jsonl"]])
    return {"m.jsonl": lines(objects)}, {"nodes": ["N=m.jsonl"], "edges": edges}


def given_header(rng):
    """Rows below comments, or rows that begin like one."""
    delimiter = rng.choice(", \t;")
    above, options = rng.choice(
        [
            ("#stop_a~stop_b~minutes\n", {"skip_lines": 1}),
            ("#stop_a~stop_b~minutes\n", {"comment": "#"}),
            ("#stop_a~stop_b~minutes\n", {"comment": "none"}),
            ("# A graph of the stops in town\n", {}),
            ("#1~2~3\n", {}),
            ("#ff0000~red~7\n", {}),
            ("#python~ada~often\n", {}),
            ("#python~ada~often\n#rust~ben~never\n", {}),
            ("", {}),
        ]
    )
    is_text = "python" in above
    rows = "ada~cy~once\ncy~ben~twice\n" if is_text else "1~2~5\n2~3~7\n"
    files = {"e.txt": (above + rows).replace("~", delimiter)}
    options |= {"edge_header": "source,target,n", "infer_types": rng.random() < 0.5}
    return files, options | {"edges": ["R=e.txt"], "create_missing_nodes": True}


def stored(options):
    """Return the nodes and the edges, or None if the command is refused or a row fails.

    Releases differ in their default for types, so it is given.
    """
    rows = []
    try:
        for source in sources_of(ImportOptions(**{"infer_types": False} | options)):
            with closing(Reading(source)) as reading:
                rows += reading
        if any(isinstance(row, BadRow) for row in rows):
            return None
        for row in rows:
            properties_from_json(row.properties)
    except BadSource, CommandFailed, RequestError:
        return None
    nodes = [(row.key, [row.labels, row.properties]) for row in rows if isinstance(row, NodeRow)]
    edges = [row for row in rows if isinstance(row, EdgeRow)]
    ends = {key for edge in edges for key in (edge.source, edge.target)}
    known = {key: key for key in ends if options.get("create_missing_nodes")} | dict(nodes)
    if not ends <= known.keys():
        return None
    return {
        "nodes": [node for _, node in nodes],
        "edges": [[known[e.source], e.label, known[e.target], e.properties] for e in edges],
    }


def main(seed, count):
    print(importer.__file__)
    kinds = [graph_file] * 4 + [separate_tables] * 3 + [rows_of_both_kinds, given_header]
    with tempfile.TemporaryDirectory() as home:
        for number in range(count):
            rng = random.Random(f"{seed} {number}")
            files, options = (kind := rng.choice(kinds))(rng)
            (folder := Path(home, str(number))).mkdir()
            for name, content in files.items():
                (folder / name).write_text(content)
            with chdir(folder):
                case = {"kind": kind.__name__, "files": files, "options": options}
                print(json.dumps(case | {"graph": stored(options)}))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
