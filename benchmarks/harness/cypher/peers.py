"""The peers, each with one copy of the data. The servers among them sync each commit.

Neo4j needs Maven and a JDK. For the others: ``pip install ladybug arcadedb-embedded``.
"""

import shutil
import subprocess
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import orjson

from benchmarks.harness.command import say
from benchmarks.harness.cypher.database import TIMEOUT_MS, Bolt, Database, Http, Refused, Rows
from benchmarks.harness.cypher.shop import Table, write_csv
from benchmarks.harness.http.systems import DYING_WITH_US
from benchmarks.harness.usage import process_cpu_s, threads_cpu_s
from benchmarks.neo4j_server import HEAP, neo4j_server
from kotoba_server.daemon.dev_cluster import HOST, free_ports

__all__ = ["ArcadeDB", "Neo4j", "installed_peers", "installed_servers", "warm_jvm"]

_LADYBUG_TYPES: Final = {int: "INT64", float: "DOUBLE", str: "STRING"}
_WARM_UP_ROUND_CPU_S: Final = 15.0
_WARM_UP_ROUNDS_MAX: Final = 20
_COMPILING_SHARE_MAX: Final = 0.2
_NEO4J_CONVERSIONS: Final = {
    int: "toInteger({})",
    float: "toFloat({})",
    str: "{}",
    list: "toFloatList(split({}, ';'))",
}
_PASSWORD: Final = "benchmark-on-loopback"
_START_S: Final = 120.0


def installed_servers() -> dict[str, type[Neo4j | ArcadeDB]]:
    """Return the peers that speak Bolt and can run on this machine, by name."""
    servers: dict[str, type[Neo4j | ArcadeDB]] = {}
    if shutil.which("mvn") and shutil.which("javac"):
        servers["Neo4j"] = Neo4j
    if find_spec(ArcadeDB.package):
        servers["ArcadeDB"] = ArcadeDB
    return servers


def installed_peers() -> dict[str, Callable[[Path], Database]]:
    """Return the constructor of each peer that can run on this machine, by name."""
    return {**installed_servers(), **({"Ladybug": Ladybug} if find_spec(Ladybug.package) else {})}


def warm_jvm(
    database: Database, work: Callable[[], object], rounds_max: int = _WARM_UP_ROUNDS_MAX
) -> None:
    """Repeat ``work`` on a peer that runs on a JVM, until its JIT compilers have little to do."""
    if not isinstance(database, Neo4j | ArcadeDB):
        return
    name, pid = type(database).__name__, database.pid
    say(f"warming up {name}")
    for _ in range(rounds_max):
        total_s, compiling_s = process_cpu_s(pid), threads_cpu_s(pid, "Compiler")
        while (used_s := process_cpu_s(pid) - total_s) < _WARM_UP_ROUND_CPU_S:
            work()
        share = (threads_cpu_s(pid, "Compiler") - compiling_s) / used_s
        say(f"{name} spends {share:.0%} of its CPU time compiling")
        if share < _COMPILING_SHARE_MAX:
            return


class Neo4j:
    """Neo4j Community, with a heap and a page cache that hold the whole graph."""

    def __init__(self, folder: Path, *, with_apoc: bool = False) -> None:
        self._folder = folder.absolute()
        self._stack = ExitStack()
        settings = {"server.directories.import": self._folder}
        options = (*HEAP, "-Dapoc.import.file.enabled=true")
        server = self._stack.enter_context(
            neo4j_server(folder, settings=settings, jvm_options=options, with_apoc=with_apoc)
        )
        self.pid = server.pid
        self.bolt = self._stack.enter_context(closing(Bolt(server.address)))

    def load(self, tables: Sequence[Table]) -> None:
        """Loading needs an index on each label. Only that of customers stays, as in Kotoba."""
        for table in tables:
            file = write_csv(self._folder / f"{table.name}.csv", table.rows)
            self.execute(_load_statement(table), {"url": f"file:///{file.name}"})
            if not table.ends:
                self.constrain(table.name)
        for table in tables:
            if not table.ends and table.name != "Customer":
                self.execute(f"DROP CONSTRAINT {table.name}", {})
        self.execute("CALL db.prepareForReplanning()", {})

    def constrain(self, label: str) -> None:
        self.execute(f"CREATE CONSTRAINT {label} FOR (n:{label}) REQUIRE n.id IS UNIQUE", {})

    def index(self, label: str, name: str) -> None:
        self.execute(f"CREATE INDEX FOR (n:{label}) ON (n.{name})", {})
        self.execute("CALL db.awaitIndexes()", {})

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        return self.bolt.execute(text, parameters)

    def close(self) -> None:
        self._stack.close()


