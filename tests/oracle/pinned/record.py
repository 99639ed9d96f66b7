"""The record: each case with the results of Neo4j, and those that are pinned.

The file is JSON Lines under xz. A line has a case, its distinct results, and for each server the
index of the result of each run.
"""

import json
import lzma
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from tests.oracle.cases import Case, Graph, Statement
from tests.oracle.pinned.results import Result
from tests.previous_release import PREVIOUS_REPORTS

__all__ = ["LAST", "NEO4J", "PINNED", "RECORD", "Entry", "read", "write"]

RECORD: Final = Path(__file__).with_name("record.jsonl.xz")
NEO4J: Final = "Neo4j"
LAST: Final = PREVIOUS_REPORTS
"""The previous release, whose results are compared but not recorded."""
PINNED: Final = "pinned"
"""The working tree, when the record was written."""


class Entry(NamedTuple):
    case: Case
    runs: dict[str, list[Result]]
    """By server. Each run had a new copy of the graph, with other CIDs."""


def read(path: Path = RECORD) -> list[Entry]:
    return [_decoded(*json.loads(line)) for line in lzma.decompress(path.read_bytes()).splitlines()]


def write(entries: Iterable[Entry], path: Path = RECORD) -> None:
    lines = (json.dumps(_encoded(entry), separators=(",", ":")) + "\n" for entry in entries)
    path.write_bytes(lzma.compress("".join(lines).encode(), preset=6 | lzma.PRESET_EXTREME))


def _encoded(entry: Entry) -> list:
    case, kept = entry.case, {server: entry.runs[server] for server in (NEO4J, PINNED)}
    results = list(dict.fromkeys(run for runs in kept.values() for run in runs))
    indexes = {server: [*map(results.index, runs)] for server, runs in kept.items()}
    statements = [(text, parameters) for text, parameters, _ in case.statements]
    return [case.topic, case.graph, statements, results, indexes]


def _decoded(topic: str, graph: list, statements: list, results: list, indexes: dict) -> Entry:
    sent = tuple(Statement(*statement) for statement in statements)
    results = [Result(*map(tuple, result)) for result in results]
    runs = {server: [results[index] for index in each] for server, each in indexes.items()}
    return Entry(Case(sent, Graph(*map(tuple, graph)), topic=topic), runs)
