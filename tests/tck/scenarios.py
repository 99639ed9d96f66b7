"""Loads the scenarios from the TCK's feature files and expands scenario outlines."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from gherkin.parser import Parser
from gherkin.pickles.compiler import Compiler

__all__ = ["Scenario", "Step", "scenarios_in"]


class Step(NamedTuple):
    text: str
    statement: str
    table: list[list[str]]


class Scenario(NamedTuple):
    name: str
    """``clauses/match/Match1:7``, and ``:7.3`` for the third example of an outline."""
    steps: list[Step]

    @property
    def area(self) -> str:
        return self.name.rpartition("/")[0]


def scenarios_in(folder: Path, wanted: str = "") -> Iterator[Scenario]:
    """Yield the scenarios whose name matches ``wanted``. Its part before a colon selects files."""
    features = folder / "features"
    for path in sorted(features.rglob("*.feature")):
        file = path.relative_to(features).with_suffix("").as_posix()
        if any(re.search(one.partition(":")[0], file) for one in wanted.split("|")):
            yield from (one for one in _of_file(file, path) if re.search(wanted, one.name))


def _of_file(file: str, path: Path) -> Iterator[Scenario]:
    document: Any = {**Parser().parse(path.read_text(encoding="utf-8")), "uri": file}
    seen = Counter[str]()
    for pickle in Compiler().compile(document):
        number = pickle["name"].partition("]")[0].lstrip("[")
        seen[number] += 1
        example = f".{seen[number]}" if len(pickle["astNodeIds"]) > 1 else ""
        yield Scenario(f"{file}:{number}{example}", [_step(step) for step in pickle["steps"]])


def _step(step: Any) -> Step:
    argument = step.get("argument", {})
    rows = argument.get("dataTable", {}).get("rows", ())
    table = [[cell["value"] for cell in row["cells"]] for row in rows]
    return Step(step["text"], argument.get("docString", {}).get("content", ""), table)
