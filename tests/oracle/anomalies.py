"""Isolation anomalies as schedules, each with the evidence that it has occurred.

The selection follows Martin Kleppmann's Hermitage (https://github.com/ept/hermitage). Every
schedule starts with two accounts: 1 has a balance of 100, and 2 of 200.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from tests.oracle.cases import Graph
from tests.oracle.schedules import COMMIT, ROLLBACK, Begin, Schedule, Step, Trace

__all__ = ["ANOMALIES", "Anomaly"]

_ACCOUNTS: Final = Graph(
    ("CREATE (:Account {id: 1, balance: 100}), (:Account {id: 2, balance: 200})",),
    ("CREATE CONSTRAINT account_id FOR (a:Account) REQUIRE a.id IS UNIQUE",),
)


class _Run(NamedTuple):
    """The observations of a schedule's clients."""

    schedule: Schedule
    trace: Trace

    def reads(self, client: str) -> list[int]:
        """Return the values that its statements have returned, in order."""
        steps = self.schedule.steps
        own = (event for event in self.trace.results if steps[event.step].client == client)
        return [value for event in own for (value,) in event.rows or ()]

    @property
    def all_committed(self) -> bool:
        return not any(event.error for event in self.trace.results)

    @property
    def balances(self) -> list[int]:
        """The final balances, by id."""
        accounts = [node["$Node"][1] for (node,) in self.trace.graph]
        return [account["balance"] for account in sorted(accounts, key=lambda a: a["id"])]


class Anomaly(NamedTuple):
    schedule: Schedule
    evidence: Callable[[_Run], bool]

    def has_occurred(self, trace: Trace) -> bool:
        return self.evidence(_Run(self.schedule, trace))


def _schedule(*steps: tuple[str, str]) -> Schedule:
    """Each client runs one transaction, and all begin before the first step."""
    begins = [Step(client, Begin()) for client in sorted({client for client, _ in steps})]
    return Schedule((*begins, *map(Step._make, steps)), _ACCOUNTS)


def _read(account: int) -> str:
    return f"MATCH (a:Account {{id: {account}}}) RETURN a.balance"


def _write(account: int, balance: int | str) -> str:
    return f"MATCH (a:Account {{id: {account}}}) SET a.balance = {balance}"


def _open(account: int, balance: int) -> str:
    return f"CREATE (:Account {{id: {account}, balance: {balance}}})"


def _count(condition: str) -> str:
    return f"MATCH (a:Account) WHERE a.balance {condition} RETURN count(a)"


ANOMALIES: Final = {
    "G0": Anomaly(
        _schedule(
            ("a", _write(1, 101)),
            ("b", _write(1, 102)),
            ("b", _write(2, 202)),
            ("a", _write(2, 201)),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: run.balances not in ([101, 201], [102, 202]),
    ),
    "G1a": Anomaly(
        _schedule(
            ("a", _write(1, 999)),
            ("b", _read(1)),
            ("a", ROLLBACK),
            ("b", _read(1)),
            ("b", COMMIT),
        ),
        lambda run: 999 in run.reads("b"),
    ),
    "G1b": Anomaly(
        _schedule(
            ("a", _write(1, 999)),
            ("b", _read(1)),
            ("a", _write(1, 101)),
            ("a", COMMIT),
            ("b", _read(1)),
            ("b", COMMIT),
        ),
        lambda run: 999 in run.reads("b"),
    ),
    "G1c": Anomaly(
        _schedule(
            ("a", _write(1, 101)),
            ("b", _write(2, 202)),
            ("a", _read(2)),
            ("b", _read(1)),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: run.reads("a") == [202] and run.reads("b") == [101],
    ),
    "OTV": Anomaly(
        _schedule(
            ("a", _write(1, 101)),
            ("a", _write(2, 201)),
            ("b", _write(1, 102)),
            ("a", COMMIT),
            ("c", _read(1)),
            ("c", _read(2)),
            ("b", _write(2, 202)),
            ("c", _read(2)),
            ("b", COMMIT),
            ("c", _read(1)),
            ("c", COMMIT),
        ),
        # The last digit of a balance numbers its writer, and must never decrease.
        lambda run: (writers := [value % 10 for value in run.reads("c")]) != sorted(writers),
    ),
    "PMP, read": Anomaly(
        _schedule(
            ("a", _count("= 300")),
            ("b", _open(3, 300)),
            ("b", COMMIT),
            ("a", _count("> 250")),
            ("a", COMMIT),
        ),
        lambda run: run.reads("a") == [0, 1],
    ),
    "PMP, write": Anomaly(
        _schedule(
            ("a", "MATCH (a:Account) SET a.balance = 2 * a.balance"),
            ("b", "MATCH (a:Account) WHERE a.balance = 200 DELETE a"),
            ("a", COMMIT),
            ("b", _count("= 200")),
            ("b", COMMIT),
        ),
        # A scan that reaches account 1 only after the wait deletes both. No serial order does.
        lambda run: run.reads("b") == [1] or not run.balances,
    ),
    "P4, in the client": Anomaly(
        _schedule(
            ("a", _read(1)),
            ("b", _read(1)),
            ("a", _write(1, 100 + 10)),
            ("b", _write(1, 100 + 20)),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: run.all_committed and run.balances[0] != 130,
    ),
    "P4, in a statement": Anomaly(
        _schedule(
            ("a", _write(1, "a.balance + 10")),
            ("b", _write(1, "a.balance + 20")),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: run.all_committed and run.balances[0] != 130,
    ),
    "G-single": Anomaly(
        _schedule(
            ("a", _read(1)),
            ("b", _write(1, "a.balance - 50")),
            ("b", _write(2, "a.balance + 50")),
            ("b", COMMIT),
            ("a", _read(2)),
            ("a", COMMIT),
        ),
        lambda run: run.all_committed and sum(run.reads("a")) != 300,
    ),
    "G2-item": Anomaly(  # each withdraws 250, since the two accounts together cover that
        _schedule(
            *((client, _read(account)) for client in "ab" for account in (1, 2)),
            ("a", _write(1, "a.balance - 250")),
            ("b", _write(2, "a.balance - 250")),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: sum(run.balances) < 0,
    ),
    "G2": Anomaly(  # each opens an overdrawn account, since there is none yet
        _schedule(
            ("a", _count("< 0")),
            ("b", _count("< 0")),
            ("a", _open(3, -1)),
            ("b", _open(4, -1)),
            ("a", COMMIT),
            ("b", COMMIT),
        ),
        lambda run: run.reads("a") == run.reads("b") == [0] and len(run.balances) == 4,
    ),
}
"""By their names in the table of ``docs/reference/consistency.md``."""
