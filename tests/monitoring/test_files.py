"""Tests that ``monitoring/``, the pages on monitoring and the exported metrics agree."""

import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import httpx
import orjson
import pytest
import typer
import yaml

from kotoba_server.cli.client import client_app
from kotoba_server.gateway.main import create_app
from tests.app.fake_database import FakeDatabase
from tests.documents import ROOT, blocks_of
from tests.monitoring.prometheus import MONITORING, promtool

PAGE: Final = ROOT / "docs/operate/monitoring.md"
REFERENCE: Final = ROOT / "docs/reference/monitoring.md"
RULES: Final = yaml.safe_load((MONITORING / "alerts.yml").read_text())["groups"][0]["rules"]
DASHBOARD: Final = MONITORING / "grafana/dashboards/kotoba.json"
METRIC: Final = re.compile(r"\b(?:kotoba|process)_[a-z_]+")


@pytest.fixture
async def metrics() -> str:
    """The ``/metrics`` output of a server that has handled one request."""
    app = create_app(FakeDatabase(), certificate_expires_at=time.time)
    transport = httpx.ASGITransport(app)
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        await client.post("/v1/operations", json={"op": "create_node"})
        return (await client.get("/metrics")).text


def queries() -> Iterator[str]:
    yield from (rule["expr"] for rule in RULES)
    document: dict[str, Any] = orjson.loads(DASHBOARD.read_bytes())
    for panel in document["panels"]:
        yield from (target["expr"] for target in panel.get("targets", ()))


@pytest.mark.slow
async def test_promtool_finds_nothing_wrong(metrics: str) -> None:
    promtool("check", "metrics", given=metrics)
    for configuration in sorted(MONITORING.glob("prometheus*.yml")):
        promtool("check", "config", "--syntax-only", configuration)


@pytest.mark.slow
def test_each_alert_fires_in_its_situation_and_in_no_other() -> None:
    situations = Path(__file__).with_name("alerts.yml")
    promtool("test", "rules", situations)
    for rule in RULES:
        assert rule["alert"] in situations.read_text()


async def test_queries_use_only_exported_metrics(metrics: str) -> None:
    counted = set(re.findall(r"^([a-z_]+)", metrics, re.MULTILINE))
    for query in queries():
        assert set(METRIC.findall(query)) <= counted, query


async def test_the_column_cache_metrics_are_exported_and_documented(metrics: str) -> None:
    values = dict(re.findall(r"(?m)^kotoba_column_cache_(\w+) (\S+)", metrics))
    expected = {
        "bytes": 9_000,
        "hits_total": 40,
        "misses_total": 3,
        "builds_total": 2,
        "reopenings_total": 1,
        "read_bytes_total": 70_000,
        "too_small": 0,
        "property_bytes": 5_000,
        "sharded_databases": 1,
        "gathered_rows_total": 11,
        "gathered_bytes_total": 120,
        "fragment_rows_total": 13,
        "fragment_bytes_total": 140,
    }
    assert {name: float(value) for name, value in values.items()} == expected
    assert set(re.findall(r"`kotoba_column_cache_(\w+)`", REFERENCE.read_text())) == set(values)


def test_each_alert_has_a_paragraph_that_says_what_to_do() -> None:
    alerts = [rule["alert"] for rule in RULES]
    assert sorted(re.findall(r"^### (\w+)$", PAGE.read_text(), re.MULTILINE)) == sorted(alerts)
    for rule in RULES:
        assert rule["labels"]["severity"] in ("page", "ticket")


def test_each_issue_code_is_explained() -> None:
    schemas = orjson.loads((ROOT / "openapi/openapi.json").read_bytes())["components"]["schemas"]
    text = REFERENCE.read_text()
    assert [code for code in schemas["IssueCode"]["enum"] if f"`{code}`" not in text] == []


def test_the_commands_of_the_page_exist() -> None:
    root = typer.main.get_command(client_app)
    typed = [line for block in blocks_of(PAGE, "sh") for line in block.splitlines()]
    typed += re.findall(r"`(kotoba [^`]+)`", PAGE.read_text() + REFERENCE.read_text())
    commands = [line.split("#")[0].split(">")[0].split() for line in typed]
    ours = [words[1:] for words in commands if words[0] == "kotoba"]
    assert len(ours) > 5
    for words in ours:
        found: Any = root
        while words and words[0] in getattr(found, "commands", ()):
            found = found.commands[words.pop(0)]
        assert found is not root
        known = {option for parameter in found.params for option in parameter.opts}
        assert {word for word in words if word.startswith("--")} <= known | {"--url"}, words
