"""Neo4j's outcomes, kept in SQLite by version and case. Several runs may share the file."""

from __future__ import annotations

import hashlib
import json
import sqlite3
from pathlib import Path

from tests.oracle.answers import Answer
from tests.oracle.cases import Case
from tests.oracle.database import Outcome

__all__ = ["Recording"]


class Recording:
    def __init__(self, folder: Path, version: str) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.version = version
        self._file = sqlite3.connect(folder / f"{version}.sqlite", timeout=60, isolation_level=None)
        self._file.executescript(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
            "CREATE TABLE IF NOT EXISTS outcomes (key PRIMARY KEY, outcome)"
        )

    def get(self, case: Case) -> Outcome | None:
        query = "SELECT outcome FROM outcomes WHERE key = ?"
        if (row := self._file.execute(query, [_key(case)]).fetchone()) is None:
            return None
        answers, graph, schema = json.loads(row[0])
        return Outcome([Answer(*fields) for fields in answers], graph, schema)

    def put(self, case: Case, outcome: Outcome) -> None:
        self._file.execute("REPLACE INTO outcomes VALUES (?, ?)", [_key(case), json.dumps(outcome)])

    def close(self) -> None:
        self._file.close()


def _key(case: Case) -> bytes:
    sent = [(text, parameters or {}) for text, parameters, _ in case.statements]
    return hashlib.sha256(repr((tuple(case.graph), sent, case.ending)).encode()).digest()
