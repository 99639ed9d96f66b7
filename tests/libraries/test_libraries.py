"""Runs a program for each library that "Coming from Neo4j" names, against three real servers.

The programs in ``programs/`` use the unmodified libraries and assert their own results. The
libraries need different drivers, so each file in ``requirements/`` has an environment under
``.venv/libraries/``, which is installed on first use. The programs in ``javascript/`` share one.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest
from neo4j import GraphDatabase

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.documents import ROOT, programs_of
from tests.libraries.packages import NODE_BIN, exclusively, node_modules
from tests.routing import wait_routed

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

HERE = Path(__file__).parent
KEY = "k" * 64
LIBRARIES = {
    "cartography": ("asset_inventory.py", "current"),
    "graphdatascience": ("graph_analysis.py", "graphdatascience"),
    "graphiti-core": ("agent_memory.py", "current"),
    "langchain-neo4j": ("recipe_assistant.py", "current"),
    "lightrag-hku": ("document_graph.py", "current"),
    "llama-index-graph-stores-neo4j": ("property_graph.py", "llamaindex"),
    "mcp-neo4j-cypher": ("tool_server.py", "current"),
    "neo4j-graphrag": ("recipe_retrieval.py", "current"),
    "neomodel": ("cookbook_models.py", "neomodel"),
}
"""For each package, its program and its requirements."""
JAVASCRIPT_LIBRARIES = {"@langchain/community": "recipe_chat.js", "@neo4j/graphql": "menu_api.js"}

OFFLINE = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "GRAPHITI_TELEMETRY_ENABLED": "false",
    "HF_HUB_OFFLINE": "1",
}


def interpreter_with(requirements):
    """Return the interpreter of an environment that has exactly these requirements."""
    pins = HERE / "requirements" / f"{requirements}.txt"
    folder = ROOT / ".venv/libraries" / f"{requirements}-{sys.implementation.cache_tag}"
    installed = folder / pins.name
    with exclusively(folder):
        if not installed.exists() or installed.read_text() != pins.read_text():
            venv.create(folder, clear=True, symlinks=True)
            pip = [sys.executable, "-m", "pip", "--python", folder, "install", "--quiet"]
            subprocess.run([*pip, "--no-deps", "--no-compile", "-r", pins], check=True)
            installed.write_text(pins.read_text())
    return folder / "bin/python"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("libraries")
    (folder / "admin.key").write_text(KEY)
    options = {"partition_count": 8, "admin_key_file": folder / "admin.key"}
    with LocalCluster(folder=folder, options=options, bolt_port=free_run(3)) as servers:
        wait_routed(servers, 120, KEY)
        yield servers


@pytest.fixture
def url(cluster):
    """The address of a database without data, constraints or indexes."""
    address = f"neo4j://{cluster.nodes['node1'].bolt_address}"
    with GraphDatabase.driver(address, auth=("neo4j", KEY)) as driver:
        for kind, listing in (("CONSTRAINT", "SHOW CONSTRAINTS"), ("INDEX", "SHOW INDEXES")):
            for record in driver.execute_query(listing).records:
                driver.execute_query(f"DROP {kind} `{record['name']}` IF EXISTS")
        driver.execute_query("MATCH (n) DETACH DELETE n")
    return address


def run_program(command, url, tmp_path):
    login = {"NEO4J_URI": url, "NEO4J_USERNAME": "neo4j", "NEO4J_PASSWORD": KEY}
    done = subprocess.run(
        command,
        cwd=tmp_path,
        env={"PATH": os.defpath, "HOME": str(tmp_path), **OFFLINE, **login},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_library(package, url, folder):
    if package in LIBRARIES:
        program, requirements = LIBRARIES[package]
        run_program([interpreter_with(requirements), HERE / "programs" / program], url, folder)
    else:
        shutil.copytree(HERE / "javascript", folder, dirs_exist_ok=True)
        (folder / "node_modules").symlink_to(node_modules(HERE / "javascript", "javascript"))
        run_program([NODE_BIN / "node", JAVASCRIPT_LIBRARIES[package]], url, folder)


@pytest.mark.parametrize("package", [*LIBRARIES, *JAVASCRIPT_LIBRARIES])
def test_a_program_written_for_neo4j_works(package, url, tmp_path):
    run_library(package, url, tmp_path)


def test_graphdatascience_runs_the_example_of_its_guide(url, tmp_path):
    ((program, printed),) = programs_of(ROOT / "docs/use/gds.md")
    login = f"url, auth = {url!r}, ('neo4j', {KEY!r})\n"
    command = [interpreter_with("graphdatascience"), "-c", login + program]
    assert run_program(command, url, tmp_path) == printed


@pytest.mark.parametrize("version", ["4.0", "4.1", "4.2", "4.3"])
def test_an_old_driver_works(version, url, tmp_path):
    interpreter = interpreter_with(f"bolt-{version}")
    run_program([interpreter, HERE / "programs/old_driver.py"], url, tmp_path)


def test_the_manual_names_the_tested_versions():
    page = (ROOT / "docs/reference/libraries.md").read_text()
    tested = set()
    for package, (_, requirements) in LIBRARIES.items():
        pins = (HERE / "requirements" / f"{requirements}.txt").read_text()
        tested.add((package, re.search(rf"(?m)^{package}==(\d+\.\d+)", pins)[1]))
    pinned = json.loads((HERE / "javascript/package.json").read_text())["dependencies"]
    tested.update((package, pinned[package].rpartition(".")[0]) for package in JAVASCRIPT_LIBRARIES)
    assert set(re.findall(r"(?m)^\| ([\w@/-]+) (\d+\.\d+) \|", page)) == tested
