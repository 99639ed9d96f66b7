"""Tests loading data frames into a real server, and reading them back."""

import warnings
from contextlib import suppress

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

from kotoba_client import (
    AsyncClient,
    Client,
    IdempotencyKeyReused,
    KotobaError,
    LoadIncomplete,
    LoadResult,
    Timeout,
    Unreachable,
    progress,
    row_batches,
)
from kotoba_client._sync import batch_writes, loading
from kotoba_client.errors import error_of_answer
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with LocalCluster(1, folder=tmp_path_factory.mktemp("cluster")) as one:
        one.wait_settled(60.0)
        yield one.urls[0]


@pytest.fixture
def db(url, monkeypatch):
    monkeypatch.setattr(row_batches, "BATCH_ROWS", 2)
    monkeypatch.setattr(batch_writes, "OPERATIONS_MAX", 1)
    monkeypatch.setattr(loading, "LOOKUP_KEYS", 2)
    with Client(url) as client:
        yield client


@pytest.fixture
def label(request):
    """A label that no other test uses, and that would break a statement."""
    return f"{request.node.name}`) DELETE n //"


def failures(load, *arguments, **options):
    with pytest.raises(LoadIncomplete) as raised:
        load(*arguments, **options)
    return dict(raised.value.result.failures)


@pytest.mark.parametrize("kind", [pd.DataFrame, pl.from_pandas, pa.table])
def test_a_frame_round_trips(db, label, kind) -> None:
    frame = pd.DataFrame(
        {
            "id": [1, 2, 3],
            "a`}) $b": pd.array([2**53 + 1, None, 0], "Int64"),
            "name": ["é", None, ""],
            "ok": pd.array([True, None, False], "boolean"),
            "at": pd.to_datetime([1, None, -1], utc=True).tz_convert("Asia/Tokyo"),
            "took": pd.to_timedelta([-1, None, 10**15]),
            "vector": list(np.eye(3)),
        }
    )
    with warnings.catch_warnings():  # pyarrow 25 uses what pandas 3.1 deprecates
        warnings.filterwarnings("ignore", "Series.values returning an ndarray")
        converted = kind(frame)
    assert db.load_nodes(converted, label) == LoadResult(created=3)
    found = db.find_nodes(label, order_by="id").to_pandas()
    pd.testing.assert_frame_equal(found[frame.columns], frame)


ROWS = [{"id": 1, "name": "Ash"}, {"id": 2}, {"id": 3, "name": "Elm"}]


@pytest.mark.parametrize(
    "make",
    [list, iter, pl.LazyFrame, lambda rows: pa.Table.from_pylist(rows).to_reader(1)],
    ids=["list", "iterator", "LazyFrame", "stream"],
)
def test_rows_need_not_be_a_data_frame(db, label, make) -> None:
    assert db.load_nodes(make(ROWS), label, key="id") == LoadResult(created=3)
    assert [node.properties for node in db.find_nodes(label, order_by="id")] == ROWS
    links = [{"source": 1, "target": 2}, {"source": 2, "target": 9}, {"source": 1, "target": 3}]
    assert list(failures(db.load_edges, make(links), label, source_key=(label, "id"))) == [1]
    assert db.load_edges([], label, source_key=(label, "id")) == LoadResult()


@pytest.mark.parametrize("data", ["people.csv", {"id": [1]}, 1, [{"id": 1}, (2,)]])
def test_other_data_is_refused(db, label, data) -> None:
    with pytest.raises(TypeError, match="or a list of dicts"):
        db.load_nodes(data, label)


def test_a_batch_that_the_server_has_refused_is_not_written_twice(db, label) -> None:
    rows = [{"x": 1}, {"x": {"nested": 1}}, {"x": 2}]
    for _ in range(2):
        assert list(failures(db.load_nodes, rows, label, idempotency_key=label)) == [1]
    assert db.find_nodes(label).count() == 2


@pytest.mark.parametrize("text", ["", "x" * 400], ids=["whole ranges", "split ranges"])
def test_a_row_that_fails_only_once_repeats_no_other(db, label, text, monkeypatch) -> None:
    monkeypatch.setattr(row_batches, "BATCH_ROWS", 12)
    monkeypatch.setattr(batch_writes, "OPERATIONS_MAX", 4)
    monkeypatch.setattr(batch_writes, "BATCH_BYTES", 1200)
    for bad in range(12):
        name = f"{label}_{bad}"
        rows = [{"id": number, "no\nstatement": text} for number in range(12)]
        faulty = [row | {"id": object()} if row["id"] == bad else row for row in rows]
        assert list(failures(db.load_nodes, faulty, name, idempotency_key=name)) == [bad]
        with suppress(IdempotencyKeyReused):
            db.load_nodes(rows, name, idempotency_key=name)
        stored = [node["id"] for node in db.find_nodes(name)]
        assert sorted(number for number in stored if number != bad) == [
            number for number in range(12) if number != bad
        ]