def _load_statement(table: Table) -> str:
    properties = ", ".join(
        f"{name}: " + _NEO4J_CONVERSIONS[kind].format(f"row[{column}]")
        for column, (name, kind) in enumerate(table.properties.items(), start=len(table.ends))
    )
    write = f"CREATE (:{table.name} {{{properties}}})"
    if table.ends:
        source, target = table.ends
        write = (
            f"MATCH (a:{source} {{id: toInteger(row[0])}}) "
            f"MATCH (b:{target} {{id: toInteger(row[1])}}) "
            f"CREATE (a)-[:{table.name} {{{properties}}}]->(b)"
        )
    return f"LOAD CSV FROM $url AS row CALL (row) {{ {write} }} IN TRANSACTIONS OF 20000 ROWS"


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
    """A native graph server, run on the JVM that its package includes."""

    package = "arcadedb_embedded"

    def __init__(self, folder: Path) -> None:
        port, bolt_port = free_ports(2)
        self.bolt = Bolt(f"{HOST}:{bolt_port}", "shop", ("root", _PASSWORD))
        self._log = folder / "server.log"
        self._http = Http(
            f"{HOST}:{port}", f"Basic {b64encode(f'root:{_PASSWORD}'.encode()).decode()}"
        )
        with self._log.open("ab") as log:
            command = self._command(folder, port, bolt_port)
            self._process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        self.pid = self._process.pid
        try:
            self._wait_ready()
        except BaseException:
            self.close()
            raise

    def _command(self, folder: Path, port: int, bolt_port: int) -> list[str]:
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
            "-Darcadedb.server.plugins=Bolt:com.arcadedb.bolt.BoltProtocolPlugin",
            f"-Darcadedb.bolt.host={HOST}",
            f"-Darcadedb.bolt.port={bolt_port}",
            "-Darcadedb.txWalFlush=1",
            *("-classpath", str(home / "jars" / "*"), "com.arcadedb.server.ArcadeDBServer"),
        ]

    def _wait_ready(self) -> None:
        deadline = time.monotonic() + _START_S
        while self._process.poll() is None and time.monotonic() < deadline:
            try:
                self._http.post("/api/v1/server", {"command": "list databases"})
            except ConnectionError, Refused:
                time.sleep(0.2)
            else:
                return
        raise RuntimeError(f"ArcadeDB did not start:\n{self._log.read_text()[-2_000:]}")

    def load(self, tables: Sequence[Table]) -> None:
        self._http.post("/api/v1/server", {"command": "create database shop"})
        for table in tables:
            self._sql(f"CREATE {'EDGE' if table.ends else 'VERTEX'} TYPE {table.name}")
        self.constrain("Customer")
        lines = b"\n".join(orjson.dumps(one) for table in tables for one in _records(table))
        self._http.request("POST", "/api/v1/batch/shop", lines, "application/x-ndjson")

    def constrain(self, label: str) -> None:
        self._sql(f"CREATE PROPERTY {label}.id LONG")
        self._sql(f"CREATE INDEX ON {label} (id) UNIQUE")

    def index(self, label: str, name: str) -> None:
        self._sql(f"CREATE PROPERTY {label}.{name} STRING")
        self._sql(f"CREATE INDEX ON {label} ({name}) NOTUNIQUE")

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        return self.bolt.execute(text, parameters)

    def _sql(self, text: str) -> None:
        self._http.post("/api/v1/command/shop", {"language": "sql", "command": text})

    def close(self) -> None:
        self.bolt.close()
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
