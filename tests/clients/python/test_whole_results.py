"""Tests results on their way out and back: whole, with their types, and with an error's line."""

import pickle
from datetime import date, timedelta

import httpx
import pandas as pd
import polars as pl
import pytest

import kotobadb
from kotoba_client import (
    AsyncClient,
    Client,
    CypherStatistics,
    InvalidRequest,
    Terminated,
    TooLarge,
    Truncated,
)
from kotoba_client.values import to_json
from tests.clients.python.test_rare_answers import STATUS, failed

LARGE = "UNWIND range(1, 3000) AS id RETURN id, $text AS text"
TEXT = {"text": "a\n" * 500}
COLUMNS = {
    "due": ["date('2024-02-29')", "date('0001-01-01')", "null", "date('2030-01-01')"],
    "midnight": ["localdatetime('2024-01-01T00:00')"] * 4,
    "fixed": ["datetime('2024-01-01T09:00:00.000000001+09:00')"] * 3 + ["null"],
    "zoned": ["datetime('2021-10-31T02:30+01:00[Europe/Berlin]')"] * 4,
    "zones": [
        "datetime('2024-01-01T09:00+09:00')",
        "datetime('2024-01-01T00:00Z')",
        "datetime('2024-01-01T00:00Z[UTC]')",
        "datetime('2024-07-01T00:00[America/New_York]')",
    ],
    "price": ["1", "1.0", "2.5", "3"],
    "floats": ["1.0", "2.0", "null", "3.0"],
    "wait": ["duration('PT36H')", "duration('P1DT12H')", "duration('P1DT-1S')", "duration('-P2D')"],
}
NAMES = ", ".join(f"n.{name} AS {name}" for name in ("id", *COLUMNS))


@pytest.fixture(scope="module")
def db():
    with kotobadb.open(":memory:", query_bytes_max=2 << 20) as opened:
        assert "in memory" in repr(opened)
        for at in range(4):
            properties = ", ".join(f"{name}: {values[at]}" for name, values in COLUMNS.items())
            opened.cypher(f"CREATE (:Original {{id: {at}, {properties}}})")
        yield opened


def read(db, label):
    return db.cypher(f"MATCH (n:{label}) RETURN {NAMES} ORDER BY id")


@pytest.mark.process
class TestWholeResults:
    def test_a_read_beyond_the_size_limit_comes_back_whole(self, db) -> None:
        assert len(db.using(result_bytes_max=0).cypher(LARGE, TEXT)) == 3000
        result = db.cypher(LARGE, TEXT)
        assert result.to_pandas().to_dict("list") == {
            "id": list(range(1, 3001)),
            "text": [TEXT["text"]] * 3000,
        }
        assert (result.truncated, len(result.to_arrow())) == (False, 3000)

    async def test_the_asynchronous_client_collects_it_too(self, db) -> None:
        async with AsyncClient(db.http_url, api_key=db.auth[1]) as client:
            assert len((await client.cypher(LARGE, TEXT)).to_polars()) == 3000

    def test_a_read_beyond_the_limit_of_the_client_fails(self, db) -> None:
        with pytest.raises(Truncated, match=r"using\(result_bytes_max="):
            db.using(result_bytes_max=2 << 20).cypher(LARGE, TEXT)

    def test_that_limit_hides_no_committed_write(self, db) -> None:
        assert db.using(result_bytes_max=1).cypher("CREATE (:Written) RETURN 1").value() == 1

    def test_entities_beyond_the_size_limit_do_not_count_as_missing(self, db) -> None:
        create = "UNWIND range(1, 60) AS i CREATE (n:Large {text: $text}) RETURN elementId(n)"
        cids = [cid for (cid,) in db.cypher(create, {"text": "x" * 50_000}).rows]
        assert len(db.get_many(cids[:10])) == 10
        with pytest.raises(Truncated):
            db.get_many(cids)

    def test_a_history_is_whole_unless_a_limit_is_given(self, db) -> None:
        cid = db.create_node("Edited", {}).cid
        for count in range(104):
            db.update_node(cid, {"count": count})
        assert (len(db.history(cid)), len(db.history(cid, limit=3))) == (105, 3)

    def test_a_large_read_runs_once(self, db) -> None:
        project = "CALL gds.graph.project('once', '*', '*') YIELD graphName"
        assert len(db.cypher(f"{project} {LARGE}", TEXT)) == 3000

    def test_a_write_with_too_large_a_result_is_refused_and_not_repeated(self, db) -> None:
        with pytest.raises(TooLarge):
            db.cypher(f"CREATE (:Once) WITH 1 AS one {LARGE}", TEXT)
        assert db.find_nodes("Once").count() == 0


