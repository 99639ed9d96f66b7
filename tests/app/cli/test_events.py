"""Tests of how ``kotoba events --entities`` prints property values."""

import json

import pytest

from kotoba_client import AsyncClient, Change
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app

PROPERTIES = {
    "gaps": [{"/": {"float": "NaN"}}, {"/": {"float": "-Infinity"}}],
    "born": {"/": {"date": "1984-10-11"}},
    "home": {"/": {"point": {"srid": 7203, "x": 1.0, "y": 2.0}}},
}


@pytest.fixture
def printed(monkeypatch, capsys):
    async def events(*_, **__):
        common = {"cid": "a", "version": "a", "labels": [], "partition": 0}
        node = {"kind": "node", "properties": {**PROPERTIES}, "created_at": "1", "updated_at": "1"}
        change = {"type": "NodeCreated", "op": "create_node", "timestamp": "1", "label": None}
        yield Change(**common, **change, lost_labels=[], entity=common | node)

    def output(*flags):
        assert run(client_app, "kotoba", ["events", "--entities", *flags]) == 0
        return capsys.readouterr().out

    monkeypatch.setattr(AsyncClient, "events", events)
    return output


def test_json_keeps_the_values_that_it_has_no_type_for(printed):
    assert json.loads(printed("--json"))["entity"]["properties"] == PROPERTIES


def test_a_line_shows_them_as_text(printed):
    assert "gaps=NaN, -Infinity  born=1984-10-11  home=point({srid: 7203" in printed()
