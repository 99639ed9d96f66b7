"""Workload of both isolation levels on the same data, checked by ``checks/isolation_levels.py``.

A client sends *bursts*: a few rivals at once, which mostly run the same kind of program. That gives
much contention for few statements. A rival is an explicit transaction at either level, an
auto-commit statement or a JSON write.

=========  ==========================================================================
Label      Use
=========  ==========================================================================
``Tally``  Counters. Every writer of the last one, the *ledger*, locks the gate first
``Gate``   Is locked, mostly without a change
``Hook``   Is merged by a plain search, gets relationships, and is deleted with them
``Seat``   Is merged by a unique key, and deleted
``Trace``  Is created beside an increment, so a run that is undone must leave none
=========  ==========================================================================
"""

import asyncio
from collections.abc import Callable, Generator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.types import IsolationLevel
from cluster_core.errors import Conflict, TooLarge
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import CreateNode, UpdateNode
from tests.simulation.checks.isolation_levels import Key, Response, Transaction, View, check_levels
from tests.simulation.clients.cypher import RECEIPT, CypherClient, CypherHistory, Outcome, Step
from tests.simulation.clients.workload import NotExecuted

__all__ = ["IsolationClient", "IsolationHistory"]

TALLIES: Final = 3
LEDGER: Final = TALLIES - 1
GATE: Final = TALLIES
"""Its place among the ``cells`` of the history."""
RIVALS: Final = 3
PAUSE_S: Final = 0.25
"""The mean time between bursts."""

_Program = Generator[Step, list[int]]
"""Yields the statements of a transaction, and is sent the rows of each."""


@dataclass
class IsolationHistory(CypherHistory):
    begun: list[Transaction] = field(default_factory=list)

    @property
    def read_committed(self) -> int:
        """The number of transactions that have committed at that level."""
        return sum(
            isinstance(past, Transaction) and past.is_read_committed for past in self.happened
        )


