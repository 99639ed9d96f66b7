"""Tests of ``kotoba indexes`` against a fake server."""

import json
import re
from typing import Any

import pytest
import respx

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app

URL = "http://127.0.0.1:8080"


def index(state: str, done: int = 0) -> dict[str, Any]:
    return {
        "label": "Person",
        "property": "name",
        "state": state,
        "partitions_done": done,
        "partition_count": 64,
        "since": None,
        "unique": False,
        "properties": ["name"],
        "twins": [],
        "kind": "range",
        "for_relationships": False,
        "population_percent": 0.0,
        "violation": None,
    }


def kotoba(*arguments: str) -> int:
    return run(client_app, "kotoba", ["indexes", *arguments])


@respx.mock
def test_the_index_list_shows_build_progress(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/indexes").respond(
        json={"indexes": [index("building", 17) | {"population_percent": 27.5}]}
    )
    assert kotoba("list") == 0
    printed = capsys.readouterr().out
    for part in ("Person", "name", "building", "17 of 64", "27.5%"):
        assert part in printed
    assert kotoba("list", "--json") == 0
    assert json.loads(capsys.readouterr().out)["indexes"][0]["partitions_done"] == 17


@respx.mock
def test_a_search_index_that_does_not_fit_is_listed_as_failed(capsys) -> None:
    failed = index("building") | {"kind": "vector", "violation": "the index does not fit"}
    respx.get(f"{URL}/v1/indexes").respond(json={"indexes": [failed]})
    assert kotoba("list") == 0
    _, row, reason = capsys.readouterr().out.splitlines()
    assert (row.split(), reason) == (["Person", "name", "vector", "failed"], failed["violation"])


@respx.mock
def test_an_empty_index_list_prints_a_message(capsys: pytest.CaptureFixture[str]) -> None:
    respx.get(f"{URL}/v1/indexes").respond(json={"indexes": []})
    assert kotoba("list") == 0
    assert "no property index" in capsys.readouterr().out


@respx.mock
def test_an_index_is_declared_and_awaited(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("kotoba_server.cli.commands.indexes._POLL_S", 0)
    declared = respx.post(f"{URL}/v1/indexes").respond(201, json=index("building"))
    respx.get(f"{URL}/v1/indexes").side_effect = [
        respx.MockResponse(json={"indexes": [index("building", 3)]}),
        respx.MockResponse(json={"indexes": [index("ready", 64)]}),
    ]
    assert kotoba("add", "Person", "name", "--wait-s=60") == 0
    assert json.loads(declared.calls[0].request.content) == {"label": "Person", "property": "name"}
    assert capsys.readouterr().out == "Person.name: ready\n"


@respx.mock
def test_an_index_with_special_characters_in_its_names_is_dropped(
    capsys: pytest.CaptureFixture[str],
) -> None:
    route = respx.delete(url__regex=rf"{URL}/v1/indexes/.*").respond(json=index("dropping"))
    assert kotoba("drop", "a/b", "c d") == 0
    assert route.calls[0].request.url.raw_path == b"/v1/indexes/a%2Fb/c%20d"
    assert "dropping" in capsys.readouterr().out


@respx.mock
def test_a_missing_index_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    problem = {"code": "not_found", "detail": "there is no index on Person.age"}
    respx.delete(f"{URL}/v1/indexes/Person/age").respond(404, json=problem)
    assert kotoba("drop", "Person", "age") == 1
    assert capsys.readouterr().err == "kotoba: not_found: there is no index on Person.age\n"


@respx.mock
def test_a_composite_unique_index_is_declared(capsys: pytest.CaptureFixture[str]) -> None:
    unique = {"unique": True, "properties": ["country", "number"], "twins": [["bafya", "bafyb"]]}
    there = index("conflicted", 3) | unique
    declared = respx.post(f"{URL}/v1/indexes").respond(201, json=there)
    respx.get(f"{URL}/v1/indexes").respond(json={"indexes": [there]})
    dropped = respx.delete(f"{URL}/v1/indexes/Person/country,number").respond(json=there)
    assert kotoba("add", "--unique", "Person", "country", "number") == 0
    assert json.loads(declared.calls[0].request.content) == {
        "label": "Person",
        "properties": ["country", "number"],
        "unique": True,
    }
    assert kotoba("list") == 0
    assert "bafya and bafyb have the same country and number" in capsys.readouterr().out
    assert kotoba("drop", "--unique", "Person", "country", "number") == 0
    assert dropped.calls[0].request.url.query == b"unique=true"


@respx.mock
def test_a_wait_shows_progress_and_the_time_left(monkeypatch, capsys) -> None:
    monkeypatch.setattr("kotoba_server.cli.commands.indexes._POLL_S", 0)
    monkeypatch.setattr("kotoba_server.importer.progress._LINE_EVERY_S", 0)
    respx.post(f"{URL}/v1/indexes").respond(201, json=index("building"))
    polls = [index("building") | {"population_percent": percent} for percent in (10.0, 40.0)]
    respx.get(f"{URL}/v1/indexes").side_effect = [
        respx.MockResponse(200, json={"indexes": [poll]}) for poll in (*polls, index("ready"))
    ]
    assert kotoba("add", "Person", "name", "--wait-s", "600") == 0
    assert re.search(r"Person.name: 40 %, [\d:]+ left", capsys.readouterr().err)
