"""Tests the addresses that clients get with ``--bolt-routing=dialled``."""

from unittest.mock import AsyncMock

import httpx
import pytest

from kotoba_server.gateway.dialled_routing import DialledRouting
from kotoba_server.gateway.main import create_app
from tests.app.bolt.wire import ROUTE, serving_bolt

SERVERS = ["127.0.0.1:7687", "127.0.0.1:7688"]


@pytest.fixture
def gateway(database, monkeypatch):
    """The second server of ``compose.yaml``, while the third is down."""
    monkeypatch.setattr(database, "ready_bolt_addresses", AsyncMock(return_value=SERVERS))
    monkeypatch.setattr(database, "bolt_addresses_of", lambda name: (SERVERS, SERVERS))
    monkeypatch.setattr(database, "known_bolt_addresses", lambda: [*SERVERS, "127.0.0.1:7689"])
    routing = DialledRouting("0.0.0.0:7687", SERVERS[1])
    return create_app(database, hosts=["node2"], dialled_routing=routing)


@pytest.mark.parametrize(
    ("dialled", "expected"),
    [
        ("node2:7687", ["node2:7687"]),
        ("node2", ["node2:7687"]),
        ("[fd00::2]", ["[fd00::2]:7687"]),
        ("localhost:17687", ["localhost:17687"]),
        ("127.0.0.1:7688", SERVERS),
        ("LocalHost:7688", SERVERS),
        ("localhost", SERVERS),
        ("127.0.0.1:7689", SERVERS),
        ("", SERVERS),
        (None, SERVERS),
        (7, SERVERS),
    ],
)
async def test_only_a_client_of_an_advertised_address_gets_the_servers(gateway, dialled, expected):
    async with serving_bolt(gateway) as port:
        wire = await port.client("reader")
        wire.say((ROUTE, {"address": dialled}, [], {}))
        _, response = await wire.next()
    assert [role["addresses"] for role in response["rt"]["servers"]] == [expected] * 3


@pytest.mark.parametrize(
    ("host", "expected"),
    [("node2:8080", "node2:7687"), ("node2", "node2:7687"), ("localhost:8081", "127.0.0.1:7688")],
)
async def test_discovery_names_bolt_at_the_dialled_host(gateway, host, expected):
    async with httpx.AsyncClient(transport=httpx.ASGITransport(gateway)) as client:
        document = (await client.get(f"http://{host}/")).json()
    assert document["bolt_routing"] == f"neo4j://{expected}"
    assert document["bolt_direct"] == f"bolt://{expected}"


def test_internal_routing_keeps_only_the_clients_of_the_internal_host():
    routing = DialledRouting("0.0.0.0:7687", SERVERS[1], internal="node2:8080")
    assert routing.only_address("node2") == routing.beside_http("node2:8080") == "node2:7687"
    for dialled in ("graph.localhost:7688", "virtual.example:9999", "127.0.0.1:7687", ""):
        assert routing.only_address(dialled) is None
        assert routing.beside_http(dialled) == SERVERS[1]
