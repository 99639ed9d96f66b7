"""Tests of ``python -m benchmarks``."""

import re
import subprocess
import sys

import pytest

from benchmarks.__main__ import main
from benchmarks.catalog import BENCHMARKS, SUBJECTS, Benchmark
from tests.documents import ROOT


def test_the_help_lists_each_benchmark_with_a_question_of_its_own(capsys):
    main(["--help"])
    listed = dict(re.findall(r"(?m)^  (\S+) +(.+\?)$", capsys.readouterr().out))
    assert listed.keys() == BENCHMARKS.keys()
    assert len(set(listed.values())) == sum(map(len, SUBJECTS.values()))


def test_the_catalog_has_every_benchmark():
    files = [*ROOT.glob("benchmarks/**/*.py"), *ROOT.glob("tests/simulation/measurements/*.py")]
    commands = {
        ".".join(file.relative_to(ROOT).with_suffix("").parts).removesuffix(".main")
        for file in files
        if "\ndef main(" in (source := file.read_text()) and "typer.Option" in source
    }
    tools = {"benchmarks.figures", "benchmarks.neo4j_server.__main__"}
    assert commands - tools == {benchmark.module for benchmark in BENCHMARKS.values()}


def test_an_unknown_name_is_refused(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["cipher"])
    assert "no benchmark 'cipher'" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], "point-operations 1"),
        (["--rounds=2"], "point-operations 2"),
        (["soak", "--rounds=3"], "soak 3"),
    ],
)
def test_the_name_is_optional(monkeypatch, capsys, arguments, expected):
    monkeypatch.setattr(Benchmark, "load", lambda self: lambda rounds=1: print(self.name, rounds))
    with pytest.raises(SystemExit, match="0"):
        main(arguments)
    assert capsys.readouterr().out.strip() == expected


@pytest.mark.parametrize("name", BENCHMARKS)
def test_each_benchmark_starts(capsys, name):
    with pytest.raises(SystemExit, match="0"):
        main([name, "--help"])
    assert "Options:" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("command", ["benchmarks soak", "benchmarks.neo4j_server"])
def test_a_command_starts_in_a_new_interpreter(command):
    arguments = [sys.executable, "-m", *command.split(), "--help"]
    assert f"python -m {command}" in subprocess.check_output(arguments, cwd=ROOT, text=True)
