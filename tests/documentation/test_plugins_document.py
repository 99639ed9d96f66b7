"""Runs the examples of docs/use/plugins.md."""

import ast
import re
import shlex
import subprocess
import sys

import pytest

from cluster_core.errors import KotobaError
from kotoba_server.daemon.dev_cluster import free_run
from tests.app.plugins.lab_server import column, lab_server
from tests.documents import ROOT, Shell, blocks_of, commands_of, matches, typed_in
from tests.libraries.packages import exclusively

DOCUMENT = ROOT / "docs/use/plugins.md"


def save(section, path):
    path.parent.mkdir(exist_ok=True)
    path.write_text(*blocks_of(DOCUMENT, "py", under=section))


async def run_example(server, section):
    (example,) = blocks_of(DOCUMENT, "cypher", under=section)
    *statements, shown = example.split(";\n")
    for statement in statements:
        result = await server.execute_cypher(statement)
    assert result.rows == [ast.literal_eval(f"[{shown.removeprefix('//')}]")]


@pytest.mark.full
@pytest.mark.process
def test_the_first_function_runs_and_passes_its_test(tmp_path):
    save("A first function", tmp_path / "plugins/acme.py")
    save("Test a plugin", tmp_path / "test_acme.py")
    start, call = commands_of(*blocks_of(DOCUMENT, "console"))
    with Shell(tmp_path, {8080: free_run(1), 7687: free_run(1)}) as shell:
        assert "1 passed" in shell.do(*typed_in(DOCUMENT))
        shell.run(start.text.replace("&", "--port 8080 --bolt-port 7687 &"))
        shell.do_until("cat background.log", "ready in")
        output = shell.do(call.text)
        shell.do("kill %1; wait")
    assert matches(output, call.shown)
    assert "10.0" in output.split()


@pytest.mark.slow
async def test_networkx_agrees_with_the_built_in_algorithm(tmp_path):
    save("A procedure", tmp_path / "network.py")
    async with lab_server(tmp_path) as server:
        await run_example(server, "A procedure")
        await server.execute_cypher(
            "UNWIND range(1, 30) AS i UNWIND [i / 2, i + 7] AS j "
            "MERGE (a {name: i}) MERGE (b {name: j}) CREATE (a)-[:KNOWS]->(b)"
        )
        scores = "CALL {} YIELD node, score RETURN node.name, score"
        plugin = await server.execute_cypher(scores.format("network.brokers('KNOWS')"))
        built_in = await server.execute_cypher(scores.format("algo.betweenness({})"))
        assert dict(plugin.rows) == pytest.approx(dict(built_in.rows))


@pytest.mark.slow
async def test_an_exception_undoes_the_write_of_a_procedure(tmp_path):
    save("Writes and errors", tmp_path / "stock.py")
    async with lab_server(tmp_path) as server:
        await run_example(server, "Writes and errors")
        with pytest.raises(KotobaError, match="not enough tea") as failure:
            await server.execute_cypher("CALL stock.take('tea', 9)")
        assert "stock.py, line" in str(failure.value)
        assert await column(server, "MATCH (i:Item) RETURN i.stock") == [3]


@pytest.mark.slow
async def test_only_an_optional_argument_receives_null(tmp_path):
    save("Nulls", tmp_path / "names.py")
    async with lab_server(tmp_path) as server:
        await run_example(server, "Nulls")


@pytest.fixture
def model_libraries(monkeypatch):
    """Install the libraries that the page names. Workers find modules where the server does."""
    folder = ROOT / f".venv/libraries/onnx-{sys.implementation.cache_tag}"
    names = shlex.split(re.search(r"pip install (onnxruntime.*?)`", DOCUMENT.read_text())[1])
    with exclusively(folder):
        if not folder.exists():
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile"]
            subprocess.run([*pip, "-c", ROOT / "constraints.txt", "-t", folder, *names], check=True)
    monkeypatch.setattr(sys, "path", [*sys.path, str(folder)])


@pytest.mark.full
@pytest.mark.timeout(600)
async def test_a_model_finds_a_note_by_its_meaning(tmp_path, model_libraries):
    save("Embeddings for a vector search", tmp_path / "minilm.py")
    async with lab_server(tmp_path) as server:
        await run_example(server, "Embeddings for a vector search")
        long = await server.execute_cypher("RETURN size(minilm.embed($t))", {"t": "sea " * 5_000})
        assert long.rows == [[384]]
