"""Tests that the supported systems, Python versions and libraries are stated consistently."""

import re
import subprocess
import sys
import tomllib
from itertools import chain

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

from tests.documents import ROOT
from tests.lowest_versions import lowest


def test_the_readme_and_the_makefile_name_the_python_version_of_the_package():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    low, end = map(int, re.fullmatch(r">=3\.(\d+),<3\.(\d+)", project["requires-python"]).groups())
    classified = re.findall(r"Python :: 3\.(\d+)", " ".join(project["classifiers"]))
    assert list(map(int, classified)) == list(range(low, end))
    assert end == low + 1
    assert f"Python 3.{low}" in (ROOT / "README.md").read_text()
    assert f"sys.version_info[:2] != (3, {low})" in (ROOT / "Makefile").read_text()
    assert (ROOT / ".python-version").read_text() == f"3.{low}\n"


def test_a_server_on_a_system_without_posix_modules_says_what_it_needs(tmp_path):
    program = (
        "import sys; sys.modules['resource'] = None; from kotoba_server.cli import server; server()"
    )
    command = [sys.executable, "-c", program, f"--data-dir={tmp_path}"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert re.fullmatch(r"kotoba-cluster: a server needs Linux or macOS; .*\n", ended.stderr)


@pytest.mark.parametrize("name", ["pyproject.toml", "clients/python/pyproject.toml"])
def test_each_library_has_a_lower_bound_and_an_upper_one_only_with_a_reason(name):
    text = (ROOT / name).read_text()
    project = tomllib.loads(text)["project"]
    for line in chain(project["dependencies"], *project["optional-dependencies"].values()):
        assert lowest([line])
        if any(bound.operator != ">=" for bound in Requirement(line).specifier):
            assert re.search(rf'"{re.escape(line)}", +# capped: \w', text), line


def test_an_extra_raises_a_lower_bound():
    lines = ["a[b]>=2,<3", "c>=0.9", "c>=0.10", "a>=1"]
    assert lowest(lines) == {"a": Version("2"), "c": Version("0.10")}
