"""Checker for transactions of both isolation levels that share their data.

The model is a map, of which each commit makes a new version. A serializable transaction is replayed
on the version just before its commit. Each statement of a read committed one is replayed on the
version of its own snapshot, beneath the transaction's earlier writes. At either level:

- A snapshot has every commit that was acknowledged before its statement began.
- A commit overwrites only the values on which its writes are based.
- A counter grows by the number of increments, however the client has computed them.
- No two elements have the same merged name, and no new relationship has a deleted end.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from cluster_core.common.types import Timestamp
from tests.simulation.checks.replay import Happened

__all__ = ["Key", "Response", "Transaction", "View", "check_levels"]


class Key(NamedTuple):
    """A property of a counter, or an element. Only an element has a ``serial``."""

    kind: str
    name: Any
    serial: int = 0


class View:
    """A transaction's writes over one version of the model. None marks a deleted element."""

    def __init__(self, version: dict[Key, int]) -> None:
        self.version = version
        self.writes: dict[Key, int | None] = {}
        self.bases: dict[Key, int | None] = {}
        self.increments = Counter[Key]()
        self.merged: list[Key] = []
        self.ends: list[Key] = []

    def __getitem__(self, key: Key) -> int | None:
        return self.writes.get(key, self.version.get(key))

    def find(self, kind: str, name: Any = None) -> list[Key]:
        return [
            key
            for key in self.version | self.writes
            if key.kind == kind and name in (None, key.name) and self[key] is not None
        ]

    def put(self, key: Key, value: int | None) -> None:
        self.bases.setdefault(key, self.version.get(key))
        self.writes[key] = value

    def increment(self, key: Key, seen: int) -> int:
        self.put(key, seen + 1)
        self.increments[key] += 1
        return seen + 1


class Response(NamedTuple):
    """That of one statement in an explicit transaction."""

    rows: list[int]
    call: int
    snapshot: Timestamp
    """0 if the statement has needed none."""


@dataclass(slots=True, kw_only=True)
class Transaction(Happened[View]):
    """An explicit transaction. Its responses are known even if its outcome is not."""

    is_read_committed: bool = False
    responses: list[Response] = field(default_factory=list)


class _Versions:
    def __init__(self, first: dict[Key, int], committed: Sequence[Happened[View]]) -> None:
        self._timestamps: list[Timestamp] = [0]
        self._versions = [first]
        self._acknowledged = [past for past in committed if past.returned is not None]

    @property
    def latest(self) -> dict[Key, int]:
        return self._versions[-1]

    def at(self, snapshot: Timestamp) -> dict[Key, int]:
        return self._versions[bisect_right(self._timestamps, snapshot) - 1]

    def require_current(self, name: str, call: int, snapshot: Timestamp) -> None:
        for past in self._acknowledged:
            assert not (past.wrote and past.returned < call and past.timestamp > snapshot), (
                f"{name} began after {past.name} was acknowledged, and misses it"
            )

    def commit(self, happened: Happened[View], view: View) -> None:
        before = self.latest
        for key, base in view.bases.items():
            assert before.get(key) == base, f"an update of {key} is lost: {happened}"
        for key, count in view.increments.items():
            assert view[key] == before[key] + count, f"an increment of {key} is lost: {happened}"
        after = View({key: n for key, n in (before | view.writes).items() if n is not None})
        for key in view.merged:
            assert len(after.find(key.kind, key.name)) < 2, f"{key} is a duplicate: {happened}"
        for key in view.ends:
            assert key in before or key in view.writes, f"the end {key} is deleted: {happened}"
        self._timestamps.append(happened.timestamp)
        self._versions.append(after.version)


def check_levels(
    committed: Sequence[Happened[View]], begun: Sequence[Transaction], first: dict[Key, int]
) -> None:
    """Check the ``committed`` history, and the first statements of all ``begun`` transactions."""
    versions = _Versions(first, committed)
    for happened in sorted(committed, key=lambda past: (past.timestamp, not past.wrote)):
        if not happened.is_blind:
            versions.require_current(happened.name, happened.call, happened.timestamp)
        if isinstance(happened, Transaction) and happened.is_read_committed:
            view = _replay_statements(happened, versions, is_committed=True)
        else:
            view = _replay_at_once(happened, versions)
        versions.commit(happened, view)
    for transaction in begun:
        if transaction.is_read_committed:
            _replay_statements(transaction, versions, is_committed=False)


def _replay_at_once(happened: Happened[View], versions: _Versions) -> View:
    view, answers = View(versions.latest), happened.answers
    if isinstance(happened, Transaction):
        answers = [response.rows for response in happened.responses]
    expected = [step(view) for step in happened.steps]
    assert answers in (None, expected), f"not serializable, which gives {expected}: {happened}"
    return view


def _replay_statements(
    transaction: Transaction, versions: _Versions, *, is_committed: bool
) -> View:
    """A transaction that does not commit may have lost the locks of its writes, unnoticed."""
    view = View(versions.at(0))
    for step, (rows, call, snapshot) in zip(transaction.steps, transaction.responses, strict=True):
        if view.writes and not is_committed:
            break
        if snapshot:
            versions.require_current(transaction.name, call, snapshot)
            view.version = versions.at(snapshot)
        expected = step(view)
        assert rows == expected, f"the snapshot of {step} gives {expected}: {transaction}"
    return view
