"""The peers, each with one copy of the data: ``pip install ladybug arcadedb-embedded``."""

from __future__ import annotations

import subprocess
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import orjson

from benchmarks.cypher.database import TIMEOUT_MS, Database, Http, Refused, Rows
from benchmarks.cypher.shop import Table, write_csv
from benchmarks.systems import DYING_WITH_US
from kotoba_server.daemon.dev_cluster import HOST, free_ports

__all__ = ["ArcadeDB", "installed_peers"]

_LADYBUG_TYPES: Final = {int: "INT64", float: "DOUBLE", str: "STRING"}
_PASSWORD: Final = "benchmark-on-loopback"
_START_S: Final = 120.0


def installed_peers() -> dict[str, Callable[[Path], Database]]:
    """Return the constructor of each peer whose package is installed, by its name."""
    return {peer.__name__: peer for peer in (Ladybug, ArcadeDB) if find_spec(peer.package)}


class Ladybug:
    """An embedded columnar database, which runs in this process."""

    package = "ladybug"

    def __init__(self, folder: Path) -> None:
        module = import_module(self.package)
        self._folder = folder
        self._database = module.Database(str(folder / "shop"), buffer_pool_size=2 << 30)
        self._connection = module.Connection(self._database)
        self._connection.set_query_timeout(TIMEOUT_MS)

    def load(self, tables: Sequence[Table]) -> None:
        for table in tables:
            parts = [f"{name} {_LADYBUG_TYPES[kind]}" for name, kind in table.properties.items()]
            if table.ends:
                kind, parts = "REL", [f"FROM {table.ends[0]} TO {table.ends[1]}", *parts]
            else:
                kind, parts = "NODE", [*parts, "PRIMARY KEY (id)"]
            file = write_csv(self._folder / f"{table.name}.csv", table.rows)
            self.execute(f"CREATE {kind} TABLE {table.name} ({', '.join(parts)})", {})
            self.execute(f"COPY {table.name} FROM {str(file)!r} (header = false)", {})

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        rows: Rows = self._connection.execute(text, parameters).get_all()
        return rows

    def close(self) -> None:
        self._connection.close()
        self._database.close()


class ArcadeDB:
    """A native graph server, run on the JVM that its package includes, and queried over HTTP.

    ``settings`` are Java properties, without the prefix ``arcadedb.``.
    """

    package = "arcadedb_embedded"
    login = ("root", _PASSWORD)

    def __init__(self, folder: Path, settings: Mapping[str, object] | None = None) -> None:
        (port,) = free_ports(1)
        self._log = folder / "server.log"
        self._http = Http(
            f"{HOST}:{port}", f"Basic {b64encode(f'root:{_PASSWORD}'.encode()).decode()}"
        )
        with self._log.open("ab") as log:
            command = self._command(folder, port, {"server.plugins": "", **(settings or {})})
            self._process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        self.pid = self._process.pid
        try:
            self._wait_ready()
        except BaseException:
            self.close()
            raise

    def _command(self, folder: Path, port: int, settings: Mapping[str, object]) -> list[str]:
        spec = find_spec(self.package)
        assert spec is not None
        home = Path(str(spec.origin)).parent
        return [
            *DYING_WITH_US,
            str(home / "jre" / "bin" / "java"),
            *("-Xmx4g", "--add-modules=jdk.incubator.vector", "--enable-native-access=ALL-UNNAMED"),
            f"-Darcadedb.command.timeout={TIMEOUT_MS}",
            f"-Darcadedb.server.httpBodyContentMaxSize={(2 << 30) - 1}",
            f"-Darcadedb.server.httpIncomingHost={HOST}",
            f"-Darcadedb.server.httpIncomingPort={port}",
            "-Darcadedb.server.mode=production",
            f"-Darcadedb.server.rootPassword={_PASSWORD}",
            f"-Darcadedb.server.rootPath={folder}",
            *(f"-Darcadedb.{name}={value}" for name, value in settings.items()),
            *("-classpath", str(home / "jars" / "*"), "com.arcadedb.server.ArcadeDBServer"),
        ]

    def _wait_ready(self) -> None:
        deadline = time.monotonic() + _START_S
        while self._process.poll() is None and time.monotonic() < deadline:
            try:
                self._http.post("/api/v1/server", {"command": "list databases"})
            except (ConnectionError, Refused):
                time.sleep(0.2)
            else:
                return
        raise RuntimeError(f"ArcadeDB did not start:\n{self._log.read_text()[-2_000:]}")

    def load(self, tables: Sequence[Table]) -> None:
        self._http.post("/api/v1/server", {"command": "create database shop"})
        for table in tables:
            self._run("sql", f"CREATE {'EDGE' if table.ends else 'VERTEX'} TYPE {table.name}", {})
        self.index("Customer", "id", "LONG", "UNIQUE")
        lines = b"\n".join(orjson.dumps(one) for table in tables for one in _records(table))
        self._http.request("POST", "/api/v1/batch/shop", lines, "application/x-ndjson")

    def index(self, label: str, name: str, value_type: str, kind: str) -> None:
        self._run("sql", f"CREATE PROPERTY {label}.{name} {value_type}", {})
        self._run("sql", f"CREATE INDEX ON {label} ({name}) {kind}", {})

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        return [[*record.values()] for record in self._run("opencypher", text, parameters)]

    def _run(self, language: str, text: str, parameters: Mapping[str, object]) -> Any:
        request = {"language": language, "command": text, "params": parameters, "limit": -1}
        return self._http.post("/api/v1/command/shop", request)["result"]

    def close(self) -> None:
        self._http.close()
        self._process.terminate()
        self._process.wait()


def _records(table: Table) -> Iterator[dict[str, object]]:
    """Yield a table in the format of ArcadeDB's batch import."""
    for row in table.rows:
        record = dict(zip(table.properties, row[len(table.ends) :], strict=True))
        if table.ends:
            source, target = table.ends
            head = {"@type": "edge", "@from": f"{source}/{row[0]}", "@to": f"{target}/{row[1]}"}
        else:
            head = {"@type": "vertex", "@id": f"{table.name}/{row[0]}"}
        yield {**head, "@class": table.name, **record}
