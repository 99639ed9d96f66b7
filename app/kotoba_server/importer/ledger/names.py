"""Node names in the ledger: which row holds each name, and the digest of the node that it wrote.

The identities of merged rows are claimed likewise: the first row wins, in every attempt.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import repeat
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from cluster_core.errors import InvalidRequest
from cluster_core.graph.model.cid import cid_text, parse_cid
from kotoba_server.importer.ledger.state_file import StateFile
from kotoba_server.importer.model.rows import Key, Names

if TYPE_CHECKING:
    from kotoba_server.importer.ledger.name_table import NameTable

__all__ = ["MergeIdentities", "NodeNames", "Place", "is_cid"]

_VARIABLES_MAX: Final = 999
"""Variables per statement that every build of SQLite allows."""
_RECENT_MAX: Final = 500_000
"""Node digests that are cached in memory (about 80 MB). A look-up in the file takes as
long as all other work for one end of an edge.
"""
_PACKED_MIN: Final = 4_000_000
"""Digests that a bulk load may cache in packed tables (``name_table.py``) on any machine."""
_MEMORY_PER_PACKED: Final = 8 * 64
"""It caches more while that takes at most an eighth of the machine's memory."""


class Place(NamedTuple):
    """The file and line of a row."""

    file: int
    name: str
    """The file's name."""
    line: int

    def seen_from(self, file: int) -> str:
        return f"line {self.line}" + ("" if self.file == file else f" of {self.name}")


class NodeNames:
    """The names of all nodes in the files. They are on disk, behind a cache of bounded size."""

    def __init__(self, db: StateFile) -> None:
        self._db = db
        self._recent: defaultdict[str, dict[str, bytes]] = defaultdict(dict)
        """Cached digests, by ID space and name."""
        self._packed: dict[str, NameTable] = {}
        """The ID spaces of a bulk load that have outgrown ``_recent``."""

    def claim(self, key: Key, file: int, line: int) -> bool:
        """Claim the name ``key`` for this row, and return whether the row holds it.

        The first row wins. If it failed, a row of a later file may take the name. A row of the same
        file may not, because the first may still be in flight and every attempt must decide alike.
        All other files are finished; see :meth:`Files.check_order`.
        """
        text = _text(key)
        made = self._db.execute(
            "INSERT INTO nodes (key, file, line) VALUES (?, ?, ?) ON CONFLICT (key) DO UPDATE "
            "SET file = excluded.file, line = excluded.line "
            "WHERE digest IS NULL AND file != excluded.file",
            (text, file, line),
        )
        if made.rowcount:
            return True
        found = self._db.execute("SELECT file, line FROM nodes WHERE key = ?", (text,)).fetchone()
        return bool(found == (file, line))

    def mark_optional(self, file: int, *, is_optional: bool) -> None:
        """Record whether the names of a file are plain ids that later files may use again."""
        self._db.set_fact(f"optional_ids:{file}", "yes" if is_optional else "")

    def is_optional(self, file: int) -> bool:
        return bool(self._db.fact(f"optional_ids:{file}"))

    def record_reuse(self, file: int, warning: str) -> None:
        """Keep the warning that a file shares ids with an earlier one, for later files of edges."""
        self._db.set_fact(f"reused_ids:{file}", warning)

    def reuse_warning(self, file: int) -> str | None:
        return self._db.fact(f"reused_ids:{file}")

    def release(self, key: Key) -> None:
        """Free a name. Its node stays in the graph."""
        self._db.execute("DELETE FROM nodes WHERE key = ?", (_text(key),))
        self._recent[key[0]].pop(key[1], None)
        self._packed.pop(key[0], None)

    def claim_new(self, lines: Mapping[Key, int], file: int) -> set[Key]:
        """Claim the names that no row has claimed, and return those that these lines hold."""
        texts = {_text(key): key for key in lines}
        self._db.executemany(
            "INSERT OR IGNORE INTO nodes (key, file, line) VALUES (?, ?, ?)",
            zip(texts, repeat(file), lines.values()),
        )
        return {
            texts[text]
            for text, holder, line in self._select_nodes("key, file, line", list(texts))
            if (holder, line) == (file, lines[texts[text]])
        }

    def enter_all(
        self, named: Names, file: int, lines: Sequence[int], digests: Sequence[bytes]
    ) -> bool:
        """Claim names and record their digests at once, for a bulk load, where a valid node is
        certain to be written.

        If any name is taken, change nothing and return False; :meth:`claim` then decides each row.
        """
        rows = zip(map("\0".join, named.keys), repeat(file), lines, digests)
        if are_new := self._db.insert_all("nodes VALUES (?, ?, ?, ?)", rows, len(lines)):
            self._cache(named, digests)
        return are_new

    def record(self, nodes: Sequence[tuple[Key, bytes]]) -> None:
        """Record the digests of written nodes, whose names are claimed."""
        self._db.executemany(
            "UPDATE nodes SET digest = ? WHERE key = ?",
            [(digest, _text(key)) for key, digest in nodes],
        )
        spaces: defaultdict[str, dict[str, bytes]] = defaultdict(dict)
        for (space, name), digest in nodes:
            spaces[space][name] = digest
        for space, digests in spaces.items():
            self._cache(Names(space, list(digests)), digests.values())

    def clear_cache(self) -> None:
        self._recent.clear()
        self._packed.clear()

    def holder(self, key: Key) -> Place:
        """Return the row that holds this name."""
        found = self._db.execute(
            "SELECT file, name, line FROM nodes JOIN files USING (file) WHERE key = ?",
            (_text(key),),
        )
        return Place(*found.fetchone())

    def is_claimed(self, key: Key) -> bool:
        """Return whether any row has claimed this name, written or not."""
        found = self._db.execute("SELECT 1 FROM nodes WHERE key = ?", (_text(key),))
        return found.fetchone() is not None

    def has_space(self, space: str) -> bool:
        """Return whether any row has claimed a name in this ID space."""
        found = self._db.execute(
            "SELECT 1 FROM nodes WHERE key >= ? AND key < ?", (f"{space}\0", f"{space}\1")
        )
        return found.fetchone() is not None

    def files_with_ids(self) -> set[int]:
        return {file for (file,) in self._db.execute("SELECT DISTINCT file FROM nodes")}

    def digest(self, key: Key) -> bytes | None:
        """Return the digest of the node named ``key``, once it is written or certain to be."""
        if (recent := self._recent[key[0]].get(key[1])) is not None:
            return recent
        found = self._db.execute("SELECT digest FROM nodes WHERE key = ?", (_text(key),)).fetchone()
        return None if found is None else found[0]

    def digests(self, named: Names) -> list[bytes | None]:
        """Batched :meth:`digest`, twice as fast."""
        if named.space in self._packed:
            recent = self._packed[named.space].get(named.names)
        else:
            recent = list(map(self._recent[named.space].get, named.names))
        if all(recent):
            return recent
        missing = {name for name, digest in zip(named.names, recent, strict=True) if not digest}
        names = {_text((named.space, name)): name for name in sorted(missing)}
        found = self._select_nodes("key, digest", list(names))
        known = {names[text]: digest for text, digest in found if digest}
        self._cache(Names(named.space, list(known)), known.values())
        return list(map(known.get, named.names, recent))

    def cid_of(self, key: Key) -> str | None:
        """Return the CID of the node named ``key``. An unclaimed name may itself be a CID.

        The name of a failed row resolves to nothing: when an export is imported into its own
        cluster, that name is the CID of the node that the row should have copied.
        """
        digest = self.digest(key)
        if digest is not None:
            return cid_text(digest)
        return key[1] if is_cid(key[1]) and not self.is_claimed(key) else None

    def written(self) -> Iterator[tuple[Key, bytes]]:
        """Yield all written nodes that have a name."""
        found = self._db.execute("SELECT key, digest FROM nodes WHERE digest IS NOT NULL")
        for text, digest in found:
            space, _, name = text.partition("\0")
            yield (space, name), digest

    def _select_nodes(self, columns: str, keys: Sequence[str]) -> Iterator[Any]:
        for at in range(0, len(keys), _VARIABLES_MAX):
            batch = keys[at : at + _VARIABLES_MAX]
            marks = ",".join("?" * len(batch))
            select = f"SELECT {columns} FROM nodes WHERE key IN ({marks})"
            yield from self._db.execute(select, batch)

    def _cache(self, named: Names, digests: Iterable[bytes]) -> None:
        """Cache digests while there is room. Edges name nodes in any order, so none is evicted."""
        space, names = named
        if space not in self._packed and sum(map(len, self._recent.values())) < _RECENT_MAX:
            self._recent[space].update(zip(names, digests, strict=True))
        elif self._db.is_bulk_load and sum(map(len, self._packed.values())) < _packed_max():
            if space not in self._packed:
                self._pack(space)
            self._packed[space].add(names, digests)

    def _pack(self, space: str) -> None:
        from kotoba_server.importer.ledger.name_table import NameTable  # imports numpy

        recent = self._recent.pop(space, {})
        self._packed[space] = NameTable()
        self._packed[space].add(list(recent), recent.values())


