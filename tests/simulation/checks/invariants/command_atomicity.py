"""Command atomicity: each state of the catalog has all of a transaction's commands, or none.

It has none unless the commit was sent and has not certainly failed. At rest it has all effects of
each acknowledged commit, and no provisional constraint.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Literal

from cluster_core.catalog.access.stored_credentials import STATE_NAME, decode_table
from cluster_core.catalog.database_table import decode_row
from cluster_core.common.types import META_GROUP
from cluster_core.graph.indexes.definitions import IndexState, name_of
from cluster_core.replication.evaluation import read_definitions
from cluster_core.storage import keys
from tests.simulation.checks.invariants.view import Life, ReplicaView, Views
from tests.simulation.harness.world import World

__all__ = ["CommandAtomicity", "Commands"]


@dataclass
class Commands:
    """A transaction. No other one changes the entries that it adds and removes."""

    added: Collection[str]
    removed: Collection[str]
    state: Literal["open", "sent", "committed", "failed"] = "open"

    def effects_in(self, entries: set[str]) -> set[bool]:
        return {name in entries for name in self.added} | {
            name not in entries for name in self.removed
        }


def _entries(view: ReplicaView) -> set[str]:
    """Name each index, account and database of a meta replica. A database's name has its size."""
    indexes = read_definitions(view.engine, META_GROUP)
    found = {name_of(it) for it in indexes if it.state < IndexState.DROPPING and not it.builder}
    if table := view.replica.state(STATE_NAME):
        found.update(decode_table(table).credentials.labels())
    for _, value in view.replica.scan_prefix(keys.DATABASE_ROWS):
        row = decode_row(value)
        if count := row.info.partitions.count if row.info.is_live else row.successor:
            found.add(f"{row.info.name}/{count}")
    return found


class CommandAtomicity:
    """Checks each state that a server applies, once it has ``since``, which creates the entries."""

    def __init__(self, world: World, since: int) -> None:
        self.transactions: list[Commands] = []
        self._views = Views(world)
        self._since = since
        self._checked: dict[Life, int] = {}
        self._before = world.loop.after_turn
        world.loop.after_turn = self._after_turn

    def _catalogs(self) -> list[ReplicaView]:
        metas = (view for view in self._views() if view.group == META_GROUP)
        return [view for view in metas if view.applied >= self._since]

    def _after_turn(self) -> None:
        if self._before is not None:
            self._before()
        for view in self._catalogs():
            if self._checked.get(view.life) != view.applied:
                self._checked[view.life] = view.applied
                self._check(view)

    def _check(self, view: ReplicaView) -> None:
        entries = _entries(view)
        for transaction in self.transactions:
            effects = transaction.effects_in(entries)
            assert len(effects) == 1, f"{view.node} has a part of {transaction}: {sorted(entries)}"
            if transaction.state in ("open", "failed"):
                assert effects == {False}, f"{view.node} has the effects of {transaction}"

    def has_provisional(self) -> bool:
        return any(
            index.builder
            for view in self._catalogs()
            for index in read_definitions(view.engine, META_GROUP)
        )

    def at_rest(self) -> None:
        assert not self.has_provisional(), "a provisional constraint is left"
        for view in self._catalogs():
            self._check(view)
            for transaction in self.transactions:
                if transaction.state == "committed":
                    assert transaction.effects_in(_entries(view)) == {True}, f"lost: {transaction}"
