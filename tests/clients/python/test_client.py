"""Tests the methods of the Python client against real servers."""

from collections.abc import Iterator
from contextlib import closing
from itertools import takewhile

import pytest

from kotoba_client import (
    ByKey,
    Change,
    Client,
    CreateEdge,
    CreateNode,
    Edge,
    HasEdges,
    HistoryCollected,
    InvalidRequest,
    Node,
    NotFound,
    PreconditionFailed,
    Resolved,
    Unreachable,
    prop,
)
from kotoba_client.operations import DeleteNode, UpdateNode
from kotoba_server.daemon.dev_cluster import LocalCluster, free_ports

START_S = 60.0
LINE = 5

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with LocalCluster(3, folder=folder, options={"partition_count": 6}) as three:
        three.wait_settled(START_S)
        yield three


@pytest.fixture
def db(cluster: LocalCluster) -> Iterator[Client]:
    with Client(*cluster.urls) as client:
        yield client


@pytest.fixture
def label(request: pytest.FixtureRequest) -> str:
    """A label that no other test uses."""
    return str(request.node.name)


@pytest.fixture
def line(db: Client, label: str) -> list[str]:
    """The CIDs of a chain of nodes."""
    nodes = [CreateNode(label, {"at": at}, ref=f"n{at}") for at in range(LINE)]
    edges = [CreateEdge(f"{label}_to", f"$n{at - 1}", f"$n{at}") for at in range(1, LINE)]
    return [answer.cid for answer in db.transact([*nodes, *edges])[:LINE]]


@pytest.mark.slow
def test_an_entity_is_updated_and_keeps_its_history(db: Client) -> None:
    ann = db.create_node("Person", {"name": "Ann", "photo": b"\x00", "nick": "A"})
    changed = db.update_node(ann.cid, {"nick": None, "age": 30}, labels=["Person", "Admin"])
    node = db.get_node(ann.cid)
    assert (node.version, node.labels) == (changed.version, ["Admin", "Person"])
    assert node.properties == {"name": "Ann", "photo": b"\x00", "age": 30}
    assert db.using(as_of=ann.timestamp).get_node(ann.cid).properties["nick"] == "A"
    assert [version.timestamp for version in db.history(ann.cid)] == [
        changed.timestamp,
        ann.timestamp,
    ]
    with pytest.raises(PreconditionFailed) as caught:
        db.update_node(ann.cid, {"age": 31}, if_version=ann.version)
    assert caught.value.problem.version == changed.version
    db.delete_node(ann.cid)
    with pytest.raises(NotFound):
        db.get_node(ann.cid)


@pytest.mark.slow
def test_an_edge_is_updated_with_and_without_a_source_hint(db: Client, line: list[str]) -> None:
    made = db.create_edge("LIKES", line[0], line[2], {"much": 1})
    db.update_edge(made.cid, {"much": 2})
    db.update_edge(made.cid, {"more": 3}, source=line[0])
    assert db.get_edge(made.cid).properties == {"much": 2, "more": 3}
    assert [edge.cid for edge in db.edges(line[2], direction="in", label="LIKES")] == [made.cid]
    with pytest.raises(HasEdges):
        db.delete_node(line[0])
    db.delete_edge(made.cid, source=line[0])
    with pytest.raises(NotFound):
        db.get_edge(made.cid)


def test_the_same_idempotency_key_writes_once(db: Client) -> None:
    first = db.create_node("Once", idempotency_key="once-1")
    assert db.create_node("Once", idempotency_key="once-1") == first
    assert db.find_nodes("Once").count() == 1


def test_rows_are_paginated(db: Client, label: str, line: list[str]) -> None:
    found = db.find_nodes(label, order_by="-at", where=prop("at") > 0)
    assert [node.properties["at"] for node in found] == [4, 3, 2, 1]
    first = found.page(rows=3)
    second = found.page(first.cursor, rows=3)
    assert [len(first.rows), len(second.rows), second.cursor] == [3, 1, None]
    top = found.first()
    assert top is not None
    assert top.cid == line[4]
    assert found.count() == 4
    assert [group.group for group in found.count_by("at")] == [1, 2, 3, 4]
    assert len(db.find_nodes(label, limit=2).all()) == 2
    assert db.find_edges(f"{label}_to").count() == LINE - 1


def test_many_entities_come_in_the_order_asked_for(db: Client, line: list[str]) -> None:
    (edge,) = db.edges(line[0])
    node, found = db.get_many([line[3], edge.cid])
    assert node.cid == line[3]
    assert isinstance(found, Edge)


def test_a_traversal_gives_nodes_edges_a_graph_and_their_number(
    db: Client, line: list[str]
) -> None:
    reached = db.traverse(line[0], max_depth=3)
    assert [(row.node.cid, row.depth) for row in reached] == [
        (line[1], 1),
        (line[2], 2),
        (line[3], 3),
    ]
    assert [row.depth for row in reached.edges()] == [1, 2, 3]
    assert len(reached.graph().nodes) == 4
    assert reached.count() == 3
    assert len(db.traverse(line[0], max_depth=3, limit=2).all()) == 2
    path = db.shortest_path(line[0], line[4])
    assert path is not None
    assert path.length == 4
    assert db.shortest_path(line[4], line[0]) is None


def test_a_transaction_is_atomic(db: Client, line: list[str]) -> None:
    with pytest.raises(HasEdges) as caught:
        db.transact([UpdateNode(line[0], {"at": 9}), DeleteNode(line[1])])
    assert caught.value.problem.index == 1
    assert db.get_node(line[0]).properties == {"at": 0}


