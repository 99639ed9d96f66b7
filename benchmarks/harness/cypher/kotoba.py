"""Kotoba under test: a local cluster with three replicas, and strong reads."""

import re
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final

from benchmarks.harness.cypher.background import write, writing
from benchmarks.harness.cypher.database import TIMEOUT_MS, Bolt, Http, Refused, Rows
from benchmarks.harness.cypher.shop import Table, write_csv
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run, node_environment

__all__ = ["Kotoba", "KotobaOverBolt"]

_WAIT_S: Final = 600.0
_REBALANCE_S: Final = 86_400.0
_POLL_S: Final = 0.2
_POLLS_PER_STATEMENT: Final = 10
"""A small graph is cached only when a statement needs it. More of them would slow down a build."""
_TYPES: Final = {int: "int", float: "float", str: "string", list: "float[]"}


class Kotoba:
    """Statements go to the first server, over HTTP. ``cache_bytes`` is each server's column cache
    budget, and ``options`` are other settings.
    """

    def __init__(
        self,
        folder: Path,
        servers: int,
        cache_bytes: int | None,
        *,
        bolt_port: int | None = None,
        **options: object,
    ) -> None:
        if cache_bytes is not None:
            options["column_cache_bytes_max"] = cache_bytes
        self.cluster = LocalCluster(servers, folder=folder, options=options, bolt_port=bolt_port)
        self._servers = [Http(node.address) for node in self.cluster.nodes.values()]
        self._has_cache = cache_bytes != 0
        self._python = [sys.executable]

    def use_release(self, bin_folder: Path) -> None:
        """Run the servers and ``kotoba`` from another virtual environment."""
        self._python = ["env", "-u", "PYTHONPATH", str(bin_folder.absolute() / "python")]
        for node in self.cluster.nodes.values():
            node.command[:1] = self._python

    def load(self, tables: Sequence[Table]) -> None:
        self.import_tables(tables)
        self.constrain("Customer")

    def import_tables(self, tables: Sequence[Table]) -> None:
        self.bulk_load(self.write_tables(tables))

    def write_tables(self, tables: Sequence[Table]) -> list[str]:
        """Write a file for each table, and return the options of ``kotoba import`` for them."""
        options = []
        for table in tables:
            file = write_csv(self.cluster.folder / f"{table.name}.csv", _import_rows(table))
            options += ["--edges" if table.ends else "--nodes", f"{table.name}={file}"]
        return options

    def start(self) -> None:
        self.cluster.start()
        self.cluster.wait_ready(_WAIT_S)

    def bulk_load(self, options: Sequence[str]) -> None:
        """Start the servers, and run ``kotoba import --bulk`` with ``options``."""
        self.start()
        self.command("import", "--bulk", *options)

    def command(self, *arguments: str) -> None:
        """Run ``kotoba`` with ``arguments``."""
        command = [*self._python, "-P", "-c", "from kotoba_server.cli import client; client()"]
        command += ["--url", self.cluster.urls[0], *arguments]
        subprocess.run(command, env=node_environment(), stdout=sys.stderr, check=True)

    def start_new_server(self) -> None:
        added = self.cluster.add()
        added.command[:1] = self._python
        self.cluster.start(added.node_id)

    def add_servers(self, count: int) -> None:
        """Start new servers, and wait until the replicas of all databases have moved."""
        for _ in range(count):
            self.start_new_server()
        self.cluster.wait_settled(_REBALANCE_S)  # covers only the default database
        deadline = time.monotonic() + _REBALANCE_S
        with Client(self.cluster.urls[0]) as client:
            while client.request("GET", "/v1/rebalance")["replicas_left"]:
                if time.monotonic() > deadline:
                    raise TimeoutError("the replicas were not rebalanced")
                time.sleep(1)

    def replace_server(self, name: str) -> None:
        """Kill a server other than the first, force it out, and add a new one."""
        self.cluster.kill(name)
        self.command("members", "remove", name, "--force")
        self.cluster.wipe(name)
        del self.cluster.nodes[name]
        self.add_servers(1)

    def constrain(self, label: str) -> None:
        """Make ``id`` unique among the nodes with ``label``, and wait until that is enforced."""
        execute = partial(_execute, self._servers[0])
        try:
            execute(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE", {})
        except Refused as error:
            if not str(error).startswith("504 "):  # After a timeout, the build goes on.
                raise
        for _ in _polls("the uniqueness constraint"):
            if ["ONLINE", [label]] in execute("SHOW INDEXES YIELD state, labelsOrTypes", {}):
                return

    def restart(self) -> float | None:
        """Restart all servers; return the seconds until all have built their cache, if they do."""
        self.cluster.stop()
        began = time.monotonic()
        self.start()
        is_built = self._has_cache and all(map(_wait_for_cache, self._servers))
        seconds = time.monotonic() - began
        self.cluster.wait_settled(_WAIT_S)
        return seconds if is_built else None

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        return _execute(self._servers[0], text, parameters)

    def execute_everywhere(self, text: str) -> list[Rows]:
        return [_execute(server, text, {}) for server in self._servers]

    def has_search_backlog(self) -> bool:
        texts = (server.request("GET", "/metrics") for server in self._servers)
        return any(re.search(rb"(?m)^kotoba_search_index_backlog [1-9]", it) for it in texts)

    def write(self) -> None:
        """Commit one write, so that the next read needs a new snapshot."""
        write(self._servers[0], customer=0)

    def writing(self, per_s: int, customers: int) -> AbstractContextManager[list[bool]]:
        """Write through all servers in the background."""
        return writing([node.address for node in self.cluster.nodes.values()], per_s, customers)

    def cache_metrics(self) -> dict[str, float]:
        """Return the first server's ``kotoba_column_cache_*`` metrics, without that prefix."""
        return _cache_metrics(self._servers[0])

    def metrics(self) -> list[dict[str, float]]:
        """Return each server's ``kotoba_*`` metrics that have no labels, without that prefix."""
        return [_metrics(server, "kotoba_") for server in self._servers]

    def close(self) -> None:
        for server in self._servers:
            server.close()
        self.cluster.close()


class KotobaOverBolt(Kotoba):
    """Statements go through the same driver as those of the peers."""

    def __init__(
        self, folder: Path, servers: int, cache_bytes: int | None, **options: object
    ) -> None:
        port = free_run(servers)
        super().__init__(folder, servers, cache_bytes, bolt_port=port, **options)
        self.bolt = Bolt(f"{HOST}:{port}")

    def execute(self, text: str, parameters: Mapping[str, object]) -> Rows:
        return self.bolt.execute(text, parameters)

    def close(self) -> None:
        self.bolt.close()
        super().close()


def _import_rows(table: Table) -> Iterator[Sequence[object]]:
    header = [f"{name}:{_TYPES[kind]}" for name, kind in table.properties.items()]
    if table.ends:
        source, target = table.ends
        return chain([[f":START_ID({source})", f":END_ID({target})", *header]], table.rows)
    return chain([[f":ID({table.name})", *header]], ((row[0], *row) for row in table.rows))


def _execute(server: Http, text: str, parameters: Mapping[str, object]) -> Rows:
    request = {"statement": text, "parameters": parameters, "timeout_ms": TIMEOUT_MS}
    response = server.post("/v1/cypher", request)
    if response["truncated"]:
        raise Refused(f"the result was truncated by the bound {response['bound']}")
    rows: Rows = response["rows"]
    return rows


def _cache_metrics(server: Http) -> dict[str, float]:
    return _metrics(server, "kotoba_column_cache_")


def _metrics(server: Http, prefix: str) -> dict[str, float]:
    text = server.request("GET", "/metrics").decode()
    found = re.findall(rf"(?m)^{prefix}(\w+) (\S+)", text)
    return {name: float(value) for name, value in found}


def _wait_for_cache(server: Http) -> bool:
    """Return True once the cache is built, or False if the graph does not fit."""
    for poll, _ in enumerate(_polls("the column cache")):
        metrics = _cache_metrics(server)
        if metrics["builds_total"] or metrics["too_small"]:
            break
        if poll % _POLLS_PER_STATEMENT == 0:
            with suppress(Refused):
                _execute(server, "MATCH (k:Category) RETURN max(k.id)", {})
    return not metrics["too_small"]


def _polls(subject: str) -> Iterator[None]:
    deadline = time.monotonic() + _WAIT_S
    while time.monotonic() < deadline:
        yield
        time.sleep(_POLL_S)
    raise TimeoutError(f"{subject} was not built within {_WAIT_S:.0f} s")