@cache
def _packed_max() -> int:
    from kotoba_server.settings.memory import usable_memory_bytes  # imports all of the settings

    return max(_PACKED_MIN, usable_memory_bytes() // _MEMORY_PER_PACKED)


class MergeIdentities:
    """Finds the rows that would write the same entity or unique key as an earlier row."""

    def __init__(self, db: StateFile) -> None:
        self._db = db

    def first_of(self, identity: bytes, file: int, line: int) -> Place | None:
        """Register this row's merge identity; return an earlier row that has it, if any."""
        made = self._db.execute(
            "INSERT OR IGNORE INTO merged_rows VALUES (?, ?, ?)", (identity, file, line)
        )
        return None if made.rowcount else self._other_with(identity, file, line)

    def take_all(self, identities: Sequence[bytes], file: int, line: int) -> Place | None:
        """Like :meth:`first_of`, for a row that takes all of the identities or none."""
        others = (self._other_with(identity, file, line) for identity in identities[1:])
        firsts = (self.first_of(identity, file, line) for identity in identities)
        return next(filter(None, others), None) or next(filter(None, firsts), None)

    def enter_all(self, claims: Sequence[tuple[bytes, int]], file: int) -> bool:
        """Register identities with their lines. If any is taken, register none and return False."""
        rows = ((identity, file, line) for identity, line in claims)
        return self._db.insert_all("merged_rows VALUES (?, ?, ?)", rows, len(claims))

    def withdraw(self, claims: Sequence[tuple[bytes, int]]) -> None:
        """Undo a successful :meth:`enter_all`."""
        identities = ((identity,) for identity, _ in claims)
        self._db.executemany("DELETE FROM merged_rows WHERE identity = ?", identities)

    def _other_with(self, identity: bytes, file: int, line: int) -> Place | None:
        found = self._db.execute(
            "SELECT file, name, line FROM merged_rows JOIN files USING (file) "
            "WHERE merged_rows.identity = ?",
            (identity,),
        ).fetchone()
        return None if found is None or (found[0], found[2]) == (file, line) else Place(*found)


def is_cid(text: str) -> bool:
    if not text.startswith("baf"):
        return False
    try:
        parse_cid(text)
    except InvalidRequest:
        return False
    return True


def _text(key: Key) -> str:
    return "\0".join(key)
