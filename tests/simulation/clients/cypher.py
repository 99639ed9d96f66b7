"""Cypher workload, checked for strict serializability by serial replay.

Clients merge with and without a unique constraint, read one node and write another, and count what
other clients create, in auto-commit and multi-statement transactions. Some statements only lock,
and few read the property ``mark``. Clients also make blind writes through the operations API.

A request with an idempotency key and an unknown outcome is retried after the run until it gets a
response. A write without a key creates a *receipt* node, which shows whether, how often and when
it committed.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from cluster_core.cluster import KotobaCluster
from cluster_core.common.reports.metrics import ColumnCacheMetrics
from cluster_core.common.types import Digest, Timestamp
from cluster_core.cypher.statements import CypherResult, Effects
from cluster_core.errors import Conflict, TooLarge
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.requests.operations import CreateEdge, CreateNode, Operation, UpdateNode
from tests.simulation.checks.replay import Happened, replay
from tests.simulation.clients.workload import Client, History, NotExecuted, Unsure
from tests.simulation.harness.forced_sharding import Traffic
from tests.simulation.harness.world import SimNode, World

__all__ = [
    "RECEIPT",
    "CachedReader",
    "CypherClient",
    "CypherHistory",
    "Outcome",
    "ShardedReader",
    "Step",
]

CELLS: Final = 3
NAMES: Final = ("red", "green")
LABELS: Final = ("Tag", "Badge")
"""A Badge has a unique constraint on its name. A Tag has none."""

RECEIPT: Final = "CREATE (:Receipt {of: $receipt})"

_MARK: Final = {"bytes": b"mark"}
"""The properties of a Mark. No cache keeps foreign bytes, so every read of them gathers."""
_OPENING_READS_MAX: Final = 64

Outcome = tuple[list[Any], Timestamp, bool]
"""The result of each step, the timestamp, and whether anything was written."""
_Request = Callable[[KotobaCluster, int], Coroutine[Any, Any, Outcome]]


@dataclass
class _Graph:
    """The model: the ``n`` of each cell, of nodes by label and name, and of edges by their ends."""

    cells: list[int] = field(default_factory=lambda: [0] * CELLS)
    marks: list[int] = field(default_factory=lambda: [0] * CELLS)
    things: dict[tuple[Any, Any], list[int]] = field(default_factory=dict)

    def merge(self, key: tuple[Any, Any], n: int) -> list[int]:
        return sorted(self.things.setdefault(key, [n]))

    def add(self, key: tuple[Any, Any], n: int) -> list[int]:
        self.things.setdefault(key, []).append(n)
        return []

    def delete(self, key: tuple[Any, Any]) -> list[int]:
        return sorted(self.things.pop(key, []))

    def put(self, cell: int, n: int) -> list[int]:
        self.cells[cell] = n
        return [n]

    def mark(self, cell: int, n: int) -> list[int]:
        self.marks[cell] = n
        return []

    def all_of(self, side: int, value: Any) -> list[int]:
        return sorted(n for key, some in self.things.items() if key[side] == value for n in some)


@dataclass(frozen=True)
class Step:
    """A statement without its RETURN, the column that it returns, and its effect on the model."""

    text: str
    column: str
    parameters: dict[str, Any] = field(repr=False)
    means: Callable[[Any], list[int]] = field(repr=False)
    writes: bool = True

    def __call__(self, model: Any) -> list[int]:
        return self.means(model)

    def asked(self, receipt: str | None) -> tuple[str, dict[str, Any]]:
        text = f"{self.text} WITH collect({self.column}) AS found {RECEIPT if receipt else ''}"
        return f"{text} RETURN found", self.parameters | {"receipt": receipt}


@dataclass
class CypherHistory:
    """The history that all Cypher clients share."""

    history: History = field(default_factory=History)
    cells: list[Digest] = field(default_factory=list)
    happened: list[Happened[_Graph]] = field(default_factory=list)
    unanswered: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    receipts: dict[str, Happened[_Graph] | bool] = field(default_factory=dict)
    """Per request: whether its receipt must exist or, for an unknown outcome, the transaction to
    replay if it does.
    """
    cached: int = 0
    """The statements of :class:`CachedReader` during which their server's cache had a hit."""
    metrics: dict[int, ColumnCacheMetrics] = field(default_factory=dict)
    """Those of each process that a :class:`ShardedReader` has seen, by identity."""
    marks: int = 0
    """The number of Mark nodes. They never change, and every partition has one."""