def test_a_row_with_two_edges_hides_no_row_without_an_end(db, label) -> None:
    a, b, gone = (db.create_node().cid for _ in range(3))
    db.load_edges([{"source": a, "target": b, "w": w} for w in (1, 2)], label)
    db.delete_node(gone)
    rows = [{"source": a, "target": b, "w": 8}, {"source": a, "target": gone, "w": 9}]
    assert list(failures(db.load_edges, rows, label, upsert=True)) == [0, 1]
    assert sorted(edge["w"] for edge in db.edges(a, label=label)) == [1, 2]


def test_an_upsert_refuses_a_row_that_matches_parallel_edges(db, label) -> None:
    a, b = (db.create_node().cid for _ in range(2))
    db.load_edges([{"source": a, "target": b, "w": w} for w in (1, 2)], label)
    rows = [{"source": a, "target": b, "w": 2, "x": 1}, {"source": b, "target": a, "w": 3, "x": 1}]
    ((position, why),) = failures(db.load_edges, rows, label, upsert=True).items()
    assert (position, "several parallel edges" in why) == (0, True)
    assert db.load_edges(rows, label, upsert=True, key="w") == LoadResult(updated=2)


def test_a_good_batch_is_one_statement(db, label, monkeypatch) -> None:
    monkeypatch.setattr(batch_writes, "write_batch", None)
    links = [{"source": 1, "target": 2, "a`b": 1}, {"source": 1, "target": 3}]
    assert db.load_nodes(ROWS, [label, "Other"], key="id") == LoadResult(created=3)
    assert db.load_nodes([{}]) == LoadResult(created=1)
    assert db.load_edges(links, label, source_key=(label, "id")) == LoadResult(created=2)
    again = db.load_edges(links, label, source_key=(label, "id"), upsert=True)
    assert again == LoadResult(updated=2)


def test_an_upsert_updates_and_reports_bad_keys(db, label) -> None:
    db.load_nodes(pd.DataFrame({"id": [1, 2], "x": ["a", "b"]}), label, key="id")
    again = pd.DataFrame({"id": [1, 2, 3], "x": ["c", None, "d"]})
    assert db.load_nodes(again, label, key="id") == LoadResult(created=1, updated=2)
    assert failures(db.load_nodes, pd.DataFrame({"id": [4, None, 4]}), label, key="id") == {
        1: "the key column 'id' is empty",
        2: "row 0 has the same id 4.0",
    }
    assert [n.get("x") for n in db.find_nodes(label, order_by="id")] == ["c", None, "d", None]


@pytest.mark.parametrize("form", ["statement", "operations"])
def test_an_upsert_changes_only_the_keys_that_a_dict_names(db, label, form, monkeypatch) -> None:
    if form == "statement":
        monkeypatch.setattr(batch_writes, "write_batch", None)
    else:
        monkeypatch.setattr(batch_writes.BatchWriter, "_as_statement", lambda *_: False)
    changes = [{"a": [1, 2.5]}, {"b": np.nan}, {"a": None}, {}]
    expected = "[([1.0, 2.5], 0), (0, nan), (None, 0), (0, 0)]"
    ends = {"source": "id", "target": "id", "source_key": (label, "id"), "upsert": True}
    for load, find, options in (
        (db.load_nodes, db.find_nodes, {"key": "id"}),
        (db.load_edges, db.find_edges, ends),
    ):
        load([{"id": n, "n": n, "a": 0, "b": 0} for n in range(4)], label, **options)
        result = load([{"id": n, **row} for n, row in enumerate(changes)], label, **options)
        assert result == LoadResult(updated=4)
        assert repr([(it.get("a"), it.get("b")) for it in find(label, order_by="n")]) == expected


def test_nan_is_no_key(db, label) -> None:
    frame = pl.DataFrame({"id": [1.0, np.nan]})
    assert failures(db.load_nodes, frame, label, key="id") == {1: "the key column 'id' is empty"}
    ends = {"source": "id", "target": "id", "source_key": (label, "id")}
    assert failures(db.load_edges, frame, label, **ends) == {1: "the column 'id' is empty"}


def test_a_key_that_nodes_share_is_refused_and_leaves_no_index(db, label) -> None:
    frame = pd.DataFrame({"id": [1, 1]})
    db.load_nodes(frame, label)
    with pytest.raises(KotobaError, match="share a key"):
        db.load_nodes(frame, label, key="id")
    assert {index.state for index in db.indexes() if index.label == label} <= {"dropping"}


def test_a_misspelled_column_is_refused_before_any_write(db, label) -> None:
    with pytest.raises(ValueError, match=r"no column 'di'; the columns are \['id'\]"):
        db.load_nodes(pd.DataFrame({"id": [1]}), label, key="di")
    assert label not in [index.label for index in db.indexes()]


def test_a_bad_value_fails_only_its_row(db, label) -> None:
    frame = pd.DataFrame({"x": [1, 2**64, 1j, object(), "\ud800", "x" * (9 << 20), 2]})
    assert list(failures(db.load_nodes, frame, label)) == [1, 2, 3, 4, 5]
    assert db.find_nodes(label).count() == 2


