"""Access benchmark: the CPU time of a read by key with a token, and with the query log.

    python -m benchmarks access-cost --baseline OTHER/.venv/bin

Each set-up is one server with a password, except that the client of one presents a token. They take
short turns, by default with managed read transactions over Bolt. The first is the reference for the
ratios.
"""

import json
import secrets
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from statistics import median
from typing import Annotated, Final, NamedTuple

import httpx
import jwt
import neo4j
import typer
from cryptography.hazmat.primitives.asymmetric import rsa
from jwt.algorithms import RSAAlgorithm

from benchmarks.harness.command import say
from benchmarks.harness.usage import cpu_s
from kotoba_server.daemon.dev_cluster import HOST, LocalCluster, free_run

__all__ = ["ROUTES", "measure", "report"]

NODES: Final = 100
"""Each turn reads all of them."""
WARM_UP_ROUNDS: Final = 3
_SETUP: Final = (
    "CREATE CONSTRAINT FOR (c:Customer) REQUIRE c.id IS UNIQUE",
    f"UNWIND range(0, {NODES - 1}) AS id CREATE (:Customer {{id: id}})",
)
_READ: Final = "MATCH (c:Customer {id: $id}) RETURN c.id"
_TOKEN_S: Final = 86_400
_READY_S: Final = 120.0


class _SetUp(NamedTuple):
    options: Mapping[str, object]
    token: str | None = None
    bin_folder: Path | None = None


class _Client(NamedTuple):
    """Reads a customer by each route, and returns the key in the response."""

    session: neo4j.Session
    http: httpx.Client
    cids: dict[int, str]

    def managed(self, key: int) -> object:
        return self.session.execute_read(lambda tx: tx.run(_READ, id=key).single(strict=True)[0])

    def auto_commit(self, key: int) -> object:
        return self.session.run(_READ, id=key).single(strict=True)[0]

    def post_cypher(self, key: int) -> object:
        response = self.http.post(
            "/v1/cypher", json={"statement": _READ, "parameters": {"id": key}}
        )
        return response.raise_for_status().json()["rows"][0][0]

    def get_node(self, key: int) -> object:
        response = self.http.get(f"/v1/nodes/{self.cids[key]}")
        return response.raise_for_status().json()["properties"]["id"]


ROUTES: Final[dict[str, Callable[[_Client, int], object]]] = {
    "Bolt, in a transaction": _Client.managed,
    "Bolt, auto-commit": _Client.auto_commit,
    "`POST /v1/cypher`": _Client.post_cypher,
    "`GET /v1/nodes/{cid}`": _Client.get_node,
}


@contextmanager
def _provider(oidc_file: Path) -> Iterator[str]:
    """Publish a key on loopback, write the settings that trust it, and yield a token."""
    key = rsa.generate_private_key(65_537, 2_048)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            """One document serves as both the metadata and the key set."""
            keys = [RSAAlgorithm.to_jwk(key.public_key(), as_dict=True)]
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps({"issuer": url, "jwks_uri": url, "keys": keys}).encode())

    with HTTPServer((HOST, 0), Handler) as server:
        url = f"http://{HOST}:{server.server_port}/"
        lines = f"well_known_discovery_uri={url}", "audience=kotoba", "claims.groups=groups"
        oidc_file.write_text("".join(f"dbms.security.oidc.local.{line}\n" for line in lines))
        claims = {"iss": url, "aud": "kotoba", "sub": "client", "groups": "admin"}
        signer = jwt.PyJWK(RSAAlgorithm.to_jwk(key, as_dict=True))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield jwt.encode({**claims, "exp": time.time() + _TOKEN_S}, signer, "RS256")
        finally:
            server.shutdown()


@contextmanager
def _running(setup: _SetUp) -> Iterator[tuple[LocalCluster, _Client]]:
    port, password = free_run(1), secrets.token_hex()
    options, variables = (
        {"partition_count": 12, **setup.options},
        {"KOTOBA_AUTH": f"root/{password}"},
    )
    cluster = LocalCluster(1, options=options, bolt_port=port, variables=variables)
    if setup.bin_folder is not None:
        for node in cluster.nodes.values():
            node.command[:1] = [str(setup.bin_folder.absolute() / "python"), "-I"]
    auth = neo4j.bearer_auth(setup.token) if setup.token else ("root", password)
    with cluster, neo4j.GraphDatabase.driver(f"bolt://{HOST}:{port}", auth=auth) as driver:
        cluster.wait_ready(_READY_S)
        for statement in _SETUP:
            driver.execute_query(statement)
        with (
            driver.session(database="neo4j") as session,
            httpx.Client(base_url=cluster.urls[0], timeout=_READY_S) as http,
        ):
            if setup.token:
                http.headers["Authorization"] = f"Bearer {setup.token}"
            else:
                http.auth = httpx.BasicAuth("root", password)
            rows = session.run("MATCH (c:Customer) RETURN c.id, elementId(c)")
            yield cluster, _Client(session, http, {row[0]: row[1] for row in rows})


def _take_turns(
    servers: Mapping[str, tuple[LocalCluster, _Client]], route: str, rounds: int
) -> dict[str, list[float]]:
    samples: dict[str, list[float]] = {name: [] for name in servers}
    for number in range(WARM_UP_ROUNDS + rounds):
        say(f"{route}: round {number + 1} of {WARM_UP_ROUNDS + rounds}")
        for name, (cluster, client) in servers.items():
            before = sum(cpu_s(cluster))
            for customer in range(NODES):
                if ROUTES[route](client, customer) != customer:
                    raise RuntimeError(f"the read of customer {customer} has a wrong result")
            samples[name].append((sum(cpu_s(cluster)) - before) / NODES)
    return {name: times[WARM_UP_ROUNDS:] for name, times in samples.items()}


def measure(
    routes: Sequence[str], rounds: int, baseline: Path | None = None
) -> dict[str, dict[str, list[float]]]:
    """Return the CPU seconds for a read in each round, by route and set-up."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kotoba-bench-")))
        token = stack.enter_context(_provider(folder / "oidc.conf"))
        setups = {"The baseline": _SetUp({}, bin_folder=baseline)} if baseline else {}
        setups |= {
            "With a password": _SetUp({}),
            "With a token": _SetUp({"oidc_file": folder / "oidc.conf"}, token),
            "With the query log": _SetUp({"query_log_dir": folder}),
        }
        servers = {name: stack.enter_context(_running(setup)) for name, setup in setups.items()}
        return {route: _take_turns(servers, route, rounds) for route in routes}


def report(samples: Mapping[str, list[float]]) -> Iterator[str]:
    """Yield a table of medians. A ratio is the median over the rounds."""
    reference = next(iter(samples.values()))
    yield "| Read by key | CPU, ms | Ratio |"
    yield "| --- | ---: | ---: |"
    for name, times in samples.items():
        ratio = median(own / other for own, other in zip(times, reference, strict=True))
        yield f"| {name} | {1_000 * median(times):.2f} | {ratio:.2f} |"


def main(
    *,
    rounds: Annotated[
        int, typer.Option("--rounds", "--pairs", min=1, help="After three that warm up.")
    ] = 31,
    all_routes: Annotated[bool, typer.Option(help="Also auto-commit and HTTP reads.")] = False,
    baseline: Annotated[
        Path | None, typer.Option(exists=True, help="The bin folder of another installation.")
    ] = None,
) -> None:
    """Measure the cost of single sign-on and of the query log."""
    routes = list(ROUTES) if all_routes else list(ROUTES)[:1]
    for route, samples in measure(routes, rounds, baseline).items():
        print(f"{route}:", "", *report(samples), "", sep="\n")
