"""Tests of ``kotoba keys`` and of API key selection, against a fake server."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import respx

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.connection.credentials import use_credentials

URL = "http://127.0.0.1:8080"
MINE = "0123456789abcdef" * 4
KEY: dict[str, Any] = {
    "id": "0f3c5d7a9b1e2f40",
    "name": "shop",
    "role": "writer",
    "created_at": "2026-11-24T07:45:34.513Z",
    "expires_at": None,
    "databases": None,
}


@pytest.fixture(autouse=True)
def _no_key() -> Iterator[None]:
    yield
    use_credentials({})


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", [*arguments])


@respx.mock
def test_a_new_key_is_the_only_output_on_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    route = respx.post(f"{URL}/v1/keys").respond(201, json={**KEY, "key": "kotoba_new"})
    assert kotoba("keys", "create", "shop", "--role", "writer", "--expires", "90d") == 0
    printed = capsys.readouterr()
    assert printed.out == "kotoba_new\n"
    assert "every client needs a key" in printed.err
    asked = json.loads(route.calls[0].request.content)
    assert (asked["name"], asked["role"]) == ("shop", "writer")
    until = datetime.fromisoformat(asked["expires_at"]) - datetime.now(UTC)
    assert timedelta(days=89) < until < timedelta(days=91)


@respx.mock
def test_a_key_is_limited_to_databases_only_on_request(capsys):
    route = respx.post(f"{URL}/v1/keys").respond(201, json={**KEY, "key": "kotoba_new"})
    create = ("keys", "create", "shop", "--role", "writer")
    assert kotoba(*create) == kotoba(*create, "--database", "shop", "--database=crm") == 0
    sent = [json.loads(call.request.content).get("databases", "absent") for call in route.calls]
    assert sent == ["absent", ["shop", "crm"]]
    respx.get(f"{URL}/v1/keys").respond(json={"keys": [KEY, {**KEY, "databases": sent[1]}]})
    capsys.readouterr()
    assert kotoba("keys", "list") == 0
    assert "shop, crm" in capsys.readouterr().out


def test_an_invalid_expiry_time_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert kotoba("keys", "create", "shop", "--role", "writer", "--expires", "soon") == 2
    assert "--expires" in capsys.readouterr().err


@respx.mock
def test_keys_are_listed_and_revoked(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/keys").respond(json={"keys": [KEY]})
    respx.delete(f"{URL}/v1/keys/{KEY['id']}").respond(json=KEY)
    assert kotoba("keys", "list") == 0
    assert "never" in capsys.readouterr().out
    assert kotoba("keys", "revoke", KEY["id"]) == 0
    assert "is revoked" in capsys.readouterr().out


@respx.mock
def test_a_key_comes_from_a_file_or_a_variable(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    route = respx.get(f"{URL}/v1/indexes").respond(json={"indexes": []})
    file = tmp_path / "key"
    file.write_text(MINE + "\n")
    assert kotoba("--key-file", str(file), "indexes", "list") == 0
    monkeypatch.setenv("KOTOBA_API_KEY", MINE)
    assert kotoba("indexes", "list") == 0
    monkeypatch.delenv("KOTOBA_API_KEY")
    assert kotoba("indexes", "list") == 0
    sent = [call.request.headers.get("authorization") for call in route.calls]
    assert sent == [f"Bearer {MINE}"] * 2 + [None]


@respx.mock
@pytest.mark.parametrize(
    ("code", "status", "advice"),
    [("unauthorized", 401, "KOTOBA_API_KEY"), ("forbidden", 403, "kotoba keys create")],
)
def test_an_authentication_error_says_what_to_do(
    code: str, status: int, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    respx.get(f"{URL}/v1/keys").respond(status, json={"code": code, "detail": "No."})
    assert kotoba("keys", "list") == 1
    assert advice in capsys.readouterr().err
