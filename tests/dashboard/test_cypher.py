"""Tests the Cypher editor, results and downloads, and the schema and activity pages."""

import csv
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest

from kotoba_client import Client, KotobaError
from tests.app.importer.formats.reading import properties, tagged
from tests.dashboard.visit import (
    Visitor,
    button,
    drawn,
    eventually,
    expect,
    look,
    place_of,
    run,
    write,
)

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_statements_write_read_fail_and_are_explained(visitor: Visitor) -> None:
    page = visitor.open()
    expect(page.get_by_role("heading", name="The graph is empty")).to_be_visible()
    run(page, "CREATE (:P {name: 'Ada'})-[:KNOWS]->(:P {name: 'Bob'})-[:KNOWS]->(:P {name: 'Cy'})")
    expect(page.get_by_role("heading", name="Done")).to_be_visible()
    expect(page.get_by_role("status").filter(has_text="3 nodes created")).to_be_visible()

    run(page, "MATCH p = ({name: 'Ada'})-->() RETURN p")
    eventually(lambda: set(drawn(page)["nodes"]) == {"Ada", "Bob"} and drawn(page)["edges"] == 1)
    expect(page.get_by_role("application")).to_be_visible()

    run(page, "MATCH (n {name: 'Cy'}) RETURN n, 0.0 / 0 AS x, {on: date('2026-01-02')} AS `<b>`")
    expect(page.get_by_role("columnheader")).to_have_text(["n", "n.name", "x", "<b>"])
    expect(page.get_by_role("cell")).to_have_text(["Cy", "Cy", "NaN", "{on: 2026-01-02}"])

    run(page, "MATCH (n)\nRETURN '😀', nobody.name")
    expect(page.get_by_role("alert")).to_contain_text("Line 2, column 13")
    expect(page.locator(".cm-lintRange-error")).to_have_text("nobody")

    examples = page.locator(".example")
    expect(examples).to_have_count(6)
    for place in range(5):
        page.get_by_text("Examples", exact=True).click()
        examples.nth(place).click()
        button(page, "Run").wait_for()
        expect(page.get_by_role("alert")).to_be_empty()
        expect(page.locator(".summary")).not_to_contain_text("0 rows")
    expect(page.get_by_role("region", name="The plan")).to_contain_text("2 rows")
    expect(page.get_by_role("region", name="The plan")).to_contain_text(" ms (")

    page.set_viewport_size({"width": 390, "height": 844})
    assert page.evaluate("() => document.documentElement.scrollWidth") == 390
    page.get_by_text("Examples", exact=True).click()
    expect(examples.first).to_be_in_viewport(ratio=1)
    assert page.evaluate("() => document.documentElement.scrollWidth") == 390


@pytest.fixture
def page(visitor, cluster):
    with Client(*cluster.urls) as db:
        db.cypher(
            "MERGE (:`Sea Port` {name: 'Bergen', depth: 9})"
            "-[:SAILS {days: 2}]->(:Isle {name: 'Skye'})"
        )
    opened = visitor.open()
    eventually(lambda: drawn(opened)["nodes"])
    return opened


def test_a_script_runs_up_to_its_first_error_and_keeps_each_result(page):
    run(page, "RETURN 'a;b' AS x; // c;\nMATCH (n:Ilse) RETURN n; RETURN nobody; CREATE (:Never)")
    alert = page.get_by_role("alert")
    expect(alert).to_contain_text("Line 2, column 33: `nobody` is not defined")
    expect(alert).to_contain_text("ended at statement 3 of 4")
    expect(alert).to_contain_text("Line 2, column 10: No node has the label `Ilse`")
    page.get_by_label("Statement whose result").select_option(index=0)
    expect(page.get_by_role("cell")).to_have_text(["a;b"])
    run(page, "MATCH (n:Never) RETURN count(n)")
    expect(page.get_by_role("cell")).to_have_text(["0"])
    editor = write(page, "draft")
    editor.press("Control+ArrowUp")
    expect(editor).to_have_text("MATCH (n:Never) RETURN count(n)")
    editor.press("Control+ArrowDown")
    expect(editor).to_have_text("draft")


