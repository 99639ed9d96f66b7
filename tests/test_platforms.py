"""Tests that the supported systems and Python versions are stated consistently."""

import re
import subprocess
import sys
import tomllib

from tests.documents import ROOT


def test_the_readme_and_the_makefile_name_the_python_versions_of_the_package():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    low, end = map(int, re.fullmatch(r">=3\.(\d+),<3\.(\d+)", project["requires-python"]).groups())
    classified = re.findall(r"Python :: 3\.(\d+)", " ".join(project["classifiers"]))
    assert list(map(int, classified)) == list(range(low, end))
    assert f"Python 3.{low} to 3.{end - 1}" in (ROOT / "README.md").read_text()
    assert f"(3, {low}) <= sys.version_info < (3, {end})" in (ROOT / "Makefile").read_text()


def test_a_server_on_a_system_without_posix_modules_says_what_it_needs(tmp_path):
    program = (
        "import sys; sys.modules['resource'] = None; from kotoba_server.cli import server; server()"
    )
    command = [sys.executable, "-c", program, f"--data-dir={tmp_path}"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert re.fullmatch(r"kotoba-cluster: a server needs Linux or macOS; .*\n", ended.stderr)
