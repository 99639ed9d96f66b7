"""Tests ``load_graph`` on a new database, which takes the bulk import, and on a used one."""

import asyncio
import os
import pickle
import random
import re
import signal
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import networkx as nx
import pytest

import kotobadb
from kotoba_client import LoadIncomplete, Temporal, row_batches
from tests.clients.python.generated_frames import graph_of, outcome, rows_of
from tests.seeds import reported_seed

pytestmark = [pytest.mark.process, pytest.mark.slow]

PEOPLE = [{"id": number, "name": f"p{number}"} for number in range(6)]
KNOWS = ("Person", "KNOWS", "Person")
CHAIN = {KNOWS: [{"source": number, "target": number + 1} for number in range(5)]}


@pytest.fixture(scope="module")
def opened():
    with kotobadb.open() as db:
        db.cypher("CREATE ()")
        yield db


@pytest.fixture
def used(opened):
    opened.cypher("MATCH (n) DETACH DELETE n")
    return opened


@pytest.fixture
def new(tmp_path):
    with kotobadb.open(tmp_path / "graph") as db:
        yield db


def restore_state(db):
    return db.request("GET", "/v1/restore")["state"]


def unique_indexes(db, *labels):
    return sorted((it.label, it.properties) for it in db.indexes() if it.label in labels)


@pytest.mark.parametrize("number", range(8))
def test_both_ways_store_and_report_the_same(new, used, number, monkeypatch):
    monkeypatch.setattr(row_batches, "BATCH_ROWS", 4)
    chance = random.Random(f"{reported_seed()} {number}")
    nodes = {name: rows_of(chance, "id") for name in ("A", ("A", "C"), ("A", "D"), ("A", "E"))}
    nodes["B"] = rows_of(chance, "code")
    edges = {
        (a, f"R{n}", b): rows_of(chance, "from", "to") for a in "AB" for b in "AB" for n in "12"
    }
    options = {"key": {"A": "id", "B": "code"}, "source": "from", "target": "to"}
    bulk, ordinary = (outcome(db.load_graph, nodes, edges, **options) for db in (new, used))
    assert re.sub("b[a-z2-7]{58}", "", repr(bulk)) == re.sub("b[a-z2-7]{58}", "", repr(ordinary))
    assert graph_of(new) == graph_of(used)
    assert unique_indexes(new, "A", "B") == unique_indexes(used, "A", "B") != []
    assert restore_state(new) == "done"
    before = graph_of(new)
    assert outcome(new.load_graph, nodes, edges, **options)[0] == 0
    assert graph_of(new)[1] == before[1]


def test_a_repeated_load_skips_one_row_for_each_equal_relationship(used):
    def load(*rows, label="KNOWS"):
        edges = {("Person", label, "Person"): [{"source": 0, "target": 1, **row} for row in rows]}
        result = used.load_graph({"Person": PEOPLE[:2]}, edges).tables["Person", label, "Person"]
        return result.created, result.updated

    noon = datetime(2020, 1, 1, 12, tzinfo=UTC)
    assert load({"w": 1}, {"w": 1}, {}, {"w": noon}, {"w": timedelta(1)}) == (5, 0)
    assert load({"w": 1}, {"w": 1.0}, {"w": 1}, {"w": None}, {"w": noon}) == (1, 4)
    others = True, 2, noon.astimezone(ZoneInfo("Asia/Tokyo")), Temporal("duration", "PT24H")
    assert load(*({"w": value} for value in others), {"w": 1, "x": 1}) == (5, 0)
    assert load({"w": 1, "source": 1, "target": 0}) == load({"w": 1}, label="LIKES") == (1, 0)
    assert used.find_edges().count() == 13


def test_a_repeated_load_finds_an_undirected_edge_from_either_end(used):
    assert used.load_graph(nx.MultiGraph([(1, 2), (1, 2), (2, 3)])).created == 6
    assert used.load_graph(nx.MultiGraph([(3, 2), (2, 1), (2, 1), (2, 1)])).created == 1
    assert used.load_graph(nx.DiGraph([(3, 2)])).created == 1


def test_a_repeated_load_does_not_read_a_hub_for_each_row(used, monkeypatch):
    count, scanned, cypher = 200, [], kotobadb.Database.cypher
    star = nx.star_graph(count)
    used.load_graph(star)

    def counting(*arguments):
        scanned.append((result := cypher(*arguments)).statistics.scanned)
        return result

    monkeypatch.setattr(kotobadb.Database, "cypher", counting)
    assert used.load_graph(star).created == 0
    assert 0 < sum(scanned) < 20 * count


def test_a_load_compares_more_parallel_relationships_than_a_statement_may_scan():
    def edges(amounts):
        return {KNOWS: [{**pair, "amount": it} for pair in CHAIN[KNOWS] for it in amounts]}

    with kotobadb.open(query_scanned_max=500) as db:
        db.load_graph({"Person": PEOPLE}, edges(range(150)))
        result = db.load_graph({"Person": PEOPLE}, edges([149, 150])).tables[KNOWS]
    assert (result.created, result.updated) == (5, 5)


@pytest.mark.parametrize("label", ["a `b` {c}", "a\\u0041"])
def test_a_repeated_load_finds_a_type_with_special_characters(used, label):
    edges = {("Person", label, "Person"): CHAIN[KNOWS]}
    assert [used.load_graph({"Person": PEOPLE}, edges).created for _ in range(2)] == [11, 0]


