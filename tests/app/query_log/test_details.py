"""Tests that a line tells what ran where its text or path does not, and still has no value."""

import pytest

from cluster_core.common.reports.statement_usage import INNER_MAX, Usage
from cluster_core.graph.requests.operations import CreateNode
from kotoba_server.query_log.details import LABELS_MAX, Details
from tests.app.query_log.logged_server import logged_server
from tests.app.test_database_isolation import ROOT

SECRET = "zqxj"


@pytest.mark.slow
async def test_a_line_has_the_time_the_kinds_the_labels_and_the_inner_statements(tmp_path):
    async def logged(path, method="POST", **body):
        response = await server.client.request(method, path, json=body or None, headers=ROOT)
        assert response.is_success, response.text
        (line,) = server.new_lines()
        names = line.keys() & {"asOf", "operations", "labels", "innerQueries"}
        return {name: line[name] for name in names}

    async with logged_server(tmp_path) as server:
        await server.administer("CREATE CONSTRAINT FOR (n:Tag) REQUIRE n.name IS UNIQUE")
        made = await server.post("ada", "/v1/cypher", statement="CREATE (n) RETURN elementId(n)")
        ((cid,),), then = made.json()["rows"], made.json()["timestamp"]
        server.new_lines()

        past = {"asOf": then}
        assert await logged("/v1/cypher", statement="RETURN 1") == {}
        assert await logged("/v1/cypher", statement="RETURN 1", as_of=then) == past
        assert await logged(f"/v1/nodes/{cid}?as_of={then}", "GET") == past
        found = await logged("/v1/query", query={"kind": "count", "labels": ["A"]}, as_of=then)
        assert found == past | {"operations": {"count": 1}, "labels": ["A"]}

        assert await logged("/v1/nodes?label=Order", "DELETE") == {"labels": ["Order"]}
        deleted = await logged("/v1/operations", op="delete_node", cid=cid)
        assert deleted == {"operations": {"delete_node": 1}}
        create = {"op": "create_node", "labels": ["A"], "properties": {"name": SECRET}}
        merge = {"op": "merge_node", "label": "Tag", "key": {"name": SECRET}}
        for path in "/v1/operations/batch", "/v1/transactions":
            assert await logged(path, operations=[create, create, merge]) == {
                "operations": {"create_node": 2, "merge_node": 1},
                "labels": ["A", "Tag"],
            }

        parameters = {"text": f"CREATE (:Invoice {{name: '{SECRET}'}})"}
        for statement, count in {
            "UNWIND [1, 2] AS i CALL apoc.cypher.doIt($text, {}) YIELD value RETURN i": 1,
            "CALL apoc.cypher.doIt('CALL apoc.cypher.doIt($t, {}) YIELD value RETURN 1', "
            "{t: $text})": 2,
            "CALL apoc.periodic.iterate('UNWIND [1, 2] AS i RETURN i', $text, {batchSize: 1})": 2,
        }.items():
            line = await logged("/db/neo4j/query/v2", statement=statement, parameters=parameters)
            assert len(line["innerQueries"]) == count, line
            assert "CREATE (:Invoice {name: ?})" in line["innerQueries"][-1]
        assert SECRET not in server.file.path.read_text()


def test_a_long_list_shows_that_it_is_cut():
    details, usage = Details(), Usage("", 0, float)
    details.note_operations(CreateNode((f"L{number}",)) for number in range(2 * LABELS_MAX))
    for number in range(2 * INNER_MAX):
        usage.note_inner(f"RETURN $p{number}")
    assert details.fields["labels"][LABELS_MAX:] == list(usage.inner[INNER_MAX:]) == ["…"]
