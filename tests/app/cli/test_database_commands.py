"""Tests of ``--database``, ``:use`` and ``kotoba databases``, against a fake server."""

import json

import pytest

from cluster_core.common.security.principals import Principal
from cluster_core.cypher.requirements import Requirements
from cluster_core.errors import Forbidden
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.connection.database import use_database

RESULT = '{"columns": []}\n{"truncated": false, "statistics": {"elapsed_ms": 1.0}}\n'


@pytest.fixture
def paths(respx_mock):
    """Returns the requests so far, to a server with the databases ``shop`` and ``crm``."""
    respx_mock.post(path__regex="/cypher$").respond(text=RESULT)
    respx_mock.route(path__regex="^/v1/databases/(?!shop|crm)").respond(
        404, json={"code": "not_found", "detail": "No such database"}
    )
    key = {"key": "k", "id": "1", "expires_at": None}
    respx_mock.route().respond(json={"indexes": [], "keys": [], **key})
    yield lambda: [f"{call.request.method} {call.request.url.path}" for call in respx_mock.calls]
    use_database(None)


def kotoba(*arguments):
    return run(client_app, "kotoba", [*arguments])


def test_the_option_beats_the_variable_and_without_either_paths_are_unchanged(paths, monkeypatch):
    assert kotoba("indexes", "list") == 0
    monkeypatch.setenv("KOTOBA_DATABASE", "crm")
    assert kotoba("indexes", "list") == kotoba("indexes", "list", "-d", "Shop") == 0
    assert kotoba("keys", "list") == 0
    assert paths() == [
        "GET /v1/indexes",
        "GET /v1/databases/crm/indexes",
        "GET /v1/databases/shop/indexes",
        "GET /v1/keys",
    ]


def test_the_option_or_else_the_variable_limits_a_key(paths, respx_mock, monkeypatch):
    create = ("keys", "create", "app", "--role", "reader")
    assert kotoba(*create) == 0
    monkeypatch.setenv("KOTOBA_DATABASE", "crm")
    assert kotoba(*create) == kotoba("--database", "shop", *create) == 0
    limits = [json.loads(call.request.content).get("databases") for call in respx_mock.calls]
    assert limits == [None, ["crm"], ["shop"]]


@pytest.mark.parametrize(
    "arguments",
    [
        ("-d", "..", "indexes"),
        ("-d", "", "indexes"),
        ("-d", "shop", "-d", "crm", "indexes"),
        ("-d", "shop", "standby", "promote"),
        ("-d", "shop", "backup", "/var/backups"),
        ("databases", "drop", "shop/nodes", "--yes"),
        ("cypher", ":use ../keys"),
    ],
)
def test_a_path_or_an_ambiguous_database_is_refused_before_any_request(paths, arguments):
    assert kotoba(*arguments) == 2
    assert paths() == []


def test_a_drop_needs_confirmation(paths, capsys):
    assert kotoba("databases", "drop", "shop") == 2
    assert "--yes" in capsys.readouterr().err
    assert kotoba("databases", "drop", "shop", "--yes") == 0
    assert paths() == ["GET /v1/databases/shop", "DELETE /v1/databases/shop"]


def test_use_switches_the_database_until_one_is_missing(paths):
    script = ":use `Shop`\nRETURN 1;\n:use\nRETURN 2;\n:use gone\nRETURN 3"
    assert kotoba("cypher", script) == 1
    assert paths() == [
        "GET /v1/databases/shop",
        "POST /v1/databases/shop/cypher",
        "POST /v1/cypher",
        "GET /v1/databases/gone",
    ]


def test_a_transaction_stays_in_its_database(paths):
    assert kotoba("-d", "shop", "cypher", ":begin\n:use crm\n:commit") == 2
    assert paths() == [
        "POST /v1/databases/shop/cypher/transactions",
        "DELETE /v1/databases/shop/cypher/transactions/1",
    ]


@pytest.mark.parametrize("home", [None, "shop"])
def test_a_refusal_for_the_default_database_suggests_the_option_once(respx_mock, capsys, home):
    with pytest.raises(Forbidden) as refusal:
        Requirements().authorize(Principal("ada", "user:ada", is_user=True, home=home), "neo4j")
    problem = {"code": "forbidden", "detail": refusal.value.detail}
    respx_mock.route().respond(403, json=problem)
    assert kotoba("cypher", "RETURN 1") == 1
    _, suggested = capsys.readouterr().err.split("--database")
    assert suggested.strip().startswith(home or "NAME")
