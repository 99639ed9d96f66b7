"""The benchmark's statements: one for each built-in name, and some that combine several.

``functions.toml`` and ``procedures.toml`` have blocks, each under the name of its group:

| Key | Meaning |
| --- | --- |
| ``frame`` | A statement in which ``@`` stands for a call. Without it, a line is the statement. |
| ``calls`` | One on each line, named by its first call. ``{{a,b}}`` makes a line for each word. |
| ``before``, ``after`` | Statements around each run, which are not timed |
| ``rollback`` | Each run is a transaction that is rolled back. |
| ``variant`` | A further use of names that have a statement elsewhere |

``$rows`` is the size of the graph.
"""

import re
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster_core.cypher.functions.aliases import ALIASES
from cluster_core.cypher.procedures.registry import PROCEDURES

__all__ = ["STATEMENTS", "Statement"]

_ALTERNATIVES: Final = re.compile(r"\{\{([\w.,]+)\}\}")
_PROCEDURE: Final = re.compile(r"CALL [\w.]+")
_FUNCTION: Final = re.compile(r"[\w.]+(?=\()")
_ALGORITHM: Final = re.compile(r"(?:algo|gds)\.([\w.]+?)(?:\.(stream|stats|mutate|write))?")
_OPTIONS: Final = {
    "allShortestPaths.dijkstra": ["sourceNode: source", "relationshipWeightProperty: 'weight'"],
    "betweenness": ["samplingSize: 20"],
    "bfs": ["sourceNode: source"],
    "dijkstra": ["sourceNode: source", "targetNode: target"],
    "fastRP": ["embeddingDimension: 16"],
    "knn": ["nodeProperties: 'vector'", "topK: 2"],
    "knn.filtered": ["nodeProperties: 'vector'", "topK: 2", "sourceNodeFilter: [source, target]"],
    "nodeSimilarity": ["topK: 2"],
    "nodeSimilarity.filtered": ["topK: 2", "sourceNodeFilter: [source, target]"],
    "scaleProperties": ["nodeProperties: 'vector'", "scaler: 'StdScore'"],
    "shortestPath.dijkstra": ["sourceNode: source", "targetNode: target"],
}


class Statement(NamedTuple):
    group: str
    built_in: str
    """A function's name, or ``CALL`` and a procedure's name. A compound statement has none."""
    text: str
    variant: str = ""
    before: Sequence[str] = ()
    after: Sequence[str] = ()
    rollback: bool = False

    @property
    def name(self) -> str:
        return ", ".join(filter(None, (self.built_in, self.variant)))


def _read(name: str) -> dict[str, Any]:
    return tomllib.loads(Path(__file__).with_name(f"{name}.toml").read_text())


def _listed(file: str, name: re.Pattern[str]) -> Iterator[Statement]:
    for group, blocks in _read(file).items():
        for block in blocks:
            frame, calls = block.pop("frame", "@"), block.pop("calls")
            for line in calls.strip().splitlines():
                for call in _expanded(line):
                    yield Statement(group, name.findall(call)[0], frame.replace("@", call), **block)


def _expanded(line: str) -> Iterator[str]:
    if (found := _ALTERNATIVES.search(line)) is None:
        yield line
        return
    for word in found[1].split(","):
        yield from _expanded(line.replace(found[0], word, 1))


def _functions() -> Iterator[Statement]:
    for statement in _listed("functions", _FUNCTION):
        yield statement
        for alias, original in ALIASES.items():
            if not statement.variant and original == statement.built_in.lower():
                text = statement.text.replace(f"{statement.built_in}(", f"{alias}(")
                yield statement._replace(built_in=alias, text=text)


def _algorithms() -> Iterator[Statement]:
    """Yield every ``algo.*``, and every mode of the algorithms in ``gds.*``."""
    for name in PROCEDURES:
        found = _ALGORITHM.fullmatch(name.removesuffix(".estimate"))
        if found and (name.startswith("algo.") or found[2]) and not name.startswith("gds.graph."):
            yield _algorithm(name, found[1], found[2])


def _algorithm(name: str, algorithm: str, mode: str | None) -> Statement:
    """After a ``MATCH``, the mode ``write`` is part of its transaction, and can be rolled back."""
    procedure, options, after = PROCEDURES[name], [*_OPTIONS.get(algorithm, ())], []
    # A search from every node would take a minute among the links.
    is_quadratic = algorithm in ("allShortestPaths", "closeness")
    graph, edges = ("parents", "PARENT") if is_quadratic else ("items", "LINKS")
    if mode is None:
        options += ["nodeLabels: 'Item'", f"relationshipTypes: '{edges}'"]
    elif mode in ("mutate", "write"):
        gives = PROCEDURES[name.removesuffix(".estimate")].gives
        if "relationshipsWritten" in gives:
            options.append(f"{mode}RelationshipType: 'RESULT'")
            after = [f"CALL gds.graph.relationships.drop('{graph}', 'RESULT')"]
        else:
            after = [f"CALL gds.graph.nodeProperties.drop('{graph}', 'result')"]
        if gives.keys() & {"nodePropertiesWritten", "similarityPairs"}:
            options.append(f"{mode}Property: 'result'")
    configuration = f"{{{', '.join(options)}}}"
    arguments = f"'{graph}', {configuration}" if mode else configuration
    counts = ", ".join(f"count({output})" for output in procedure.gives)
    text = f"""MATCH (source:Item {{id: 0}}), (target:Item {{id: $rows - 1}})
        CALL {name}({arguments}) YIELD {", ".join(procedure.gives)} RETURN {counts}"""
    after = after if name.endswith(".mutate") else []
    return Statement("algorithms", f"CALL {name}", text, after=after, rollback=procedure.writes)


STATEMENTS: Final = [
    *_functions(),
    *(Statement("compound", "", text, name) for name, text in _read("compound").items()),
    *_algorithms(),
    *_listed("procedures", _PROCEDURE),
]