def summary(bound=None):
    statistics = dict.fromkeys(CypherStatistics.__struct_fields__, 0) | {"consistency": "strong"}
    return {"truncated": bool(bound), "bound": bound, "timestamp": "1.0", "statistics": statistics}


def stream(*lines, cut=None):
    content = b"".join(to_json(line) + b"\n" for line in ({"columns": ["n"]}, *lines))
    return httpx.Response(200, content=content[:cut])


def served(respx_mock, *streams):
    respx_mock.get(path="/v1/status").respond(json=STATUS)
    route = respx_mock.post(path="/v1/cypher").mock(side_effect=streams)
    with Client("a:1", "b:1") as client:
        return client.cypher("RETURN 1"), [call.request for call in route.calls]


@pytest.mark.parametrize("rows", [[], [[1]], [[1], [2]]])
def test_a_failed_stream_starts_again_and_none_of_its_rows_stay(respx_mock, rows) -> None:
    broken = stream([7]), stream([8], summary(), cut=-5), stream([9], failed("no_leader"))
    result, requests = served(respx_mock, *broken, stream(*rows, summary()))
    assert (result.rows, result.truncated) == (rows, False)
    assert len({request.url.host for request in requests}) == 2


@pytest.mark.parametrize(("code", "error"), [("too_large", TooLarge), ("terminated", Terminated)])
def test_a_stream_reports_its_error(respx_mock, code, error) -> None:
    with pytest.raises(error):
        served(respx_mock, stream([1], failed(code)))


def test_a_write_that_an_older_server_replays_without_rows_fails(respx_mock) -> None:
    with pytest.raises(Truncated, match="was committed"):
        served(respx_mock, stream(summary("remembered")))


EDITS = {
    "Unchanged": lambda frame: frame,
    "Extended": lambda frame: frame.assign(paid=True)[["paid", *frame.columns[::-1]]],
    "Sorted": lambda frame: pd.concat([frame[frame.id >= 2], frame[frame.id < 2]]),
    "Pickled": lambda frame: pickle.loads(pickle.dumps(frame)),
    "Merged": lambda frame: frame.merge(frame[["id"]]),
}


