"""Tests of ``kotoba import --dry-run``, docs/use/csv.md, and the options of ``neo4j-admin``."""

import io
import json
import shlex

import pytest
from typer.testing import CliRunner

from kotoba_server import cli
from kotoba_server.cli.client import client_app
from tests.documents import ROOT, blocks_of

DOCUMENT = ROOT / "docs/use/csv.md"


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(command):
    return CliRunner().invoke(client_app, shlex.split(command))


def test_the_documented_dry_run_prints_what_the_page_shows(tmp_path):
    (tmp_path / "people.csv").write_text(blocks_of(DOCUMENT, "csv")[0])
    command, *shown = blocks_of(DOCUMENT, "console")[0].splitlines()
    result = run(command.removeprefix("$ kotoba "))
    assert (result.exit_code, list(map(str.rstrip, result.stdout.splitlines()))) == (0, shown)
    assert [path.name for path in tmp_path.iterdir()] == ["people.csv"]


def test_a_dry_run_lists_unreadable_rows_and_escapes_control_characters(tmp_path):
    (tmp_path / "a.csv").write_text("id,[red]\x1bn:int\na,1\nb,x\n")
    result = run("import --dry-run --nodes a.csv")
    assert result.exit_code == 3
    assert "line 3 fails: [red]\\x1bn: 'x' is not a 64-bit integer" in result.stdout
    assert "\x1b" not in result.stdout


@pytest.mark.parametrize(
    ("entry", "why"),
    [
        ({"home": {"city": "Ash"}}, "home is nested"),
        ({"grid": [[1]]}, "grid is nested"),
        ({"link": {"/": 1}}, "properties.link: an object must be"),
        ({"born": {"/": {"date": "1984-13-01"}}}, "properties.born: invalid temporal value"),
        ({"a\0": 1}, "contains a NUL character"),
    ],
)
def test_a_dry_run_checks_names_and_values_but_no_limits(tmp_path, entry, why):
    nodes = [{"id": 1, "k" * 5_000: 1}, {"id": 2, **entry}]
    edges = [{"source": 1, "target": 1}, {"source": 1, "target": 1, **entry}]
    (tmp_path / "g.json").write_text(json.dumps({"nodes": nodes, "edges": edges}))
    result = run("import --dry-run --json --edges R=g.json")
    assert result.exit_code == 3
    files = json.loads(result.stdout)["files"]
    assert [(file["rows"], file["unreadable"]) for file in files] == [(2, 1), (2, 1)]
    assert all(why in file["first_failures"][0]["detail"] for file in files)


def test_the_options_of_neo4j_admin_are_accepted(tmp_path):
    (tmp_path / "n.csv").write_text("id:ID;tags:string[]\n1;'a|b';extra\n")
    (tmp_path / "e.csv").write_text(":START_ID;:END_ID;note\n1;1; x \n")
    result = run(
        "import --dry-run=true --json --nodes:P n.csv --relationships=R=e.csv --delimiter ';' "
        '--array-delimiter=U+007C --quote "\'" --id-type=INTEGER --trim-strings=true --threads 4 '
        "--multiline-fields=false --skip-bad-relationships --ignore-extra-columns=true "
        "--input-encoding=UTF-8"
    )
    (node,), (edge,) = (file["first_rows"] for file in json.loads(result.stdout)["files"])
    assert (node["labels"], node["properties"]) == (["P"], {"id": 1, "tags": ["a", "b"]})
    assert (edge["label"], edge["properties"]) == ("R", {"note": "x"})


@pytest.mark.parametrize(
    "option",
    [
        "--overwrite-destination",
        "--encoding=rot13",
        "--decimal=x",
        "--id-type=actual",
        "--quote=ab",
    ],
)
def test_an_unusable_option_is_named(tmp_path, option):
    (tmp_path / "a.csv").write_text("id\na\n")
    result = run(f"import --dry-run --nodes a.csv {option}")
    assert result.exit_code != 0
    assert option.partition("=")[0] in f"{result.output}{result.exception}"


def test_text_that_the_locale_lacks_is_printed_as_escapes(tmp_path, monkeypatch):
    (tmp_path / "a.csv").write_text("name\nZoë\n", encoding="utf-8")
    stdout = io.TextIOWrapper(io.BytesIO(), encoding="ascii", write_through=True)
    monkeypatch.setattr("sys.stdout", stdout)
    assert cli.run(client_app, "kotoba", ["import", "--dry-run", "--nodes=a.csv"]) == 0
    assert rb'{name: "Zo\u00eb"}' in stdout.buffer.getvalue()
