"""Tests a server with TLS and API keys against the OpenAPI document, using Schemathesis."""

import subprocess
import sys
from collections.abc import Iterator
from math import ceil
from pathlib import Path
from typing import Final

import httpx
import pytest

from kotoba_server.cli.commands.certs import NodeSpec, make_certificates
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.gateway.access import digest_of
from kotoba_server.gateway.openapi_export import PATH
from kotoba_server.settings import child_environment
from tests.fuzz.runs import FIRST, KEY, SECONDS

pytestmark = pytest.mark.process

IS_LONG: Final = SECONDS > 0
QUICK: Final = """
[[operations]]
include-path-regex = '^/v1(/databases/[^/]+)?/(operations|transactions|query|search)'
phases.coverage.enabled = false
"""
"""The coverage phase tries every schema bound. These routes cause 6,000 of its 7,000 requests."""
SEARCH_INDEXES: Final = (
    "CREATE FULLTEXT INDEX articles FOR (n:Article) ON EACH [n.title]",
    "CREATE VECTOR INDEX embeddings FOR (n:Article) ON n.embedding",
)
"""The indexes that the examples of ``/v1/search`` name."""


@pytest.fixture(scope="module")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certs")
    make_certificates(folder, [NodeSpec("node1", ("127.0.0.1",))])
    return folder


@pytest.fixture(scope="module")
def node(certs: Path) -> Iterator[LocalCluster]:
    (certs / "admin.key").write_text(KEY)
    options = {
        "admin_key_file": certs / "admin.key",
        "partition_count": 4,
        "key_requests_per_s_max": 1 << 30,
        "key_idempotency_max": 1 << 30,
    }
    with LocalCluster(1, options=options, certs=certs) as cluster:
        cluster.wait_ready()
        # An empty cluster would accept a bulk load and serve nothing else until it ends.
        httpx.post(
            f"{cluster.urls[0]}/v1/operations",
            json={"op": "create_node"},
            headers={"authorization": f"Bearer {KEY}"},
            verify=cluster.tls,
        ).raise_for_status()
        for statement in SEARCH_INDEXES:
            httpx.post(
                f"{cluster.urls[0]}/v1/cypher",
                json={"statement": statement},
                headers={"authorization": f"Bearer {KEY}"},
                verify=cluster.tls,
                timeout=60,
            ).raise_for_status()
        yield cluster


@pytest.mark.parametrize("role", ["admin", "reader", "nobody"])
@pytest.mark.slow
def test_the_server_conforms_to_the_openapi_document(
    node: LocalCluster, certs: Path, role: str, tmp_path: Path
) -> None:
    key = _key_of(node, role)
    if not IS_LONG:
        (tmp_path / "schemathesis.toml").write_text(QUICK)
    phases = ["examples", "coverage"]
    if IS_LONG or role == "admin":  # other roles are refused before the body is read
        phases += ["fuzzing", "stateful"]
    options = {
        "--url": node.urls[0],
        "--tls-verify": certs / "ca.crt",
        **({"--header": f"Authorization: Bearer {key}"} if key else {}),
        "--phases": ",".join(phases),
        "--seed": FIRST,
        "--generation-database": "none",
        "--suppress-health-check": "all",
        "--request-timeout": 60,
        **({"--max-time": ceil(SECONDS)} if IS_LONG else {"--max-examples": 5}),
    }
    done = subprocess.run(
        [
            Path(sys.executable).with_name("schemathesis"),
            *("run", PATH, "--no-color", "--no-shrink", "--warnings=off"),
            *(str(part) for option in options.items() for part in option),
        ],
        cwd=tmp_path,
        env={
            **child_environment(),
            "SCHEMATHESIS_HOOKS": str(Path(__file__).with_name("schemathesis_hooks.py")),
            "KOTOBA_KEY_ID": digest_of(key).hex()[:16],
        },
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{done.stdout}{done.stderr}\nagain: KOTOBA_TEST_SEED={FIRST}"


def _key_of(node: LocalCluster, role: str) -> str:
    if role != "reader":
        return KEY if role == "admin" else ""
    admin = {"authorization": f"Bearer {KEY}"}
    wanted = {"name": role, "role": role}
    made = httpx.post(f"{node.urls[0]}/v1/keys", json=wanted, headers=admin, verify=node.tls)
    return str(made.json()["key"])