@pytest.mark.parametrize("key", ["id", ()])
def test_edges_find_their_ends_with_and_without_an_index(db, label, key, monkeypatch) -> None:
    db.load_nodes(pd.DataFrame({"id": [1, 2, 3]}), label, key=key)
    frame = pd.DataFrame({"source": [1, 2, 1, 9, 3] * 4, "target": [2, 3, None, 1, 3] * 4})
    queries, ask = [], Client._query
    monkeypatch.setattr(Client, "_query", lambda *given: queries.append(given) or ask(*given))
    failed = failures(db.load_edges, frame, label, source_key=(label, "id"))
    assert len(queries) == (2 if key else 1)
    assert (len(failed), failed[2]) == (8, "the column 'target' is empty")
    assert failed[3] == f"no {label} node has id 9 (column 'source')"
    graph = db.cypher("MATCH p = (:$($l))-->() RETURN p", {"l": label}).to_networkx("id")
    assert sorted(graph.edges()) == sorted([(1, 2), (2, 3), (3, 3)] * 4)


def test_an_ambiguous_end_is_reported(db, label) -> None:
    db.load_nodes(pd.DataFrame({"day": pd.to_datetime(["2020-01-01"] * 2)}), label)
    frame = db.find_nodes(label, limit=1).to_pandas()
    ends = {"source": "day", "target": "day", "source_key": (label, "day")}
    assert failures(db.load_edges, frame, label, **ends)[0].startswith(f"2 {label} nodes have day")


def test_ends_that_are_not_cids_need_a_key(db, label) -> None:
    frame = pd.DataFrame({"source": ["AUS"], "target": ["LHR"]})
    assert "pass source_key=" in failures(db.load_edges, frame, label)[0]


def test_edges_are_upserted_by_their_ends_and_key(db, label) -> None:
    a, b = db.create_node().cid, db.create_node().cid
    frame = pl.DataFrame({"source": [a, a], "target": [b, b], "line": [1, 2]})
    assert db.load_edges(frame, label, key="line") == LoadResult(created=2)
    assert db.load_edges(frame, label, key="line") == LoadResult(updated=2)
    assert failures(db.load_edges, frame, f"{label}2", upsert=True) == {
        1: "row 0 has the same ends"
    }
    assert sorted(db.edges(a, label=label).to_polars()["line"]) == [1, 2]


@pytest.mark.parametrize("fault", ["lost response", "late timeout", "timeout", "refusal"])
def test_an_interrupted_load_is_finished_without_duplicates(db, label, fault, monkeypatch) -> None:
    """One statement has the fault. The response to the first request of a later batch is lost."""
    frame, ask = pd.DataFrame({"id": range(30)}), db._connection.ask

    def interfere(request, timeout_s):
        if request.idempotency_key.endswith("-4") and request.path == "/v1/cypher":
            if fault in ("lost response", "late timeout"):
                ask(request, timeout_s)
            if fault != "lost response":
                code = b"forbidden" if fault == "refusal" else b"timeout"
                raise error_of_answer(500, b'{"code": "%b"}' % code)
            raise Unreachable("server", OSError())
        response = ask(request, timeout_s)
        if request.idempotency_key.endswith("-8"):
            raise Unreachable("server", OSError())
        return response

    with monkeypatch.context() as patch:
        patch.setattr(db._connection, "ask", interfere)
        with pytest.raises((Unreachable, Timeout)) as raised:
            db.load_nodes(frame, label)
    key = raised.value.retry_with
    assert db.load_nodes(frame, label, idempotency_key=key) == LoadResult(created=30)
    with pytest.raises(IdempotencyKeyReused):
        db.load_nodes(frame + 1, label, idempotency_key=key)
    assert sorted(node["id"] for node in db.find_nodes(label)) == list(range(30))


def test_progress_is_printed_or_passed_to_a_function(db, label, monkeypatch, capsys) -> None:
    monkeypatch.setattr(progress, "QUIET_S", 0)
    frame, calls = pd.DataFrame({"id": range(3)}), []
    db.load_nodes(frame, label, progress=lambda *counts: calls.append(counts))
    db.load_nodes(frame, label, progress=False)
    assert (calls, capsys.readouterr().err) == ([(2, 3), (3, 3)], "")
    db.load_nodes(frame, label)
    assert capsys.readouterr().err.endswith(f"{label} nodes: 3 of 3 rows (100%)\n")


async def test_the_async_client_loads_and_converts(url, label) -> None:
    async with AsyncClient(url) as db:
        await db.load_nodes(pa.table({"id": [1, 2]}), label, key="id")
        await db.load_edges(
            pa.table({"source": [1], "target": [2]}), label, source_key=(label, "id")
        )
        nodes = await db.find_nodes(label, order_by="id").to_df()
        graph = await db.traverse(nodes["_cid"][0]).to_networkx("id")
        total = await db.cypher("UNWIND $rows AS row RETURN sum(row.id)", {"rows": nodes[["id"]]})
    assert (list(graph.edges()), total.value()) == ([(1, 2)], 3)