def test_parameters_come_from_fields_and_commands_and_keep_their_types(page):
    write(page, "RETURN $text, $half / 2, $long")
    for name, value in {"$text": "it's", "$half": "1.0", "$long": "9007199254740993"}.items():
        page.get_by_label(name).fill(value)
    page.keyboard.press("Enter")
    expect(page.get_by_role("cell")).to_have_text(["it's", "0.5", "9007199254740993"])
    run(page, ":param day => date('2026-01-02')\n:param {code: '007'}\nRETURN $day.year, $code")
    expect(page.get_by_role("cell")).to_have_text(["2026", "007"])
    run(page, ":params clear\nRETURN $day")
    expect(page.get_by_role("alert")).to_contain_text("day")
    page.get_by_label("$day").fill("[1,")
    run(page, "RETURN $day")
    expect(page.get_by_role("alert")).to_contain_text("$day is not valid JSON")


def test_names_are_completed_from_the_schema(page):
    completions = {
        "MATCH (n:Se": "MATCH (n:`Sea Port`",
        "MATCH ()-[:SA": "MATCH ()-[:SAILS",
        "MATCH (n:`Sea Port`) RETURN n.d": "MATCH (n:`Sea Port`) RETURN n.depth",
        "MATCH ()-[r:SAILS {d": "MATCH ()-[r:SAILS {days",
        "RETURN toUpp": "RETURN toUpper",
        "CALL db.schema.vis": "CALL db.schema.visualization",
        ":sch": ":schema",
    }
    for typed, completed in completions.items():
        editor = write(page, typed)
        expect(
            page.locator(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled)")
        ).to_be_visible()
        editor.press("Tab")
        expect(editor).to_have_text(completed)


def test_the_schema_shows_labels_connections_indexes_and_constraints(page):
    run(page, "CREATE CONSTRAINT isles FOR (n:Isle) REQUIRE n.name IS UNIQUE")
    run(page, "CALL db.schema.visualization()")
    page.mouse.click(*place_of(page, "Isle"))
    expect(page.get_by_label("Selected")).to_contain_text("isles")
    expect(button(page, "Delete")).to_have_count(0)
    write(page, ":schema").press("Control+Enter")
    expect(page.get_by_role("region", name="Constraints")).to_contain_text(":Isle(name)")
    expect(page.get_by_role("region", name="Indexes")).to_contain_text(":Isle(name)")
    expect(page.get_by_role("region", name="Labels")).to_contain_text("depth, name")
    eventually(lambda: {"Sea Port", "Isle"} <= set(drawn(page)["nodes"]))
    button(page, "SAILS").click()
    eventually(lambda: set(drawn(page)["nodes"]) == {"Bergen", "Skye"})


def downloaded(page: Any, choice: str) -> Path:
    page.get_by_text("Download", exact=True).click()
    with page.expect_download() as started:
        button(page, choice).click()
    return Path(started.value.path())


def test_results_download_as_png_and_as_csv_whose_formulas_stay_text(page):
    assert downloaded(page, "Graph as PNG").read_bytes().startswith(b"\x89PNG")
    run(
        page,
        """MATCH (n:Isle) RETURN n, -1 AS `=h`, '=1+1' AS a,
        ' @x' AS b, 'é,"\\n' AS c, null AS d""",
    )
    with downloaded(page, "Table as CSV").open(encoding="utf-8-sig", newline="") as file:
        header, row = csv.reader(file)
    assert header == [
        "elementId(n)",
        "labels(n)",
        "n.name",
        '"=h":json',
        "a:escaped",
        "b:escaped",
        "c",
        "d",
    ]
    assert row[1:] == ["Isle", "Skye", "-1", "'=1+1", "' @x", 'é,"\n', ""]


@pytest.mark.parametrize(
    ("rows", "header", "expected"),
    [
        (
            "['=1', '7', -1], [\"'x\", '', 2]",
            "a:escaped,b:escaped,c",
            [{"a": "=1", "b": "7", "c": -1}, {"a": "'x", "b": "", "c": 2}],
        ),
        (
            "[date('1984-10-11'), ['x', 'y'], 1.0], [null, null, null]",
            "a:json,b:string[],c:float",
            [{"a": tagged("date", "1984-10-11"), "b": ["x", "y"], "c": 1.0}, {}],
        ),
        ("['Ada', true, 2.0]", "a,b,c", [{"a": "Ada", "b": True, "c": 2.0}]),
        *(
            (
                f"['Oslo', 5], ['Rome', 2], [null, {count}]",
                header,
                [{"a": "Oslo", "b": 5}, {"a": "Rome", "b": 2}, {"b": count}],
            )
            for count, header in ((1, "a,b,c"), (7, "a:escaped,b,c"))
        ),
    ],
)
def test_a_downloaded_table_imports_unchanged(page, rows, header, expected):
    run(page, f"UNWIND [{rows}] AS r RETURN r[0] AS a, r[1] AS b, r[2] AS c")
    path = downloaded(page, "Table as CSV")
    assert path.read_text(encoding="utf-8-sig").splitlines()[0] == header
    assert repr(properties(path.rename(path.with_suffix(".csv")))) == repr(expected)


