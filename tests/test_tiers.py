"""Tests of the test tiers: no case escapes them, and no run passes by skipping."""

import json
import os
import re
import shlex
import subprocess
import sys

import pytest

from tests.documents import ROOT
from tests.prerequisites import PREREQUISITES, require
from tests.simulation.guarantees import GATE_CASES, GUARANTEES
from tests.tiers import FULL_TESTS, GATE_PROCESS_TESTS

COLLECT = """
import json, sys, pytest

class Listing:
    @pytest.hookimpl(tryfirst=True)
    def pytest_ignore_collect(self, collection_path):
        return False if collection_path.name == "installed" else None

    def pytest_collection_finish(self, session):
        cases = {item.nodeid: [mark.name for mark in item.iter_markers()] for item in session.items}
        with open(sys.argv[1], "w") as file:
            json.dump(cases, file)

sys.exit(pytest.main(["--collect-only", "-qq"], plugins=[Listing()]))
"""


def run(*command, waive=""):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("MAKE", "PYTEST", "TCK"))}
    environment = {**inherited, "WAIVE": waive}
    return subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )


def cases_run_by(targets, cases):
    """Return the cases that the pytest commands of these make targets select."""
    selected = set()
    for line in run("make", "--dry-run", *targets).stdout.splitlines():
        if " -m pytest " not in line:
            continue
        words = shlex.split(line.partition(" -m pytest ")[2])
        assert not {"-k", "--deselect", "--ignore"} & set(words), "not modelled here"
        paths = tuple(word for word in words if word.startswith("tests/"))
        ignored = tuple(word.partition("=")[2] for word in words if word.startswith("--ignore="))
        expression = words[words.index("-m") + 1] if "-m" in words else "True"
        for case, markers in cases.items():
            is_named = case.startswith(paths) if paths else not case.startswith("tests/installed/")
            names = {name: name in markers for name in ("slow", "full")}
            if is_named and not case.startswith(ignored) and eval(expression, names):
                selected.add(case)
    return selected


@pytest.mark.slow
def test_every_case_is_in_the_full_tier_and_every_other_one_is_in_the_gate(tmp_path):
    files = {path.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/**/test_*.py")}
    done = run(sys.executable, "-c", COLLECT, tmp_path / "cases.json")
    assert done.returncode == 0, done.stdout + done.stderr
    cases = json.loads((tmp_path / "cases.json").read_text())
    assert {case.partition("::")[0] for case in cases} == files
    assert cases_run_by(["test-all"], cases) == cases.keys()
    assert not [name for name in FULL_TESTS if not any(case.startswith(name) for case in cases)]

    steps = re.findall(r"^step .*make ([a-z -]+)&?$", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    gate = cases_run_by(" ".join(steps).split(), cases)
    assert gate == {case for case, markers in cases.items() if "full" not in markers}
    gate_files = {case.partition("::")[0] for case in gate}
    access = {
        file for file in files if file.endswith(("/test_access.py", "/test_origin_checks.py"))
    }
    assert len(access) == 2
    assert access <= gate_files
    assert all(any(case.startswith(name) for case in gate) for name in GATE_PROCESS_TESTS)
    assert not [case for case in cases.keys() - gate if case.startswith(tuple(access))]


def test_each_documented_guarantee_and_level_has_a_simulation_and_a_mutant():
    page = (ROOT / "docs/reference/consistency.md").read_text()
    sections = dict(section.split("\n", 1) for section in page.split("\n## "))
    guarantees = re.findall(r"(?m)^\d+\. \W*([\w -]+)", sections["Guarantees"])
    read_levels = re.findall(r"(?m)^\|[^|\n]*`(\w+)`", sections["Read consistency"])
    isolation_levels = re.findall(r"`(.+?)`", re.search(r"\| Anomaly.*", page)[0])
    covered = {name for name, evidence in GUARANTEES.items() if evidence.mutant}
    for names in (guarantees, read_levels, isolation_levels):
        assert names
        assert set(names) <= covered


@pytest.mark.slow
def test_the_gate_has_the_simulation_and_the_mutant_of_each_guarantee():
    files = sorted({case.partition("::")[0] for case in GATE_CASES})
    options = ("--collect-only", "-q", "-m", "not full")
    done = run(sys.executable, "-m", "pytest", *options, *files)
    assert done.returncode == 0, done.stdout + done.stderr
    assert GATE_CASES - set(done.stdout.splitlines()) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "waive", "outcome"),
    [
        ("def test(): missing('wrk')", "", "set WAIVE=wrk"),
        ("def test(): missing('wrk')", "docker", "set WAIVE=wrk"),
        ("def test(): missing('wrk')", "docker,wrk", "1 skipped"),
        ("def test(): pass", "wrkk", "WAIVE names wrkk"),
        ("def test(): pytest.skip('later')", "wrk", "only a waived prerequisite"),
        ("@pytest.mark.skip\ndef test(): pass", "", "only a waived prerequisite"),
        ("pytest.importorskip('no_such_module')", "", "only a waived prerequisite"),
    ],
)
def test_only_a_waived_prerequisite_skips_a_test(tmp_path, body, waive, outcome):
    file = tmp_path / "test_example.py"
    file.write_text(f"import pytest\nfrom tests.prerequisites import missing\n{body}\n")
    done = run(sys.executable, "-m", "pytest", "-p", "tests.conftest", file, waive=waive)
    assert outcome in done.stdout + done.stderr
    assert (done.returncode == 0) == (outcome == "1 skipped")


def test_a_missing_tck_fails_unless_it_is_waived():
    without_set_up = ("make", "tck", "--old-file=.venv/.ready")
    failed = run(*without_set_up, waive="docker")
    assert failed.returncode != 0
    assert "set WAIVE=tck" in failed.stderr
    assert run(*without_set_up, waive="docker,tck").returncode == 0


@pytest.mark.slow
def test_a_single_stage_is_recorded_in_a_fresh_clone(tmp_path):
    stage = ("make", "stage-help", f"PASSED={tmp_path / 'passed'}")
    assert run(*stage).returncode == 0
    assert "help: passed on " in run(*stage, "RESUME=1").stdout


def test_the_readme_lists_every_prerequisite():
    page = (ROOT / "tests/README.md").read_text()
    assert [name for name in PREREQUISITES if f"`{name}`" not in page] == []


@pytest.mark.full
def test_actionlint_accepts_the_workflow():
    require("actionlint")
    done = run("actionlint", *ROOT.glob(".github/workflows/*.yml"))
    assert done.returncode == 0, done.stdout + done.stderr