class CypherClient(Client):
    """Runs random statements, transactions and blind writes, and records them for replay."""

    def __init__(
        self, cypher_history: CypherHistory, world: World, name: str, *, home: SimNode | None = None
    ) -> None:
        super().__init__(world, cypher_history.history, name, home=home)
        self.cypher_history = cypher_history

    async def open(self) -> None:
        """Create the cells and the unique constraint. Call this before the workload starts."""
        self.attempts = 30
        for number in range(CELLS):
            made, _ = await self._attempt(
                lambda cluster, timeout_ms, number=number: cluster.execute_operation(  # type: ignore[misc]
                    CreateNode(("Cell",), {"name": number, "n": 0}),
                    idempotency_key=f"cell{number}",
                    timeout_ms=timeout_ms,
                )
            )
            self.cypher_history.cells.append(made.digest)
        await self._ask("CREATE CONSTRAINT IF NOT EXISTS FOR (b:Badge) REQUIRE b.name IS UNIQUE")

    async def _ask(self, statement: str) -> CypherResult:
        result, _ = await self._attempt(
            lambda cluster, timeout_ms: cluster.execute_cypher(statement, timeout_ms=timeout_ms)
        )
        return result

    async def _do_something(self) -> None:
        self._requests += 1
        name, kind = f"{self.name}-{self._requests}", self.random.random()
        if kind < 0.15:
            await self._operate(name)
        elif kind < 0.35:
            await self._transact(name, [self._some_step() for _ in range(2)])
        elif kind < 0.45:
            await self._transact(name, [self._some_step()])
        else:
            await self._state(name, self._some_step(), is_keyed=kind < 0.8)

    # Statement generation.

    def _cell(self, variable: str, number: int) -> str:
        """Return a MATCH clause that finds a cell by CID or by name."""
        if self.random.random() < 0.3:
            return f"MATCH ({variable}:Cell {{name: {number}}})"
        cid = cid_text(self.cypher_history.cells[number])
        return f"MATCH ({variable}) WHERE elementId({variable}) = '{cid}'"

    def _some_step(self) -> Step:
        random, n = self.random, self.history.value()
        one, other = random.randrange(CELLS), random.randrange(CELLS)
        a, b = self._cell("a", one), self._cell("b", other)
        label, name = named = random.choice(LABELS), random.choice(NAMES)
        thing, edge = f"(t:{label} {{name: '{name}'}})", "(a)-[t:NEAR]->(b)"
        create, delete = "ON CREATE SET t.n = $n", "WITH t, t.n AS n DELETE t"
        counted = "WITH a, count(t) AS c SET a.n = c"
        steps: list[tuple[str, str, Callable[[_Graph], list[int]]]] = [
            (f"{a} {b} SET a.n = b.n + 1", "a.n", lambda g: g.put(one, g.cells[other] + 1)),
            (f"{a} {b} SET a.n = b.n + $n", "a.n", lambda g: g.put(one, g.cells[other] + n)),
            (f"MERGE {thing} {create}", "t.n", lambda g: g.merge(named, n)),
            (f"MERGE {thing} {create}", "t.n", lambda g: g.merge(named, n)),
            (f"{a} {b} SET a.n = coalesce(b.mark, 0)", "a.n", lambda g: g.put(one, g.marks[other])),
            (f"{a} {b} SET a.lock = 1 REMOVE a.lock", "b.n", lambda g: [g.cells[other]]),
            (f"MATCH {thing} {delete}", "n", lambda g: g.delete(named)),
            (f"{a} {b} MERGE {edge} {create}", "t.n", lambda g: g.merge((one, other), n)),
            (f"{a} {b} MATCH {edge} {delete}", "n", lambda g: g.delete((one, other))),
            (
                f"{a} OPTIONAL MATCH (a)<-[t:NEAR]-() {counted}",
                "c",
                lambda g: g.put(one, len(g.all_of(1, one))),
            ),
            (
                f"{a} OPTIONAL MATCH (t:{label}) {counted}",
                "c",
                lambda g: g.put(one, len(g.all_of(0, label))),
            ),
        ]
        looks: list[tuple[str, str, Callable[[_Graph], list[int]]]] = [
            ("MATCH (t:Cell)", "t.n", lambda g: sorted(g.cells)),
            (f"MATCH (t:{label})", "t.n", lambda g: g.all_of(0, label)),
            (f"{a} MATCH (a)-[t:NEAR]->()", "t.n", lambda g: g.all_of(0, one)),
        ]
        text, column, means = chosen = random.choice(steps + looks)
        return Step(text, column, {"n": n}, means, writes=chosen in steps)

    # Execution.

    async def _state(self, name: str, step: Step, *, is_keyed: bool) -> None:
        """Run one auto-commit statement. Some keyed ones omit the receipt, so may write nothing."""
        has_receipt = step.writes and (not is_keyed or self.random.random() < 0.5)
        text, parameters = step.asked(name if has_receipt else None)

        async def request(cluster: KotobaCluster, timeout_ms: int) -> Outcome:
            result = await cluster.execute_cypher(
                text, parameters, idempotency_key=name if is_keyed else None, timeout_ms=timeout_ms
            )
            return [sorted(result.rows[0][0])], result.timestamp, result.effects != Effects()

        happened = self._begun(name, [step])
        await self._record(happened, request, is_keyed=is_keyed, has_receipt=has_receipt)

    async def _transact(self, name: str, steps: list[Step]) -> None:
        writes, think_s = any(step.writes for step in steps), self.random.uniform(0, 0.03)

        async def request(cluster: KotobaCluster, timeout_ms: int) -> Outcome:
            transaction = cluster.begin_cypher(read_only=not writes, timeout_ms=timeout_ms)
            answers = []
            try:
                for step in steps:
                    asked = step.asked(name if writes and len(steps) == 1 else None)
                    answers.append(sorted((await transaction.run(*asked)).rows[0][0]))
                    await asyncio.sleep(think_s)
                if writes and len(steps) > 1:
                    await transaction.run(RECEIPT, {"receipt": name})
                return answers, await transaction.commit(), writes
            except TooLarge as error:
                raise Conflict(error.detail) from None  # it expired, so it did not commit

        await self._record(self._begun(name, steps), request, is_keyed=False, has_receipt=writes)

    async def _operate(self, name: str) -> None:
        random, n, cells = self.random, self.history.value(), self.cypher_history.cells
        one, other, tag = random.randrange(CELLS), random.randrange(CELLS), random.choice(NAMES)
        kinds: list[tuple[Operation, Callable[[_Graph], list[int]]]] = [
            (UpdateNode(cells[one], {"n": -n}), lambda g: g.put(one, -n)[:0]),
            (UpdateNode(cells[one], {"mark": n}), lambda g: g.mark(one, n)),
            (CreateNode(("Tag",), {"name": tag, "n": n}), lambda g: g.add(("Tag", tag), n)),
            (
                CreateEdge("NEAR", cells[one], cells[other], {"n": n}),
                lambda g: g.add((one, other), n),
            ),
        ]
        await self._write_blindly(name, *random.choice(kinds))

    async def _write_blindly(
        self, name: str, operation: Operation, means: Callable[[Any], list[int]]
    ) -> None:
        async def request(cluster: KotobaCluster, timeout_ms: int) -> Outcome:
            done = await cluster.execute_operation(
                operation, idempotency_key=name, timeout_ms=timeout_ms
            )
            return [[]], done.timestamp, True

        happened = self._begun(name, [Step(f"{operation!r:.200}", "", {}, means)])
        happened.is_blind = True
        await self._record(happened, request, is_keyed=True, has_receipt=False)

    def _begun(self, name: str, steps: list[Step]) -> Happened[_Graph]:
        call = self.history.position()
        return Happened(
            name=name, steps=steps, answers=None, timestamp=0, wrote=True, call=call, returned=None
        )

    async def _record(
        self, happened: Happened[_Graph], request: _Request, *, is_keyed: bool, has_receipt: bool
    ) -> None:
        receipts = self.cypher_history.receipts if has_receipt else {}
        receipts[happened.name] = False
        try:
            outcome, note = await self._attempt(request, attempts=None if is_keyed else 1)
        except Unsure:
            receipts[happened.name] = happened
            if is_keyed:
                again = partial(self._record, is_keyed=True, has_receipt=has_receipt)
                self.cypher_history.unanswered.append(
                    partial(self._insist, partial(again, happened, request))
                )
            return
        happened.answers, happened.timestamp, happened.wrote = outcome
        happened.returned = self.history.position()
        receipts[happened.name] = True
        self.cypher_history.happened.append(happened)
        self.world.note(f"{happened.name} at {happened.timestamp}: {happened.answers} [{note}]")

    async def _insist(self, record: Callable[[], Awaitable[None]]) -> None:
        self.attempts = 30
        await record()

    # Final checks.

    async def conclude(self) -> None:
        """Retry the keyed requests of unknown outcome. Call this after all faults have ended."""
        unanswered, self.cypher_history.unanswered = self.cypher_history.unanswered, []
        for ask_again in unanswered:
            with suppress(NotExecuted):
                await ask_again()
                continue
            raise AssertionError("a statement is refused without any fault")
        assert not self.cypher_history.unanswered, "a statement gets no answer without any fault"

    async def _check_receipts(self) -> None:
        """Also add the transactions of unknown outcome that have committed to the history."""
        cypher_history = self.cypher_history
        rows = (await self._ask("MATCH (r:Receipt) RETURN r.of, r")).rows
        written = {name: receipt.record.created_at for name, receipt in rows}
        assert len(written) == len(rows), "a statement was executed twice"
        for name, expected in cypher_history.receipts.items():
            if isinstance(expected, bool):
                assert expected == (name in written), (
                    f"{name} was told {expected}, and it is not so"
                )
            elif name in written:
                expected.timestamp = written[name]
                cypher_history.happened.append(expected)

    async def audit(self) -> None:
        """Check the receipts and replay the history. No transaction may still be undecided."""
        await self._check_receipts()
        everything = Step(
            "MATCH (t) WHERE t:Cell OR t:Tag OR t:Badge WITH collect(t) AS nodes "
            "OPTIONAL MATCH ()-[e:NEAR]->() WITH nodes, collect(e) AS edges "
            "UNWIND nodes + edges AS t",
            "t.n",
            {},
            lambda g: sorted(g.cells + [n for some in g.things.values() for n in some]),
            writes=False,
        )
        await self._state("audit", everything, is_keyed=True)
        replay(self.cypher_history.happened, _Graph())