def test_a_download_states_the_type_of_floats_that_may_be_an_id(page, tmp_path):
    for name, kind in {"id": ":float", "personid": ":float", "paid": ""}.items():
        run(page, f"UNWIND [1.5, 2.0] AS {name} RETURN {name}")
        path = downloaded(page, "Table as CSV").copy(tmp_path / "people.csv")
        assert path.read_text(encoding="utf-8-sig").splitlines()[0] == name + kind
        assert repr(properties(f"Person={path}")) == repr([{name: 1.5}, {name: 2.0}])


def test_a_statement_on_another_server_is_listed_and_stopped(page, cluster):
    endless = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b RETURN sum(a % b)"
    page.get_by_role("link", name="Activity").click()
    with Client(cluster.urls[1]) as db, ThreadPoolExecutor() as pool:
        outcome = pool.submit(db.cypher, endless)
        page.get_by_role("row", name=endless).get_by_role("button", name="Stop").click()
        expect(page.get_by_text("No statement is running")).to_be_visible()
        with pytest.raises(KotobaError, match="terminated"):
            outcome.result()


def test_a_blocked_statement_names_its_blocker_and_goes_on_when_that_is_stopped(page, cluster):
    lock, pause = "MATCH (n:Isle) SET n._lock = true REMOVE n._lock", "CALL apoc.util.sleep(50000)"
    page.get_by_role("link", name="Activity").click()
    with (
        httpx.Client(base_url=cluster.urls[1], timeout=60) as http,
        Client(cluster.urls[2]) as db,
        ThreadPoolExecutor() as pool,
    ):
        holder = http.post("/v1/cypher/transactions", json={}).json()["id"]
        http.post("/v1/cypher", json={"statement": lock, "transaction": holder}).raise_for_status()
        # An idle holder would be passed.
        pool.submit(http.post, "/v1/cypher", json={"statement": pause, "transaction": holder})
        outcome = pool.submit(db.cypher, lock)
        blocked, holding = (page.get_by_role("row", name=text) for text in (lock, pause))
        expect(blocked.get_by_role("cell", name=f"blocked by …{holder[-6:]}")).to_be_visible()
        expect(holding).to_contain_text(holder[-6:])
        expect(holding.get_by_role("button", name="Stop")).to_be_in_viewport(ratio=1)
        look(page, "a blocked statement")
        holding.get_by_role("button", name="Stop").click()
        outcome.result()
        expect(page.get_by_text("No statement is running")).to_be_visible()


def test_leaving_a_picture_just_after_a_resize_raises_no_error(page):
    """Cytoscape reports a resize 100 ms late, also when it has been destroyed meanwhile."""
    errors = []
    page.on("pageerror", lambda error: errors.append(error.message))
    page.wait_for_function(
        """() => [...document.querySelectorAll("div")].some(it => it._cyreg?.cy.nodes().length)"""
    )
    page.get_by_role("link", name="Activity").evaluate(
        """link => {
            const { cy } = [...document.querySelectorAll("div")].find(it => it._cyreg)._cyreg;
            cy.one("destroy", () => cy.nodes().dirtyBoundingBoxCache()); // as before a first paint
            dispatchEvent(new Event("resize"));
            link.click();
            return new Promise(resolve => setTimeout(resolve, 500));
        }"""
    )
    assert errors == []


@pytest.mark.full
def test_an_endless_read_is_stopped_and_marked_as_truncated(visitor: Visitor) -> None:
    page = visitor.open()
    run(page, "UNWIND range(1, 100000) AS n RETURN n, apoc.text.repeat('x', 100000) AS text")
    expect(page.get_by_role("status").filter(has_text="truncated")).to_be_visible()
    expect(page.get_by_role("columnheader")).to_have_text(["n", "text"])
