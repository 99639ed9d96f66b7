"""Tests the examples on the pages of the HTTP API, and that they cover every endpoint."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from cluster_core.graph.model.events import EventType
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.gateway.problems import ERRORS_BY_CODE
from tests.documents import ROOT, Shell
from tests.sessions import play, session_of

PAGES: Final = [
    ROOT / "docs/reference" / name
    for name in ("http-json.md", "http-api.md", "http-neo4j.md", "http-cluster.md")
]
TEXT: Final = "".join(page.read_text() for page in PAGES)
SHOWN_PORTS: Final = (8080, 8081, 8082)
STEADY: Final = {"election_ticks": 50}
"""The session shows who leads, so a stall of the machine must not start an election."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(len(SHOWN_PORTS), folder=tmp_path / "cluster", options=STEADY) as three:
        three.wait_settled()
        yield three


@pytest.mark.slow
@pytest.mark.process
def test_the_example_session_gives_the_documented_output(
    cluster: LocalCluster, tmp_path: Path
) -> None:
    ports = [int(node.address.rpartition(":")[2]) for node in cluster.nodes.values()]
    with Shell(tmp_path, dict(zip(SHOWN_PORTS, ports, strict=True))) as shell:
        for page in PAGES:
            play(session_of(page), shell)


def test_every_endpoint_and_parameter_is_documented() -> None:
    document: dict[str, Any] = json.loads((ROOT / "openapi" / "openapi.json").read_text())
    for path, operations in document["paths"].items():
        plain = path.replace("/databases/{database}/", "/")
        assert plain.replace("{partition}", "{number}") in TEXT, path
        for operation in operations.values():
            for parameter in operation.get("parameters", ()):
                assert parameter["name"] in TEXT, (path, parameter["name"])


def test_every_error_code_is_documented() -> None:
    assert not [code for code in ERRORS_BY_CODE if f"`{code}`" not in TEXT]


def test_every_event_type_is_documented() -> None:
    table = "".join(f"| `{one}` | {one.meaning} |\n" for one in EventType)
    assert table in TEXT, f"this table should be there:\n\n{table}"


def test_every_operation_and_query_kind_is_documented() -> None:
    schemas: dict[str, Any] = json.loads((ROOT / "openapi" / "openapi.json").read_text())[
        "components"
    ]["schemas"]
    for schema in schemas.values():
        for name in ("op", "kind"):
            constant = schema.get("properties", {}).get(name, {}).get("const")
            assert constant is None or constant in TEXT, constant
