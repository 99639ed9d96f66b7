"""Tests that memory limits count the bytes of a string, not its characters."""

from random import Random

import msgspec
import pytest

from cluster_core.common.config import ClusterConfig, LimitConfig
from cluster_core.cypher.functions import FUNCTIONS
from cluster_core.cypher.semantics import sizes
from cluster_core.cypher.semantics.arithmetic import add
from cluster_core.errors import TooLarge
from tests.cluster_core.single_node import single_node

EMOJI = "\U0001f600"


def test_scalars_weigh_the_same_together_and_other_values_are_left_to_be_weighed_singly():
    scalars = [1, 2.5, True, None, "", "x" * 1_000]
    assert sizes.scalars_weight(scalars) == sum(map(sizes.weight, scalars))
    for other in (EMOJI, b"x", [1], {"a": 1}):
        assert sizes.scalars_weight([*scalars, other]) is None


def test_a_short_list_weighs_what_the_general_traversal_finds(monkeypatch):
    random, items = Random(49), [1, 2.5, True, None, "", "text", EMOJI, b"x", [1], {"a": 1}]
    lists = [random.choices(items, k=random.randrange(5)) for _ in range(200)]
    weights = list(map(sizes.weight, lists))
    monkeypatch.setattr(sizes, "_SMALL_ENTRIES_MAX", -1)
    assert weights == list(map(sizes.weight, lists))


@pytest.mark.parametrize(("last", "width"), [("x", 1), ("é", 1), ("語", 2), (EMOJI, 4)])
def test_a_string_is_accounted_by_its_memory_size_everywhere(last, width):
    text = "x" * 9_999 + last
    msgspec.json.encode(text)  # caches a UTF-8 form, which must not change the weight
    assert sizes.text_bytes(text) == 10_000 * width
    for value in (text, [text], [1, b"\xff", [text]], {"a": text}, {text: 1}):
        assert 0 < sizes.weight(value) - 10_000 * width < 300
    assert 0 <= sizes.property_text_bytes({"a": text, "b": [1, text]}) - 20_000 * width < 10
    for items in (["", text], [text, 1], [text, None, b""]):
        assert 0 <= sizes.property_text_bytes({"a": items, "b": []}) - 10_000 * width < 10


def test_no_function_builds_a_string_above_the_bound():
    text = "x" * 500
    for build in (
        lambda last: add(text, last),
        lambda last: FUNCTIONS["replace"].call(text + "-", "-", last),
        lambda last: FUNCTIONS["toupper"].call("ß" * 200 + last),
        lambda last: FUNCTIONS["split"].call(text + last, ","),
    ):
        with sizes.limiting_values(LimitConfig(cypher_value_bytes_max=1_000)):
            assert build("y")
            with pytest.raises(TooLarge):
                build(EMOJI)


@pytest.mark.parametrize(
    ("limits", "statement"),
    [
        ({"cypher_memory_bytes_max": 4 << 20}, "RETURN count(DISTINCT $s + i)"),
        ({"query_bytes_max": 1 << 20}, "WITH i LIMIT 60 CREATE () RETURN $s"),
        ({"query_held_max": 4_000}, "CREATE ({s: $s})"),
    ],
)
async def test_one_emoji_makes_a_statement_exceed_its_bound(limits, statement):
    statement = f"UNWIND range(1, 100) AS i {statement}"
    async with single_node(ClusterConfig(partition_count=1, limits=LimitConfig(**limits))) as node:
        await node.execute_cypher(statement, {"s": "x" * 10_000}, timeout_ms=60_000)
        with pytest.raises(TooLarge) as caught:
            await node.execute_cypher(statement, {"s": "x" * 9_999 + EMOJI}, timeout_ms=60_000)
    assert caught.value.extra["name"] in limits
