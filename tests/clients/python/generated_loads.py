"""Runs generated loads with whichever client is on the path, and prints what they did."""

import json
import random
import re
import sys

from generated_frames import graph_of, outcome, rows_of
from pandas import DataFrame

from kotoba_client import Client


def scenario(db, chance):
    db.cypher("MATCH (n) DETACH DELETE n")
    for _ in range(3):
        labels, key = chance.choice([["A"], ["A", "B`"]]), chance.choice(["id", "id", ()])
        rows = DataFrame(rows_of(chance, "id"), dtype=object)
        yield outcome(db.load_nodes, rows, labels if key else ["C"], key=key)
    for _ in range(4):
        how = chance.choice([{}, {}, {"upsert": True}, {"key": "line"}])
        # 0.8.0 refuses the whole load if an end is a list.
        rows = DataFrame(
            rows_of(chance, "source", "target", "line", scalar_keys=True), dtype=object
        )
        ends = chance.choice("AAAC")
        yield outcome(db.load_edges, rows, "R", source_key=(ends, "id"), **how)
    yield graph_of(db)


if __name__ == "__main__":
    url, seed, count = sys.argv[1:]
    with Client(url) as client:
        for number in range(int(count)):
            done = json.dumps(list(scenario(client, random.Random(f"{seed} {number}"))))
            print(re.sub(r"\bb[a-z2-7]{58}\b", "CID", done))
