"""Tests of backup, restore and import with ``--database``, against a real server."""

import json

import httpx
import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

PEOPLE = ":ID,name\np1,Ada\np2,Bob\np3,Cy\n"
KNOWS = ":START_ID,:END_ID\np1,p2\np2,p3\n"


def test_a_database_is_imported_backed_up_cloned_and_restored_after_a_drop(tmp_path, capsys):
    target = tmp_path / "backups"
    target.mkdir()
    options = {"partition_count": 2, "backup_targets": str(target)}
    with LocalCluster(1, folder=tmp_path / "data", options=options) as cluster:
        cluster.wait_ready(60)
        url = cluster.urls[0]

        def kotoba(line, code=0):
            capsys.readouterr()
            exit_code = run(client_app, "kotoba", ["--url", url, *line.split()])
            printed = capsys.readouterr()
            assert exit_code == code, printed.err
            return printed.err if code else printed.out

        def cypher(database, text):
            path = f"{url}/v1/databases/{database}/cypher"
            response = httpx.post(path, json={"statement": text}, timeout=60)
            return response.raise_for_status().json()["rows"]

        def graph(database):
            return cypher(database, "MATCH (a)-[r]->() RETURN elementId(r), id(a) ORDER BY a.name")

        for name, how in ("shop", "--bulk"), ("stock", ""):
            people, knows = tmp_path / f"{name}-people.csv", tmp_path / f"{name}-knows.csv"
            people.write_text(PEOPLE)
            knows.write_text(KNOWS)
            httpx.post(f"{url}/v1/databases", json={"name": name}, timeout=60).raise_for_status()
            kotoba(f"--database {name} import {how} --nodes=Person={people} --edges=KNOWS={knows}")
            assert len(graph(name)) == 2
        shop = graph("shop")
        assert graph("neo4j") == []

        assert "gets all 3 databases: neo4j, shop, stock" in kotoba(f"backup {target}")
        assert json.loads(kotoba(f"verify {target} --json"))["nodes"] == 6
        assert json.loads(kotoba(f"--database Shop verify {target} --json"))["nodes"] == 3
        rows = kotoba(f"--database stock backups {target} --rows last").splitlines()
        assert [json.loads(row)["database"] for row in rows] == ["stock"] * 5

        assert "--database" in kotoba(f"restore {target} --from shop", code=2)
        assert "newest has neo4j, shop" in kotoba(f"--database copy restore {target}", code=1)
        told = kotoba(f"--database copy restore {target} --from shop --partitions 3")
        assert "opened with 3 nodes and 2 edges" in told
        assert graph("copy") == shop

        httpx.delete(f"{url}/v1/databases/shop", timeout=60).raise_for_status()
        assert "gets only copy, stock" in kotoba(f"backup {target} --databases stock,copy")
        assert "no job backs up neo4j" in kotoba("-d neo4j backups")
        assert "none of these has the database crm" in kotoba(f"-d crm backups {target}")
        listing = kotoba(f"backups {target}")
        assert "shop, until" in listing
        assert "can be restored, except" in listing
        kotoba(f"--database shop restore {target}")
        assert graph("shop") == shop

        httpx.delete(f"{url}/v1/databases/stock", timeout=60).raise_for_status()
        for page in target.glob("*/*-full/*.car.zst"):
            page.unlink()
        blocked = kotoba(f"--database stock restore {target}", code=1)
        assert f"kotoba --url {url} --database stock restore --give-up" in blocked
        assert "nothing is left" in kotoba("--database stock restore --give-up")
        assert httpx.get(f"{url}/v1/databases/stock/restore").status_code == 404