def test_each_batch_operation_has_its_own_outcome(db: Client, line: list[str]) -> None:
    operations = [UpdateNode(line[0], {"at": 7}), DeleteNode(line[1]), CreateNode("Many")]
    good, bad, made = db.write_many(operations, batch_size=2)
    assert [type(good), type(bad), type(made)] == [type(made), HasEdges, type(good)]


def test_events_begin_at_a_time_in_the_past(db: Client) -> None:
    made = [db.create_node("Told", {"number": number}) for number in range(3)]
    with closing(db.events("Change", labels=["Told"], since=made[0].timestamp)) as events:
        changes = (event for event in events if isinstance(event, Change))
        assert [next(changes).cid, next(changes).cid] == [made[1].cid, made[2].cid]
    with pytest.raises(HistoryCollected):
        next(db.events("Change", since="1000.00000"))
    with pytest.raises(InvalidRequest):
        next(db.events("NoSuchType"))


def test_indexes_are_declared_and_dropped(db: Client) -> None:
    assert db.create_index("Person", "a/b").state == "building"
    assert [index.property for index in db.indexes() if index.label == "Person"] == ["a/b"]
    db.drop_index("Person", "a/b")


def test_arbitrary_endpoints_can_be_requested(db: Client) -> None:
    assert len(db.request("GET", "/v1/members")["members"]) == 3


def test_a_session_reads_its_own_writes_in_another_process(
    cluster: LocalCluster, db: Client
) -> None:
    made = db.create_node("Seen")
    with Client(cluster.urls[1], session=db.session) as other:
        assert other.using(consistency="read_your_writes").get_node(made.cid).labels == ["Seen"]


def test_dead_addresses_are_skipped(cluster: LocalCluster) -> None:
    dead = [f"127.0.0.1:{port}" for port in free_ports(2)]
    with Client(*dead, cluster.urls[0]) as db:
        for _ in range(6):
            assert db.status().node_id == "node1"
    with Client(*dead, timeout_s=0.5) as nobody, pytest.raises(Unreachable):
        nobody.status()


@pytest.mark.slow
def test_another_cluster_at_an_advertised_address_is_not_used(db: Client) -> None:
    """This happens behind a tunnel, where 127.0.0.1 means a different machine."""
    with LocalCluster(1, options={"partition_count": 64}) as other:
        other.wait_ready(START_S)
        (foreign,) = other.nodes.values()
        person = db.create_node("Person")
        cluster = db._connection.cluster
        cluster.leads(person.cid, cluster.name(foreign.address))
        db.update_node(person.cid, {"seen": True})
        assert not cluster.knows(foreign.url)
        with Client(foreign.url) as stranger:
            assert stranger.find_nodes().count() == 0


@pytest.mark.slow
def test_a_node_key_is_accepted_wherever_a_cid_is(db: Client, label: str) -> None:
    db.create_index(label, "name", unique=True)
    ann = ByKey(label, {"name": "Ann"})
    made = db.merge_node(ann.label, ann.key)
    edge = db.merge_edge("LIKES", ann, ann)
    assert [one.cid for one in db.edges(ann)] == [edge.cid]
    assert [one.timestamp for one in db.history(ann)] == [made.timestamp]
    assert db.get_edge(edge.cid, source=ann).source_cid == made.cid


def test_a_single_label_need_not_be_in_a_list(db: Client, label: str, line: list[str]) -> None:
    assert db.traverse(line[0], f"{label}_to").count() == 1
    assert db.shortest_path(line[0], line[1], f"{label}_to") is not None
    since, made = db.session, db.create_node(label)
    with closing(db.events("Change", labels=label, since=since)) as subscription:
        events = takewhile(
            lambda event: not isinstance(event, Resolved) or event.timestamp < made.timestamp,
            subscription,
        )
        assert [event.cid for event in events if isinstance(event, Change)] == [made.cid]


def test_a_key_that_cannot_be_sent_is_refused_and_not_shown(db: Client) -> None:
    as_in_a_file = "secret\n"
    with pytest.raises(ValueError, match="api_key") as refused:
        Client("a:1", api_key=as_in_a_file)
    assert "secret" not in str(refused.value)
    with pytest.raises(ValueError, match="idempotency_key"):
        db.create_node(idempotency_key=as_in_a_file)


@pytest.mark.slow
def test_cypher_writes_once_and_returns_python_values(db: Client, label: str) -> None:
    statement = f"CREATE p = (a:{label} {{raw: $raw}})-[:TO]->() RETURN a, p, $odd AS odd"
    parameters = {"raw": b"\0", "odd": [float("-inf"), {"/": 1}, {"a": (1.0,)}]}
    (row,), again = (db.cypher(statement, parameters, idempotency_key=label) for _ in range(2))
    assert isinstance(row["a"], Node)
    assert row["a"].properties == {"raw": b"\0"}
    assert row["p"].edges[0].source_cid == row["p"].nodes[0].cid == again.rows[0][0].cid
    assert row["odd"] == [float("-inf"), {"/": 1}, {"a": [1.0]}]
    assert db.cypher(f"MATCH (n:{label}) RETURN count(n)").value() == 1
    with pytest.raises(InvalidRequest) as refused:
        db.cypher("RETURN m")
    assert refused.value.problem.cypher is not None
    assert refused.value.problem.cypher.column == 8
