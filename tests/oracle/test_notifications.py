"""Compares the notifications about mistakes with those of a real Neo4j, field by field."""

import pytest

from tests.cluster_core.cypher.binder.test_mistakes import CASES, MARK, PARAMETERS

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

WITHOUT_POSITION = ("ParameterNotProvided", "RuntimeUnsupportedWarning")
"""Neo4j gives none for these, and the start of the statement for a dynamic type."""


def fields_of(result, *, with_position):
    return sorted(
        (
            status["neo4j_code"],
            status["gql_status"],
            status["status_description"].partition(".")[0],
            record["_severity"],
            record["_classification"],
            sorted(record["_position"].items()) if with_position else None,
        )
        for status in result.summary.metadata["statuses"]
        if (record := status.get("diagnostic_record", {})).get("_classification")
        in ("GENERIC", "UNSUPPORTED")
    )


@pytest.fixture(scope="module", autouse=True)
def graph(both):
    both("CREATE (:A {x: 1})-[:A]->()-[:B]->()")


@pytest.mark.parametrize(("code", "marked"), CASES)
def test_a_mistake_gets_the_same_notifications(both, code, marked):
    with_position = code not in WITHOUT_POSITION and ":$(" not in marked
    results = both(marked.replace(MARK, ""), PARAMETERS)
    theirs, ours = (fields_of(result, with_position=with_position) for result in results)
    assert ours == theirs
    assert len(theirs) == marked.count(MARK)
