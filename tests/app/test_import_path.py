"""Tests that child processes find a package which their parent found through ``sys.path``."""

import os
import subprocess
import sys
import venv
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.import_path import module_command, python_path

PROGRAMS: Final = {
    "folder": """
import kotobadb
with kotobadb.open("graph") as db:
    assert db.cypher("RETURN 'aa' =~ '(a)\\\\\\\\1'").rows == [[True]]  # starts a worker
""",
    "fixture": """
import pytest_kotoba
servers = pytest_kotoba.Servers()
with servers.database() as db:
    assert db.cypher("RETURN 1 AS n") == [{"n": 1}]
servers.close()
""",
    "processes": """
from kotoba_server.daemon.dev_cluster import LocalCluster
with LocalCluster(1, processes=2, options={"partition_count": 2}) as cluster:
    cluster.wait_ready(100)
""",
}


def library_folder(folder: Path, **modules: str) -> str:
    (folder / "library-1.dist-info").mkdir(parents=True)
    for name, source in modules.items():
        (folder / f"{name}.py").write_text(source)
    return str(folder)


def test_a_child_searches_in_its_parents_order_but_not_among_the_programs_modules(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shadow = "raise SystemExit('shadowed')"
    probe = "import colorsys, orjson, regex, sys; print(orjson.VENDORED, *sys.argv[1:])"
    (tmp_path / "regex.py").write_text(shadow)
    library_folder(tmp_path / "first", orjson="VENDORED = True", probe=probe)
    last = library_folder(tmp_path / "last", colorsys=shadow, regex=shadow)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", ["", "first", "missing", *sys.path, last])
    assert subprocess.check_output([*module_command("probe"), "a"], text=True) == "True a\n"


def test_the_variable_has_the_libraries_in_their_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed = str(Path(pytest.__file__).parents[1])
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path, library_folder(tmp_path / "last")])
    folders = python_path().split(os.pathsep)
    assert folders.index(installed) < folders.index(str(tmp_path / "last"))
    assert str(tmp_path) not in folders


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("name", PROGRAMS)
def test_servers_start_from_an_interpreter_that_lacks_the_package(
    name: str, tmp_path: Path
) -> None:
    venv.create(tmp_path / "empty", symlinks=True)
    (tmp_path / "structlog.py").write_text("raise SystemExit('shadowed')")
    program = f"import sys; sys.path[:] = {sys.path!r} + ['']\n{PROGRAMS[name]}"
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    command = [tmp_path / "empty/bin/python", "-c", program]
    subprocess.run(command, cwd=tmp_path, env=environment, check=True)