class IsolationClient(CypherClient):
    cypher_history: IsolationHistory

    async def open(self) -> None:
        self.attempts = 30
        nodes = [CreateNode(("Tally",), {"name": name, "n": 0, "mark": 0}) for name in range(GATE)]
        for number, node in enumerate([*nodes, CreateNode(("Gate",), {"name": GATE})]):
            made, _ = await self._attempt(
                lambda cluster, timeout_ms, number=number, node=node: cluster.execute_operation(
                    node, idempotency_key=f"tally{number}", timeout_ms=timeout_ms
                )
            )
            self.cypher_history.cells.append(made.digest)
        await self._ask("CREATE CONSTRAINT IF NOT EXISTS FOR (s:Seat) REQUIRE s.name IS UNIQUE")

    async def run(self, until: float, think: float = PAUSE_S) -> None:
        await super().run(until, think)

    async def _do_something(self) -> None:
        programs = [self._count, self._write_back, self._write_back, self._merge, self._link]
        usual = self.random.choice(programs)
        chosen = self.random.choices([usual, *programs], [20] + [1] * len(programs), k=RIVALS)
        await asyncio.gather(*(self._compete(program) for program in chosen))

    async def _compete(self, program: Callable[[bool], _Program]) -> None:
        self._requests += 1
        name, kind = f"{self.name}-{self._requests}", self.random.random()
        await asyncio.sleep(self.random.uniform(0, 0.03))
        with suppress(NotExecuted):
            if kind < 0.08:
                await self._operate(name)
            elif kind < 0.23:
                await self._state(name, next(program(True)), is_keyed=False)
            else:
                level = "serializable" if kind < 0.43 else "read-committed"
                await self._follow(name, program(False), level)

    # Programs. With ``is_alone``, only the first statement runs.

    def _count(self, is_alone: bool) -> _Program:
        tally, other = self.random.randrange(LEDGER), self.random.randrange(TALLIES)
        key, match, serial = Key("n", tally), self._match("t", tally), self.history.value()

        def increment(view: View) -> list[int]:
            view.put(Key("Trace", tally, serial), n := view.increment(key, view[key]))
            return [n]

        def copy(view: View) -> list[int]:
            view.put(Key("mark", tally), n := view[Key("n", other)])
            return [n]

        if is_alone or self.random.random() < 0.5:
            trace = "CREATE (t)-[:LEFT]->(:Trace {n: t.n})"
            yield Step(f"{match} SET t.n = t.n + 1 {trace}", "t.n", {}, increment)
        else:
            (seen,) = yield self._read(tally)
            yield Step(
                f"{match} WITH t WHERE t.n = $seen SET t.n = $seen + 1",
                "t.n",
                {"seen": seen},
                lambda view: [view.increment(key, seen)] if view[key] == seen else [],
            )
        if self.random.random() < 0.5:
            yield Step(f"{match} {self._match('o', other)} SET t.mark = o.n", "t.mark", {}, copy)
        yield self._read_tallies()

    def _write_back(self, is_alone: bool) -> _Program:
        key, ledger = Key("n", LEDGER), self._match("t", LEDGER)
        locks = ("SET g.lock = 1 REMOVE g.lock", "CALL apoc.lock.nodes([g])", "SET g.by = $serial")
        lock = f"{self._match('g', GATE)} {self.random.choice(locks)} WITH g"
        given = {"serial": self.history.value()}
        if is_alone:
            text = f"{lock} {ledger} SET t.n = t.n + 1"
            yield Step(text, "t.n", given, lambda view: [view.increment(key, view[key])])
        if self.random.random() < 0.3:
            (seen,) = yield Step(f"{lock} {ledger}", "t.n", given, lambda view: [view[key]])
        else:
            yield Step(lock, "g.name", given, lambda _: [GATE])
            (seen,) = yield self._read(LEDGER)
        text = f"{ledger} SET t.n = $seen + 1"
        yield Step(text, "t.n", {"seen": seen}, lambda view: [view.increment(key, seen)])

    def _merge(self, is_alone: bool) -> _Program:
        kind = self.random.choice(("Seat", "Seat", "Hook", "PAIR", "PAIR"))
        for _ in range(self.random.randint(1, 2)):
            yield self._delete(kind) if self.random.random() < 0.35 else self._merge_step(kind)
        yield self._list(kind)

    def _link(self, is_alone: bool) -> _Program:
        tally, serial = self.random.randrange(TALLIES), self.history.value()

        def link(view: View) -> list[int]:
            hooks = view.find("Hook")
            for hook in hooks:
                view.put(Key("HOLDS", hook, serial), serial)
            view.ends += hooks
            return sorted(hook.serial for hook in hooks)

        if (kind := self.random.random()) < 0.35:
            yield self._delete("Hook")
        else:
            if kind < 0.7 and not is_alone:
                yield self._merge_step("Hook")
            text = f"{self._match('t', tally)} MATCH (p:Hook) CREATE (t)-[:HOLDS {{n: $n}}]->(p)"
            yield Step(text, "p.n", {"n": serial}, link)
        yield self._list_links()

    # Statements.

    def _match(self, variable: str, number: int) -> str:
        if self.random.random() < 0.3:
            return f"MATCH ({variable}:{'Gate' if number == GATE else 'Tally'} {{name: {number}}})"
        cid = cid_text(self.cypher_history.cells[number])
        return f"MATCH ({variable}) WHERE elementId({variable}) = '{cid}'"

    def _pattern(self, clause: str, kind: str) -> str:
        """Return ``clause`` for the only element ``e`` that there should be of ``kind``."""
        if kind == "PAIR":
            return f"{self._match('a', 0)} {self._match('b', 1)} {clause} (a)-[e:PAIR]->(b)"
        return f"{clause} (e:{kind} {{name: 0}})"

    def _merge_step(self, kind: str) -> Step:
        key = Key(kind, 0, self.history.value())

        def merge(view: View) -> list[int]:
            if not view.find(kind):
                view.put(key, key.serial)
                view.merged.append(key)
            return _values(view, kind)

        text = f"{self._pattern('MERGE', kind)} ON CREATE SET e.n = $n"
        return Step(text, "e.n", {"n": key.serial}, merge)

    def _delete(self, kind: str) -> Step:
        def delete(view: View) -> list[int]:
            found = _values(view, kind)
            for key in view.find(kind):
                view.put(key, None)
            return found

        return Step(
            f"{self._pattern('MATCH', kind)} WITH e, e.n AS n DETACH DELETE e", "n", {}, delete
        )

    def _read(self, tally: int) -> Step:
        return _reading(self._match("t", tally), "t.n", lambda view: [view[Key("n", tally)]])

    def _read_tallies(self) -> Step:
        text = "MATCH (t:Tally) UNWIND [t.n, t.mark] AS n"
        return _reading(text, "n", lambda view: sorted(_values(view, "n") + _values(view, "mark")))

    def _list(self, kind: str) -> Step:
        pattern = "(:Tally)-[e:PAIR]->()" if kind == "PAIR" else f"(e:{kind})"
        return _reading(f"MATCH {pattern}", "e.n", lambda view: _values(view, kind))

    def _list_links(self) -> Step:
        def links(view: View) -> list[int]:
            return sorted(key.serial for key in view.find("HOLDS") if view[key.name] is not None)

        return _reading("MATCH (:Tally)-[h:HOLDS]->()", "h.n", links)

    # Execution.

    async def _follow(self, name: str, program: _Program, level: IsolationLevel) -> None:
        """The receipt comes first or last, since a first change alters how snapshots advance."""
        steps: list[Step] = []
        call, think_s = self.history.position(), self.random.uniform(0, 0.04)
        record = Transaction(
            name=name, steps=steps, answers=None, timestamp=0, wrote=True, call=call, returned=None
        )
        self.cypher_history.begun.append(record)
        begins_with_receipt = self.random.random() < 0.4

        async def request(cluster: KotobaCluster, timeout_ms: int) -> Outcome:
            transaction = cluster.begin_cypher(timeout_ms=max(timeout_ms, 1_000), isolation=level)
            record.is_read_committed = transaction._activity.isolation == "read-committed"
            try:
                if begins_with_receipt:
                    await transaction.run(RECEIPT, {"receipt": name})
                step = next(program)
                while step is not None:
                    call = self.history.position()
                    result = await transaction.run(*step.asked(None))
                    steps.append(step)
                    rows = sorted(result.rows[0][0])
                    record.responses.append(Response(rows, call, result.timestamp))
                    await asyncio.sleep(think_s)
                    step = _next_step(program, rows)
                if not begins_with_receipt:
                    await transaction.run(RECEIPT, {"receipt": name})
                return [], await transaction.commit(), True
            except TooLarge as error:
                raise Conflict(error.detail) from None  # it expired, so it did not commit

        await self._record(record, request, is_keyed=False, has_receipt=True)

    async def _operate(self, name: str) -> None:
        """Set a property that no increment uses, which a write of a whole record would lose."""
        number, mark = self.random.randrange(GATE + 1), self.history.value()
        operation = UpdateNode(self.cypher_history.cells[number], {"mark": mark})

        def means(view: View) -> list[int]:
            if number != GATE:
                view.put(Key("mark", number), mark)
            return []

        await self._write_blindly(name, operation, means)

    async def audit(self) -> None:
        await self._check_receipts()
        lists = [self._list(kind) for kind in ("Seat", "Hook", "PAIR", "Trace")]
        for number, step in enumerate([self._read_tallies(), self._list_links(), *lists]):
            await self._state(f"{self.name}-{number}", step, is_keyed=True)
        first = {Key(kind, tally): 0 for kind in ("n", "mark") for tally in range(TALLIES)}
        check_levels(self.cypher_history.happened, self.cypher_history.begun, first)


def _reading(text: str, column: str, means: Callable[[View], list[Any]]) -> Step:
    return Step(text, column, {}, means, writes=False)


def _values(view: View, kind: str) -> list[int]:
    return sorted(view[key] for key in view.find(kind))


def _next_step(program: _Program, rows: list[int]) -> Step | None:
    with suppress(StopIteration):
        return program.send(rows)
    return None
