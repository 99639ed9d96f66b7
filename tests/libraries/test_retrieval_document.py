"""Runs the examples of retrieval.md and the README with the real libraries, on opened folders."""

import json
import re
import shlex
import sys

import pytest

import kotobadb
from tests.documents import COMMAND_S, ROOT, Shell, blocks_of, programs_of, typed_in
from tests.libraries.test_libraries import HERE, interpreter_with, run_program
from tests.sessions import ports_for
from tests.waiting import eventually

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

PAGE = ROOT / "docs/use/retrieval.md"
MODELS = {
    "LangChain": """
from types import SimpleNamespace
from kitchen import embedding
embeddings = SimpleNamespace(
    embed_query=embedding, embed_documents=lambda texts: list(map(embedding, texts))
)
""",
    "Graphiti": """
from agent_memory import IngredientEmbedder, KeepOrder, ScriptedModel
from graphiti_core.llm_client import LLMRuntime, LLMTransport
llm, embedder, reranker = ScriptedModel(config=None), IngredientEmbedder(), KeepOrder()
llm.sentence = "Pesto needs basil"
runtime = LLMRuntime(LLMTransport(llm).model("scripted"))
""",
}
"""For each example, stand-ins for the models that the reader supplies."""


def run_example(program, folder):
    """Return the output of a program that imports both Kotoba and the libraries."""
    (libraries,) = interpreter_with("current").parents[1].glob("lib/*/site-packages")
    search_path = f"import sys; sys.path += {[str(libraries), str(HERE / 'programs')]}\n"
    return run_program([sys.executable, "-c", search_path + program], "", folder)


def test_the_example_of_the_readme_runs_as_it_stands(tmp_path):
    (program,) = blocks_of(ROOT / "README.md", "py")
    output = run_example(program, tmp_path)
    assert "Ada" in output
    assert "Person {name: STRING}" in output


def test_the_libraries_share_a_folder(tmp_path):
    for models, (program, printed) in zip(MODELS.values(), programs_of(PAGE), strict=True):
        assert run_example(models + program, tmp_path) == printed


def call_every_tool(shell):
    (entry,) = blocks_of(PAGE, "json")
    agent = [str(interpreter_with("current")), str(HERE / "programs/mcp_agent.py"), entry]
    output = shell.do(f"PATH={interpreter_with('mcp').parent} {shlex.join(agent)}")
    return json.loads(output.splitlines()[-1])


def test_an_agent_reads_through_mcp_and_writes_only_after_a_grant(tmp_path):
    *create_user, hold = typed_in(PAGE)
    (grant,) = re.findall(r"`(GRANT .+?)`", PAGE.read_text())
    minutes = "MATCH (d:Dish) RETURN d.minutes"
    with Shell(tmp_path, ports_for(7687)) as shell:
        for command in create_user:
            shell.do(command)
        shell.run(f"{hold} &")
        eventually(lambda: "bolt://" in shell.background(), COMMAND_S, "the folder is open")
        with kotobadb.open(tmp_path / "graph") as db:
            db.cypher("CREATE (:Dish {name: 'Risotto', minutes: 35})-[:USES]->(:Ingredient)")
            results = call_every_tool(shell)
            assert results.keys() == set(re.findall(r"(?m)^\| `(.+?)`", PAGE.read_text()))
            schema = {entry["key"]: entry["value"] for entry in json.loads(results["get-schema"])}
            assert schema["Dish"]["properties"] == {"name": "STRING", "minutes": "INTEGER"}
            assert schema["Dish"]["relationships"]["USES"]["labels"] == ["Ingredient"]
            assert json.loads(results["read-cypher"]) == [{"name": "Risotto"}]
            assert "gds.pageRank.stream" in results["list-gds-procedures"]
            assert "Security.Forbidden" in results["write-cypher"]
            assert db.cypher(minutes).value() == 35

            db.cypher(grant)
            call_every_tool(shell)
            assert db.cypher(minutes).value() == 40
            shell.do("kill %1 && wait %1")
