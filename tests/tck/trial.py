"""Executes the steps of one TCK scenario against a server.

Side effects are counted with JSON queries before and after the statement, not taken from the
statement's own counters.
"""

import re
from collections.abc import Hashable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import KotobaError
from cluster_core.facade.databases import DatabaseHandle
from cluster_core.graph.model.entities import Edge, Vertex
from cluster_core.scan.plan import FindEdges, FindNodes
from tests.tck.notation import canonical, read
from tests.tck.procedures import declared
from tests.tck.scenarios import Scenario, Step

__all__ = ["Trial"]

Contents = dict[str, set[Hashable]]

_KINDS: Final = ("nodes", "relationships", "properties", "labels")
_RAISED: Final = re.compile(r"an? (\w+) should be raised at (.+): (\S+)")

_ANSWERED_BY_CYPHER_25: Final = (
    "clauses/match/Match3:29",
    "expressions/typeConversion/TypeConversion4:10",
)
"""These expect an error where Cypher 25 has an answer, so they run with the prefix ``CYPHER 5``."""


class Trial:
    """One run of a scenario. ``database`` must be empty; ``folder`` holds the TCK.

    With ``reopens``, the column cache is opened from its files for the query.
    """

    def __init__(self, database: DatabaseHandle, folder: Path, *, reopens: bool = False) -> None:
        self._reopens = reopens
        self._database = database
        self._folder = folder
        self._parameters: dict[str, Any] = {}
        self._outcome: CypherResult | KotobaError | None = None
        self._effects: dict[str, int] = {}
        self.left_empty = False
        """True if the graph is still empty, so that the next scenario can reuse the server."""

    async def run(self, scenario: Scenario) -> None:
        """Run the scenario, and raise AssertionError on any deviation."""
        with ExitStack() as procedures:
            for step in scenario.steps:
                if step.text.startswith("there exists a procedure"):
                    procedures.enter_context(declared(step))
                elif "should be" in step.text or step.text == "no side effects":
                    self._compare(step)
                else:
                    is_old = scenario.name.partition(".")[0] in _ANSWERED_BY_CYPHER_25
                    await self._do(step, "CYPHER 5 " * is_old)

    async def _do(self, step: Step, prefix: str) -> None:
        if step.text == "having executed:":
            await self._database.execute_cypher(step.statement)
        elif step.text == "parameters are:":
            self._parameters = {name: read(value) for name, value in step.table}
        elif step.text == "executing query:":
            await self._execute(prefix + step.statement)
        elif step.text == "executing control query:":
            self._outcome = await self._database.execute_cypher(step.statement)
        elif graph := re.fullmatch(r"the (\S+) graph", step.text):
            script = self._folder / "graphs" / graph[1] / f"{graph[1]}.cypher"
            await self._database.execute_cypher(script.read_text())
        else:
            assert step.text in ("any graph", "an empty graph"), f"unknown step: {step.text}"

    async def _execute(self, statement: str) -> None:
        before = await self._contents()
        if self._reopens and before["nodes"]:
            await self._close_cache(statement)
        try:
            self._outcome = await self._database.execute_cypher(statement, self._parameters)
        except KotobaError as error:
            self._outcome = error
        after = await self._contents()
        self.left_empty = not after["nodes"]
        for kind in _KINDS:
            self._effects[f"+{kind}"] = len(after[kind] - before[kind])
            self._effects[f"-{kind}"] = len(before[kind] - after[kind])

    async def _close_cache(self, statement: str) -> None:
        """Let a trial run of the statement derive what it needs. Then save and close the cache."""
        transaction, cache = self._database.begin_cypher(), self._database._open.statements.columns
        with suppress(KotobaError):
            await transaction.run(statement, self._parameters)
        transaction.rollback()
        if cache._current is not None:
            await cache.save(cache._current)
            cache._replace(None)

    async def _contents(self) -> Contents:
        contents: Contents = {kind: set() for kind in _KINDS}
        for kind, query in (("nodes", FindNodes), ("relationships", FindEdges)):
            result = await self._database.execute_query(query(limit=10_000))
            assert result.cursor is None
            for entity in result.rows:
                assert isinstance(entity, Vertex | Edge)
                contents[kind].add(entity.digest)
                contents["labels"].update(entity.labels if isinstance(entity, Vertex) else ())
                pairs = entity.properties.items()
                contents["properties"].update((entity.digest, repr(pair)) for pair in pairs)
            if not result.rows:
                break
        return contents

    def _compare(self, step: Step) -> None:
        if raised := _RAISED.fullmatch(step.text):
            self._compare_error(*raised.groups())
            self._compare_effects([])
        elif "side effects" in step.text:
            self._compare_effects(step.table)
        else:
            self._compare_rows(step)

    def _compare_error(self, type: str, phase: str, detail: str) -> None:
        wanted = f"{type} at {phase}: {detail}"
        assert isinstance(self._outcome, KotobaError), f"no error, instead of {wanted}"
        got = self._outcome.extra.get("cypher", {})
        said = f"{got.get('type')} at {got.get('phase')}: {got.get('detail')} ({self._outcome})"
        fits = type == got.get("type") and phase in (got["phase"], "any time")
        assert fits and detail in (got["detail"], "*"), f"{said}, instead of {wanted}"  # noqa: PT018

    def _compare_effects(self, table: list[list[str]]) -> None:
        wanted = {name: int(count) for name, count in table if int(count)}
        got = {name: count for name, count in self._effects.items() if count}
        assert got == wanted, f"side effects {got}, instead of {wanted}"

    def _compare_rows(self, step: Step) -> None:
        result = self._outcome
        assert isinstance(result, CypherResult), f"{result!r} {getattr(result, 'extra', '')}"
        columns, *rows = step.table or [list(result.columns)]
        assert list(result.columns) == columns, f"columns {result.columns}, instead of {columns}"
        loose = "ignoring element order" in step.text
        got = [[canonical(value, sort_lists=loose) for value in row] for row in result.rows]
        wanted = [[canonical(read(cell), sort_lists=loose) for cell in row] for row in rows]
        if "in order" not in step.text:
            got, wanted = sorted(got), sorted(wanted)
        assert got == wanted, f"rows {got}, instead of {wanted}"
