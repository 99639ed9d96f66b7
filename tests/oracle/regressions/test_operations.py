"""Tests the comparison of two releases' documents."""

from tests.oracle.regressions.operations import differences


def test_a_field_may_be_added_but_not_lost_or_changed():
    before = {"ttl": 10, "servers": [{"role": "READ", "addresses": ["a"]}]}
    assert [*differences(before, before | {"db": "neo4j"})] == []
    assert [*differences(before, {"ttl": 10.0, "servers": [{"addresses": ["a", "b"]}]})] == [
        "['ttl'] was 10, and is 10.0",
        "['servers'][0]['role'] is lost",
        "['servers'][0]['addresses'] was ['a'], and is ['a', 'b']",
    ]
