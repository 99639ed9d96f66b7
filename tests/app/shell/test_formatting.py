"""Tests of the formatting of Cypher results."""

import io
from typing import Any

from rich.console import Console

from kotoba_client.error_positions import pointer
from kotoba_server.cli.shell.formatting import literal, print_answer

ADA = {"cid": "a", "labels": ["Person", "odd one"], "properties": {"name": "Ada"}}
OTHER = {"cid": "b", "labels": [], "properties": {}}
KNOWS = {"label": "KNOWS", "target_cid": "b", "properties": {"on": {"/": {"date": "2026-01-02"}}}}


def shown(**answer: Any) -> list[str]:
    out = io.StringIO()
    statistics = {"elapsed_ms": 1.0, "scanned": 3, **answer.pop("changes", {})}
    whole = {"columns": [], "rows": [], "truncated": False, "statistics": statistics, **answer}
    print_answer(Console(file=out, width=80), whole)
    return [line.rstrip() for line in out.getvalue().splitlines()]


def step(name: str, *children: Any, rows: int | None = None) -> dict[str, Any]:
    measures = {"estimated_rows": None, "rows": rows, "scanned": None}
    return {"name": name, "details": name.lower(), "children": children, **measures}


def test_values_are_written_as_in_cypher() -> None:
    path = {"/": {"path": {"nodes": [ADA, OTHER, ADA], "edges": [KNOWS, KNOWS]}}}
    ada, knows = '(:Person:`odd one` {name: "Ada"})', "[:KNOWS {on: 2026-01-02}]"
    assert literal(path) == f"{ada}-{knows}->()<-{knows}-{ada}"
    assert literal([None, 1.0, {"/": {"float": "NaN"}}, {"a": []}]) == "[null, 1.0, NaN, {a: []}]"


def test_the_summary_line_reports_update_counts() -> None:
    assert shown() == ["graph unchanged, 1.0 ms"]
    assert shown(changes={"system_updates": 1}) == ["1 system update, 1.0 ms"]
    changes = {"nodes_created": 2, "properties_set": 1, "labels_added": 0}
    assert shown(columns=["n"], rows=[["a\x1b"]], changes=changes) == [
        "n",
        '"a\\u001b"',
        "",
        "1 row, 2 nodes created, 1 property set, 1.0 ms",
    ]


def test_a_plan_prints_as_a_tree_with_the_first_input_below_its_parent() -> None:
    plan = step("Apply", step("Scan", rows=1_000), step("Expand", step("Argument")), rows=2)
    assert shown(plan=plan)[:5] == [
        "operator     details    rows",
        "Apply        apply         2",
        "├─ Expand    expand",
        "│  Argument  argument",
        "Scan         scan      1,000",
    ]


def test_every_piece_of_a_fragment_branches_off() -> None:
    piece = step("Piece", step("Scan"), step("Gather"))
    assert shown(plan=step("Fragment", piece, piece))[1:8] == [
        "Fragment      fragment",
        "├─ Piece      piece",
        "│  ├─ Gather  gather",
        "│  Scan       scan",
        "└─ Piece      piece",
        "   ├─ Gather  gather",
        "   Scan       scan",
    ]


def test_a_profile_shows_the_time_of_each_operator() -> None:
    plan = step("Result", step("Scan", rows=5) | {"time_ms": 1234.567}, rows=5) | {"time_ms": None}
    assert [line.split() for line in shown(plan=plan)[:3]] == [
        ["operator", "details", "rows", "ms"],
        ["Result", "result", "5"],
        ["Scan", "scan", "5", "1,234.57"],
    ]


def test_a_profile_shows_whether_an_operator_ran_on_columns() -> None:
    plan = step("Result", step("Scan", rows=5) | {"execution": "columns"}, rows=5)
    assert [line.split() for line in shown(plan=plan)[:3]] == [
        ["operator", "details", "rows", "on"],
        ["Result", "result", "5"],
        ["Scan", "scan", "5", "columns"],
    ]


def test_the_error_caret_aligns_after_wide_characters_and_in_long_lines() -> None:
    assert pointer("WITH 1\n'言葉' + m", 2, 8) == "  '言葉' + m\n           ^"
    text, mark = pointer("a" * 500 + "m" + "a" * 500, 1, 501).splitlines()
    assert text[mark.index("^")] == "m"