def test_tables_that_name_the_same_ends_keep_their_parallel_relationships(used):
    nodes, row = {("A", "B"): [{"id": 1}]}, [{"source": 1, "target": 1}]
    assert used.load_graph(nodes, {("A", "R", "A"): row}).created == 2
    for created in (1, 0):
        result = used.load_graph(nodes, {("A", "R", "A"): row, ("B", "R", "B"): row})
        assert result.created == created


async def test_a_failure_names_its_table_and_row_also_inside_an_event_loop(new):
    assert asyncio.get_running_loop().is_running()
    edges, calls = {KNOWS: [*CHAIN[KNOWS], {"source": 0, "target": 9}]}, []
    with pytest.raises(LoadIncomplete, match=r"row 5: \(Person\)-\[KNOWS\]->\(Person\)") as raised:
        new.load_graph({"Person": PEOPLE}, edges, progress=lambda *counts: calls.append(counts))
    result = pickle.loads(pickle.dumps(raised.value)).result
    assert (result.created, result.tables[KNOWS].failures[0].row, calls[-1]) == (11, 5, (12, 12))
    assert new.load_graph({"Person": PEOPLE}).updated == 6


@pytest.mark.usefixtures("interruptible")
@pytest.mark.parametrize("error", [KeyboardInterrupt, ZeroDivisionError])
def test_an_interrupted_bulk_load_leaves_the_database_open_and_empty(new, error):
    def interrupt(done, _):
        if error is ZeroDivisionError:
            raise error
        if done == len(PEOPLE):
            os.kill(os.getpid(), signal.SIGINT)

    with pytest.raises(error):
        new.load_graph({"Person": PEOPLE}, CHAIN, progress=interrupt)
    assert (restore_state(new), graph_of(new)) == ("given_up", ([], []))
    assert new.load_graph({"Person": PEOPLE}, CHAIN).created == 11
    assert restore_state(new) == "done"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"nodes": PEOPLE}, "takes a NetworkX graph, or nodes="),
        ({"nodes": {"Person": PEOPLE}, "key": "di"}, "'Person': there is no column 'di'"),
        ({"nodes": {"Person": PEOPLE}, "key": {"Town": "id"}}, "for the label 'Person'"),
        ({"nodes": {"Person": PEOPLE}, "edges": {"KNOWS": []}}, "edges are named like"),
        ({"nodes": {"Person": PEOPLE}, "edges": CHAIN, "source": "from"}, "no column 'from'"),
        ({"nodes": nx.Graph([(1, 2)]), "key": {}}, "for the label 'Node'"),
    ],
)
def test_a_wrong_argument_is_refused_before_any_write(used, arguments, message):
    with pytest.raises((TypeError, ValueError), match=message):
        used.load_graph(**arguments)
    assert graph_of(used) == ([], [])


WHOLE = "MATCH (n) OPTIONAL MATCH (n)-[r]->() RETURN n, r"


def test_a_networkx_graph_comes_back_equal(used):
    graph = nx.MultiDiGraph([("a", "b", {"weight": 1.5, "source": "x"}), ("a", "b"), ("b", "b")])
    graph.add_node(7, tags=["x"])
    used.load_graph(graph)
    back = used.cypher(WHOLE).to_networkx("id")
    nodes = {name: {"id": name, "_labels": ["Node"], **own} for name, own in graph.nodes.items()}
    assert dict(back.nodes.items()) == nodes
    edges = [(a, b, {"_label": "EDGE", **own}) for a, b, own in graph.edges(data=True)]
    assert nx.utils.edges_equal(back.edges(data=True), edges)


@pytest.mark.parametrize("key", ["id", None])
def test_a_graph_survives_a_round_trip_through_networkx(used, key):
    used.cypher("CREATE (:A:B {id: 1, on: date()})-[:R {w: 1}]->(:C {id: 2})<-[:S]-(:A {id: 3})")
    before, graph = graph_of(used), used.cypher(WHOLE).to_networkx(key)
    used.cypher("MATCH (n) DETACH DELETE n")
    used.load_graph(graph)
    assert graph_of(used) == before


def test_the_name_of_a_node_never_replaces_its_attribute(used):
    (graph := nx.Graph()).add_node("a", id=1)
    with pytest.raises(ValueError, match="pass key="):
        used.load_graph(graph)
    used.load_graph(graph, key="name")
    assert used.find_nodes().first().properties == {"id": 1, "name": "a"}


def test_the_key_of_an_edge_is_stored_unless_it_is_a_number(used):
    graph = nx.MultiDiGraph([("a", "b", "OWES", {}), ("a", "b", 5, {})])
    used.load_graph(graph)
    assert sorted(repr(edge.properties) for edge in used.find_edges()) == ["{'key': 'OWES'}", "{}"]
    graph.edges["a", "b", "OWES"]["key"] = "other"
    with pytest.raises(ValueError, match="rename that attribute"):
        used.load_graph(graph)


@pytest.mark.parametrize("name", [object(), (1, object()), ((0, 1), (1, 2))])
def test_a_key_that_cannot_be_a_property_is_refused_before_any_write(used, name):
    graph = nx.MultiDiGraph([("a", "b", (1, 2), {}), ("a", "b", name, {})])
    with pytest.raises(TypeError, match=r"str\(\) to store them, or use integer keys"):
        used.load_graph(graph)
    assert used.find_nodes().count() == 0
    graph.remove_edge("a", "b", name)
    used.load_graph(graph)
    assert [edge.properties for edge in used.find_edges()] == [{"key": [1, 2]}]


def test_a_grid_keeps_the_pairs_that_name_its_nodes(used):
    used.load_graph(grid := nx.grid_2d_graph(2, 3))
    back = used.cypher(WHOLE).to_networkx("id")
    assert (set(back), set(back.edges())) == (set(grid), set(grid.edges()))