@pytest.mark.process
class TestRoundTrips:
    @pytest.mark.parametrize("edit", EDITS)
    def test_a_loaded_frame_stores_the_original_values(self, db, edit) -> None:
        original = read(db, "Original")
        db.load_nodes(EDITS[edit](original.to_pandas()), edit)
        assert repr(read(db, edit).rows) == repr(original.rows)

    def test_parameters_have_the_original_values(self, db) -> None:
        original = read(db, "Original")
        frame, rows = original.to_pandas(), list(original)

        def echo(value):
            return db.cypher("RETURN $value", {"value": value}).value()

        assert repr(echo(frame)) == repr(echo(rows))
        assert echo(frame["due"]) == [row["due"] for row in rows]
        assert echo(frame.set_index("due")[:1])[0]["due"] == rows[0]["due"]
        assert db.cypher("RETURN $due, $fixed", frame.iloc[0]).rows[0] == [
            rows[0]["due"],
            rows[0]["fixed"],
        ]
        renamed = [{name.upper(): value for name, value in row.items()} for row in rows]
        assert repr(echo(frame.rename(columns=str.upper))) == repr(echo(renamed))

    def test_deliberate_changes_are_kept(self, db) -> None:
        frame = read(db, "Original").to_pandas()[:1]
        frame = frame.assign(new=frame.floats, fixed=frame.fixed.dt.tz_convert("Europe/Paris"))

        def first(changed):
            return db.cypher("RETURN $rows[0]", {"rows": changed}).value()

        assert db.cypher("RETURN $fixed", frame.iloc[0]).value().text.endswith("[Europe/Paris]")
        assert first(frame.assign(due=frame.due + timedelta(days=1)))["due"].text == "2024-03-01"
        row = first(frame.assign(due=pd.to_datetime(frame.due)))
        assert (row["due"].kind, repr(row["new"])) == ("localdatetime", "1.0")
        assert row["fixed"].text.endswith("[Europe/Paris]")

    def test_a_computed_float_stays_a_float(self, db) -> None:
        frame = db.cypher("UNWIND [1, 2.5, 4] AS p RETURN p").to_pandas()
        frame["p"] = frame.p * 2.0 + 2
        assert repr(db.cypher("RETURN $p", {"p": frame.p}).value()) == "[4.0, 7.0, 10.0]"

    def test_a_date_key_finds_its_node_again(self, db) -> None:
        db.load_nodes(pd.DataFrame({"day": [date(2024, 1, 1)]}), "Day", key="day")
        frame = db.find_nodes("Day").to_pandas()[["day"]]
        assert db.load_nodes(frame, "Day", key="day").updated == 1
        frame["day"] = pd.to_datetime(frame.day)
        with pytest.warns(UserWarning, match="'day' has timestamps.*creates them again") as caught:
            db.load_nodes(frame, "Day", key="day")
        assert caught[0].filename == __file__

    def test_a_load_leaves_out_the_columns_that_describe_nodes(self, db) -> None:
        db.load_nodes([{"id": 1}], "Described", key="id")
        frame = db.find_nodes("Described").to_pandas()
        assert db.load_nodes(frame, "Described", key="id").updated == 1
        (node,) = db.find_nodes("Described")
        assert node.properties == {"id": 1}
        db.load_nodes(frame, "Copied", key="_cid")
        (copied,) = db.find_nodes("Copied")
        assert copied.properties == {"id": 1, "_cid": node.cid}

    def test_a_load_leaves_out_the_columns_that_describe_edges(self, db) -> None:
        db.cypher("CREATE ()-[:DESCRIBED {w: 1}]->()")
        frame = db.find_edges("DESCRIBED").to_polars()
        db.load_edges(frame, "DESCRIBED", source="_source_cid", target="_target_cid", upsert=True)
        assert [edge.properties for edge in db.find_edges("DESCRIBED")] == [{"w": 1}]

    @pytest.mark.parametrize("kind", [pd.DataFrame, pl.from_pandas])
    def test_an_upsert_warns_once_it_replaces_a_date(self, db, kind) -> None:
        label = kind.__name__
        dates = pd.DataFrame({"id": [1, 2], "due": [None, date(2024, 1, 1)]})
        stamps = dates.assign(due=pd.to_datetime(dates.due))
        ends = {"source": "id", "target": "id", "source_key": (label, "id"), "upsert": True}
        for load, options in ((db.load_nodes, {"key": "id"}), (db.load_edges, ends)):
            load(dates, label, **options)
            with pytest.warns(UserWarning, match="'due' has timestamps.*replaces the dates"):
                load(kind(stamps), label, **options)
            load(kind(stamps), label, **options)


@pytest.mark.process
def test_a_syntax_error_shows_its_line_unless_that_may_hold_a_password(db) -> None:
    for run in (db.cypher, lambda statement: list(db.cypher_rows(statement))):
        with pytest.raises(InvalidRequest) as raised:
            run("MATCH (n)\n  RETRUN n")
        error = pickle.loads(pickle.dumps(raised.value))
        assert error.problem.detail in str(error)
        assert str(error).endswith(" (line 2, column 3)\n    RETRUN n\n    ^")
    with pytest.raises(InvalidRequest, match=r"\(line 1, column \d+\)$") as raised:
        db.cypher("CREATE USER ann SET PASSWORD 'hunter2hunter2' NONSENSE")
    assert "hunter2" not in str(raised.value)


@pytest.mark.process
def test_advice_for_an_opened_graph_names_keyword_arguments(db) -> None:
    with pytest.raises(InvalidRequest, match="open the graph with import_dir") as raised:
        db.cypher("LOAD CSV FROM 'file:///a.csv' AS row RETURN row")
    assert "--" not in str(raised.value)
