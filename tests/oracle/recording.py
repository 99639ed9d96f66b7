"""Neo4j's outcomes, kept in SQLite by version and case or schedule. Runs may share the file."""

import hashlib
import json
import sqlite3
from pathlib import Path
from typing import Final

from tests.documents import ROOT
from tests.oracle.answers import Answer
from tests.oracle.cases import Case
from tests.oracle.database import Outcome
from tests.oracle.schedules import Event, Schedule, Trace

__all__ = ["CACHE", "Recording"]

CACHE: Final = ROOT / ".venv/cache/oracle"


class Recording:
    def __init__(self, folder: Path, version: str, *, with_apoc: bool = False) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.version, self.with_apoc = version, with_apoc
        name = f"{version}-apoc" if with_apoc else version
        self._file = sqlite3.connect(folder / f"{name}.sqlite", timeout=60, isolation_level=None)
        self._file.executescript(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
            "CREATE TABLE IF NOT EXISTS answers (key PRIMARY KEY, outcome)"
        )

    def get(self, case: Case) -> Outcome | None:
        if (stored := self._read(_key(case))) is None:
            return None
        answers, graph, schema = stored
        return Outcome([Answer(*fields) for fields in answers], graph, schema)

    def put(self, case: Case, outcome: Outcome) -> None:
        self._write(_key(case), outcome)

    def get_trace(self, schedule: Schedule) -> Trace | None:
        if (stored := self._read(_hashed(schedule.graph, schedule.steps))) is None:
            return None
        events, graph = stored
        return Trace([Event(*fields) for fields in events], graph)

    def put_trace(self, schedule: Schedule, trace: Trace) -> None:
        self._write(_hashed(schedule.graph, schedule.steps), trace)

    def close(self) -> None:
        self._file.close()

    def _read(self, key: bytes) -> list | None:
        row = self._file.execute("SELECT outcome FROM answers WHERE key = ?", [key]).fetchone()
        return row and json.loads(row[0])

    def _write(self, key: bytes, outcome: Outcome | Trace) -> None:
        self._file.execute("REPLACE INTO answers VALUES (?, ?)", [key, json.dumps(outcome)])


def _key(case: Case) -> bytes:
    sent = [(text, parameters or {}) for text, parameters, _ in case.statements]
    return _hashed(tuple(case.graph), sent, case.ending)


def _hashed(*parts: object) -> bytes:
    return hashlib.sha256(repr(parts).encode()).digest()