class CachedReader(CypherClient):
    """Reads with the operators of the column cache, also before and after a transaction writes."""

    async def _do_something(self) -> None:
        self._requests += 1
        name, kind = f"{self.name}-{self._requests}", self.random.random()
        if kind < 0.2:
            await self._transact(name, [self._some_read(), self._some_step()])
        elif kind < 0.3:
            await self._transact(name, [self._some_step(), self._some_read(), self._some_read()])
        elif kind < 0.4:
            await self._transact(name, [self._some_read(), self._some_read()])
        else:
            await self._look(name, self._some_read())

    def _some_read(self) -> Step:
        one, other = self.random.randrange(CELLS), self.random.randrange(CELLS)
        label, name = named = self.random.choice(LABELS), self.random.choice(NAMES)
        a, b = f"(a:Cell {{name: {one}}})", f"(b:Cell {{name: {other}}})"

        def edges(graph: _Graph, source: int, target: int) -> list[int]:
            return sorted(graph.things.get((source, target), []))

        def positive_neighbours(graph: _Graph) -> list[int]:
            found = [n for far, n in enumerate(graph.cells) for _ in edges(graph, one, far)]
            return sorted(n for n in found if n > 0)

        reads: list[tuple[str, str, Callable[[_Graph], list[int]]]] = [
            ("MATCH (t:Cell)", "t.n", lambda g: sorted(g.cells)),
            (f"MATCH (t:{label}) WITH count(t) AS c", "c", lambda g: [len(g.all_of(0, label))]),
            (
                f"MATCH (t:{label} {{name: '{name}'}})",
                "t.n",
                lambda g: sorted(g.things.get(named, [])),
            ),
            (f"MATCH {a}<-[t:NEAR]-()", "t.n", lambda g: g.all_of(1, one)),
            (f"MATCH {a}-[t:NEAR]->{b}", "t.n", lambda g: edges(g, one, other)),
            (f"MATCH {a}-[:NEAR]->(t) WHERE t.n > 0", "t.n", positive_neighbours),
        ]
        text, column, means = self.random.choice(reads)
        return Step(text, column, {}, means, writes=False)

    async def _look(self, name: str, step: Step) -> None:
        async def request(cluster: KotobaCluster, timeout_ms: int) -> Outcome:
            hits = (metrics := cluster.node.column_metrics).hits
            result = await cluster.execute_cypher(*step.asked(None), timeout_ms=timeout_ms)
            self.cypher_history.cached += metrics.hits > hits
            return [sorted(result.rows[0][0])], result.timestamp, False

        await self._record(self._begun(name, [step]), request, is_keyed=False, has_receipt=False)


