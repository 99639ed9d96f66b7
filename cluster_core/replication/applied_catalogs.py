"""Applied catalogs: what a meta replica remembers of the changes to each database's keys."""

from collections.abc import Callable
from typing import Final

from cluster_core.common.ports import Engine
from cluster_core.common.types import META_GROUP
from cluster_core.replication.command import Command
from cluster_core.replication.mode import Mode, decode_mode, mode_key, read_mode
from cluster_core.storage import keys

__all__ = ["AppliedCatalogs"]


class AppliedCatalogs:
    """Caches the modes, and collects changes for their readers. A snapshot replaces the object."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._modes: dict[int, Mode] = {}
        self.changed_indexes: Final[dict[int, set[int]]] = {}
        """The index changes that a database's cache has yet to read. The cache adds its entry."""
        self.changed: Final[set[int]] = set()
        """The databases with changes that upkeep has yet to look at."""
        self.on_index_change: Callable[[int, int], None] = lambda _database, _index: None
        """Set by upkeep. The change is readable from the next turn on."""

    def mode(self, database: int) -> Mode:
        mode = self._modes.get(database)
        if mode is None:
            mode = self._modes[database] = read_mode(self._engine, META_GROUP, database)
        return mode

    def note(self, command: Command) -> None:
        """Take note of a command that is being applied."""
        for key, value in zip(command.puts[::2], command.puts[1::2], strict=True):
            if key == mode_key(META_GROUP, database := self._note_key(key)):
                self._modes[database] = decode_mode(value)
        for key in command.deletes:
            self._note_key(key)
        for begin, _ in command.cleared:
            if database := keys.split_catalog(begin)[0]:
                self._modes.pop(database, None)
                self.changed_indexes.pop(database, None)

    def _note_key(self, key: bytes) -> int:
        database, rest = keys.split_catalog(key)
        self.changed.add(database)
        if rest.startswith(keys.INDEX):
            index = int.from_bytes(rest[1:], "big")
            self.on_index_change(database, index)
            if database in self.changed_indexes:
                self.changed_indexes[database].add(index)
        return database
