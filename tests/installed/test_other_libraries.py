"""Tests that the package can share an environment with popular libraries: ``make test-beside``.

They use the current releases, so a new release can change their verdict. uv resolves, because pip
would download every wheel to do so.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.documents import ROOT, blocks_of, copy_of_the_project
from tests.lowest_versions import requirements

pytestmark = [pytest.mark.process, pytest.mark.timeout(1800)]

LIBRARIES: Final = (
    "apache-airflow",
    "chromadb",
    "cognee",
    "dagster",
    "datasets",
    "gradio",
    "graphdatascience",
    "graphiti-core",
    "jupyterlab",
    "langchain-neo4j",
    "lightrag-hku",
    "llama-index-graph-stores-neo4j",
    "mlflow",
    "neo4j-graphrag[fuzzy-matching]",
    "prefect",
    "streamlit",
)
RERUNS: Final = """
import graphdatascience, mlflow
from streamlit.testing.v1 import AppTest

page = AppTest.from_file("page.py", default_timeout=120)
for _ in range(3):
    assert not page.run().exception, page.exception
assert list(page.dataframe[0].value["name"]) == ["Ada", "Mary"]

import kotobadb
with kotobadb.open("graph") as db:
    db.cypher("CREATE (:Person {name: 'Charles'})")
assert list(page.run().dataframe[0].value["name"]) == ["Ada", "Charles", "Mary"]
"""


def run(*command: str | Path, text: str = "", folder: Path = ROOT) -> str:
    withheld = ("PYTHONPATH", "PIP_CONSTRAINT", "UV_CONSTRAINT")
    environment = {name: value for name, value in os.environ.items() if name not in withheld}
    environment |= {"HATCH_BUILD_NO_HOOKS": "true", "MLFLOW_DISABLE_TELEMETRY": "true"}
    done = subprocess.run(
        command,
        input=text,
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def uv(*arguments: str | Path, text: str = "") -> str:
    return run(sys.executable, "-m", "uv", "--quiet", *arguments, text=text)


def resolve(*lines: str, options: tuple[str, ...] = ()) -> str:
    plain = ("--no-header", "--no-annotate", "--no-strip-extras", "--python-version=3.14")
    return uv("pip", "compile", *plain, *options, "-", text="\n".join(lines))


def current(library: str) -> str:
    """Pin the newest release. A resolver would otherwise avoid a conflict with an old one."""
    return resolve(library, options=("--no-deps",)).strip()


@pytest.mark.parametrize("library", LIBRARIES)
def test_the_package_resolves_with_the_current_release(library: str) -> None:
    resolve(current(library), *requirements())


def test_the_readme_and_a_streamlit_page_run_beside_other_libraries(tmp_path: Path) -> None:
    python = tmp_path / "environment/bin/python"
    uv("venv", "--python", sys.executable, python.parents[1])
    beside = map(current, ("streamlit", "mlflow", "graphdatascience"))
    project = copy_of_the_project(tmp_path / "project")
    uv("pip", "install", "--python", python, project, "pandas", "langchain-neo4j", *beside)

    (example,) = blocks_of(ROOT / "README.md", "py", under="From Python")
    printed = run(python, "-c", example, folder=tmp_path)
    assert "Mary" in printed
    assert "Person {name: STRING}" in printed

    (page,) = blocks_of(ROOT / "docs/use/folders.md", "py", under="Streamlit")
    (tmp_path / "page.py").write_text(page)
    (tmp_path / "reruns.py").write_text(RERUNS)
    run(python, "reruns.py", folder=tmp_path)


def test_the_example_notebook_runs_in_jupyter(tmp_path: Path) -> None:
    python = tmp_path / "environment/bin/python"
    uv("venv", "--python", sys.executable, python.parents[1])
    libraries = ("pandas", "networkx", "matplotlib", "ipykernel", "nbclient")
    uv("pip", "install", "--python", python, copy_of_the_project(tmp_path / "project"), *libraries)
    notebook = Path(shutil.copy(ROOT / "examples/citations.ipynb", tmp_path))
    run(python.with_name("jupyter"), "execute", "--inplace", notebook, folder=tmp_path)

    cells = json.loads(notebook.read_text())["cells"]
    outputs = [output for cell in cells for output in cell.get("outputs", ())]
    printed = "".join("".join(output.get("text", "")) for output in outputs)
    assert "graph: 1,200,001 of 1,200,001 rows (100%)" in printed
    assert "1,200,001 nodes and relationships" in printed
    assert "image/png" in outputs[-1]["data"]