class ShardedReader(CachedReader):
    """Also reads what fragments merge, and properties that only a gather can supply."""

    async def open(self) -> None:
        """Also create the marks, and read them until a fragment and a gather have had rows."""
        await super().open()
        history, unmarked = self.cypher_history, set(self.world.partitions)
        while unmarked:
            history.marks += 1
            made, _ = await self._attempt(
                lambda cluster, timeout_ms: cluster.execute_cypher(
                    "CREATE (m:Mark $mark) RETURN m",
                    {"mark": _MARK},
                    idempotency_key=f"mark{history.marks}",
                    timeout_ms=timeout_ms,
                )
            )
            unmarked.discard(self.world.partitions.of(made.rows[0][0].id))
        self._note_metrics()
        for attempt in range(_OPENING_READS_MAX):  # the caches may still be building
            if min(Traffic.of(history.metrics.values())):
                return
            match = "MATCH" if attempt % 2 else "OPTIONAL MATCH"
            await self._look(f"{self.name}-{attempt}", self._read_of_marks(match))
        raise AssertionError("reads without any fault make no fragment or no gather")

    def _note_metrics(self) -> None:
        for node in self.world.nodes:
            if node.founded is not None:
                metrics = node.founded.column_metrics
                self.cypher_history.metrics[id(metrics)] = metrics

    async def _do_something(self) -> None:
        self._note_metrics()
        await super()._do_something()

    def _read_of_marks(self, match: str) -> Step:
        text = f"{match} (m:Mark) WITH m.bytes AS bytes WITH sum(toInteger(bytes = $bytes)) AS n"
        return Step(text, "n", _MARK, lambda _: [self.cypher_history.marks], writes=False)

    def _some_read(self) -> Step:
        if (kind := self.random.random()) < 0.25:
            return super()._some_read()
        if kind < 0.45:
            return self._read_of_marks("OPTIONAL MATCH")  # it has no fragment
        things = "MATCH (t:Cell|Tag|Badge)"

        def numbers(graph: _Graph) -> list[int]:
            return sorted(graph.cells + [n for label in LABELS for n in graph.all_of(0, label)])

        def edges(graph: _Graph) -> list[int]:
            return [n for cell in range(CELLS) for n in graph.all_of(0, cell)]

        def sums_by_target(graph: _Graph) -> list[int]:
            found = [(n, graph.all_of(1, cell)) for cell, n in enumerate(graph.cells)]
            return sorted(n * len(weights) + sum(weights) for n, weights in found if weights)

        reads: list[tuple[str, Callable[[_Graph], list[int]]]] = [
            (f"{things} WITH sum(t.n) + count(*) AS n", lambda g: [sum(n + 1 for n in numbers(g))]),
            (f"{things} WITH t.n AS n ORDER BY n SKIP 1 LIMIT 3", lambda g: numbers(g)[1:4]),
            (f"{things} WITH DISTINCT t.n AS n", lambda g: sorted(set(numbers(g)))),
            ("MATCH ()-[e:NEAR]->() WITH e.n AS n", lambda g: sorted(edges(g))),
            ("MATCH (t:Cell)<-[e:NEAR]-() WITH t, sum(t.n + e.n) AS n", sums_by_target),
            (
                "MATCH (a:Cell), (b:Cell) WITH a.n - b.n AS n",
                lambda g: sorted(a - b for a in g.cells for b in g.cells),
            ),
            (f"OPTIONAL {things} WITH t.n AS n", numbers),  # it has no fragment
        ]
        text, means = self.random.choice(reads)
        return Step(text, "n", {}, means, writes=False)
