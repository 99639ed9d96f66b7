"""Tests of ``kotoba distribution`` against a fake server."""

import json

import pytest
import respx

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app

URL = "http://127.0.0.1:8080"

DISTRIBUTION = {
    "nodes": [
        {"node_id": "node1", "virtual_nodes": 100, "replicas": 38, "leads": 13},
        {"node_id": "node2", "virtual_nodes": 200, "replicas": 64, "leads": 26},
    ],
    "variance": 0.25,
    "leads_variance": 1.556,
}


@respx.mock
def test_it_shows_the_replicas_and_leaders_of_each_server(
    capsys: pytest.CaptureFixture[str],
) -> None:
    respx.get(f"{URL}/v1/distribution").respond(json=DISTRIBUTION)
    assert run(client_app, "kotoba", ["distribution"]) == 0
    assert [line.rstrip() for line in capsys.readouterr().out.splitlines()] == [
        "variance: 0.2 of replicas, 1.6 of leaders; 0 is even",
        "",
        "server  virtual nodes  replicas  leads",
        "node1             100        38     13",
        "node2             200        64     26",
    ]
    assert run(client_app, "kotoba", ["distribution", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == DISTRIBUTION
