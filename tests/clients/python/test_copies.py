"""Tests that errors, values and results survive ``pickle`` and ``copy``, as process pools need."""

import copy
import inspect
import pickle

import httpx
import pytest

import cluster_core.errors
import kotoba_client
import kotobadb
from cluster_core import ClusterConfig, Count, FindNodes
from cluster_core.cypher.errors import CypherError
from cluster_core.graph.model.temporal import Date
from kotoba_client import KotobaError, LoadResult, ProblemError, RowFailure, Unreachable, prop
from kotoba_client.errors import error_of_answer
from tests.cluster_core.single_node import single_node

COPIES = pytest.mark.parametrize(
    "copied",
    [copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))],
    ids=["copy", "deepcopy", "pickle"],
)
EVERY_TYPE = """
    CREATE p = (a:Town {name: 'Ash', on: date('2020-02-29'), at: point({x: 1, y: 2})})
        -[r:ROAD {open: duration('P1M')}]->
        (b:Town {since: datetime('2020-01-01T00:00[Asia/Tokyo]')})
    RETURN a, r, p, a.on, a.at, r.open, b.since, time('12:00Z'), localtime('12:00'),
        localdatetime('2020-01-01T12:00'), [1.5, null], {`/`: 'text', inner: {`/`: {date: 'no'}}}"""


def errors_in(module):
    classes = inspect.getmembers(module, inspect.isclass)
    return [kind for _, kind in classes if issubclass(kind, BaseException)]


def instance_of(kind):
    if issubclass(kind, ProblemError):
        return kind(error_of_answer(409, b'{"detail": "taken"}').problem, 1.5)
    if kind is kotoba_client.LoadIncomplete:
        return kind(LoadResult(1, 2, [RowFailure(3, "bad")]))
    parameters = inspect.signature(kind.__init__).parameters.values()
    needed = [it for it in parameters if it.default is it.empty and it.kind < it.VAR_POSITIONAL]
    return kind(*["text"] * max(len(needed) - 1, 1))


@COPIES
def test_every_error_keeps_its_class_message_and_fields(copied):
    modules = kotoba_client, kotobadb, cluster_core.errors
    for kind in {CypherError}.union(*map(errors_in, modules)) - {Unreachable}:
        error = instance_of(kind)
        error.add_note("while loading")
        error.retry_with = "key"
        twin = copied(error)
        assert (type(twin), str(twin), vars(twin)) == (kind, str(error), vars(error))


@COPIES
def test_an_unreachable_server_is_copied_without_the_credentials(copied):
    request = httpx.Request("GET", "http://db", headers={"Authorization": "Bearer secret"})
    error = Unreachable("http://db", httpx.ConnectError("refused", request=request))
    twin = copied(error)
    assert (str(twin), twin.url, repr(twin.why)) == (str(error), error.url, repr(error.why))
    assert b"secret" not in pickle.dumps(error)


@pytest.fixture(scope="module")
def answers():
    with kotobadb.open() as db:
        table = db.cypher(EVERY_TYPE)
        node = table.rows[0][0]
        with pytest.raises(KotobaError) as raised:
            db.cypher("RETRUN 1")
        return [
            *(table, table[:1], db.cypher("EXPLAIN MATCH (n:Missing) RETURN n")),
            *(db.find_nodes("Town").all(), db.find_nodes("Town").page(), db.status()),
            *(db.traverse(node.cid).all(), db.traverse(node.cid).graph(), db.history(node.cid)),
            *(raised.value.problem, kotoba_client.Link(node.cid)),
            kotoba_client.MergeNode(label="Town", key={"on": node["on"]}),
        ]


@pytest.mark.process
@pytest.mark.slow
@COPIES
def test_results_and_their_values_are_equal_to_their_copies(answers, copied):
    for answer in answers:
        twin = copied(answer)
        assert (type(twin), twin) == (type(answer), answer)
        if hasattr(answer, "to_pandas"):
            assert twin.to_pandas().equals(answer.to_pandas())
    assert repr(copied(condition := (prop("a") > 1) & ~(prop("b") == "x"))) == repr(condition)


@COPIES
async def test_the_results_of_an_embedded_server_can_be_copied(copied):
    async with single_node(ClusterConfig(partition_count=2)) as node:
        result = await node.execute_cypher(EVERY_TYPE)
        (row,) = copied(result).rows
        assert row[3:] == result.rows[0][3:]
        assert type(row[3]) is Date
        assert [it.record for it in row[:2]] == [it.record for it in result.rows[0][:2]]
        assert [it.record for it in row[2].nodes] == [it.record for it in result.rows[0][2].nodes]
        for query in (FindNodes(labels=("Town",)), Count(of="nodes")):
            assert copied(answer := await node.execute_query(query)) == answer
        assert copied(status := await node.get_status()) == status
