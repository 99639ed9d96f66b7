"""Tests of points in import, export, the Python client and the shell, against a complete server."""

import asyncio
from pathlib import Path

import pytest

from kotoba_client import Client, Point, prop
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.fuzz.runs import serving

CSV = """name,home:point{crs:WGS-84},stops:point[]
a,"{x: 13.4, y: 52.5}","{x:1,y:2};{latitude:1, longitude:2, height:3}"
"""
HOME = Point.wgs84(longitude=13.4, latitude=52.5)
STOPS = [Point(1, 2), Point.wgs84(longitude=2, latitude=1, height=3)]


@pytest.mark.slow
async def test_points_survive_import_export_and_bulk_load(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async def kotoba(address: str, *arguments: str) -> None:
        command = ["--url", f"http://{address}", *arguments]
        assert await asyncio.to_thread(run, client_app, "kotoba", command) == 0

    def check(address: str) -> None:
        with Client(address) as db:
            (node,) = db.find_nodes(where=prop("home") == HOME)
            assert node.properties == {"name": "a", "home": HOME, "stops": STOPS}
            assert db.cypher("MATCH (n {home: $at}) RETURN n.stops", {"at": HOME}).value() == STOPS

    (tmp_path / "in.csv").write_text(CSV)
    async with serving(keys=False) as (_, address):
        await kotoba(address, "import", f"--nodes={tmp_path / 'in.csv'}")
        await asyncio.to_thread(check, address)
        await kotoba(address, "export", f"--nodes={tmp_path / 'out.ndjson'}")
        await kotoba(address, "cypher", "MATCH (n) RETURN n.home")
        assert "point({srid: 4326, x: 13.4, y: 52.5})" in capsys.readouterr().out
    async with serving(keys=False) as (_, address):
        await kotoba(address, "import", "--bulk", f"--nodes={tmp_path / 'out.ndjson'}")
        await asyncio.to_thread(check, address)
