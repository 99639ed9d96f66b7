"""Tests of operations: validation, fingerprints, nonces and placement."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster_core.common.config import LimitConfig
from cluster_core.common.partitions import Partitions
from cluster_core.errors import DependencyFailed, InvalidRequest, TooLarge
from cluster_core.graph.model.blocks import digest_of
from cluster_core.graph.model.values import Link, encode_message, message_decoder
from cluster_core.graph.requests.fingerprints import fingerprint
from cluster_core.graph.requests.nonces import (
    create,
    entity_nonce,
    home_partition,
    keyed_partition,
    place_creation,
)
from cluster_core.graph.requests.operations import (
    BatchOperation,
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    OperationResult,
    UpdateEdge,
    UpdateNode,
    decode_result,
    encode_result,
    resolve_refs,
)
from cluster_core.graph.requests.validation import check_batch, check_operation, work_of
from tests.cluster_core.graph.strategies import creations, exact, operations

LIMITS = LimitConfig(
    property_count_max=3, property_name_bytes_max=8, label_count_max=2, label_bytes_max=8
)
A, B = b"a" * 32, b"b" * 32
KEY = ("principal", "key", 0)


@given(operations)
def test_an_operation_round_trips_over_the_wire(operation: Operation) -> None:
    travelled = message_decoder(Operation)(encode_message(operation))
    assert type(travelled) is type(operation)
    assert fields(travelled) == fields(operation)
    assert fingerprint(travelled) == fingerprint(operation)


def fields(operation: Operation) -> list[object]:
    return [exact(getattr(operation, name)) for name in operation.__struct_fields__]


def test_a_result_round_trips_over_the_wire() -> None:
    result = OperationResult(A, B, 3, 1 << 63, created=True)
    assert decode_result(encode_result(result)) == result


@given(operations)
def test_generated_operations_pass_validation(operation: Operation) -> None:
    check_operation(operation, LimitConfig())


@pytest.mark.parametrize(
    ("operation", "where"),
    [
        (CreateNode(("",)), "labels.0"),
        (CreateNode(("a", "b\0")), "labels.1"),
        (CreateNode(("123456789",)), "labels.0"),
        (CreateNode(("ééééé",)), "labels.0"),
        (CreateNode(("\ud800",)), "labels.0"),
        (CreateNode(("a", "b", "c")), "labels"),
        (CreateNode((), {"": 1}), "properties"),
        (CreateNode((), {"\0": 1}), "properties"),
        (CreateNode((), {"123456789": 1}), "properties"),
        (CreateNode((), {"a": 1, "b": 1, "c": 1, "d": 1}), "properties"),
        (CreateNode((), {"x": 1 << 63}), "properties.x"),
        (CreateNode((), {"x": Link(b"")}), "properties.x"),
        (UpdateNode(b"short"), "cid"),
        (UpdateNode(A, {}, ("",)), "labels.0"),
        (UpdateNode(A, {}, None, b"short"), "if_version"),
        (UpdateNode(A, {"x": 1 << 64}), "properties.x"),
        (DeleteNode(b""), "cid"),
        (CreateEdge("", A, B), "label"),
        (CreateEdge("L", b"", B), "source_cid"),
        (CreateEdge("L", A, b""), "target_cid"),
        (UpdateEdge(A, {}, b"short"), "source_cid"),
        (DeleteEdge(A, None, b"short"), "if_version"),
    ],
)
def test_a_validation_error_reports_its_location(operation: Operation, where: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        check_operation(operation, LIMITS, "operations.4")
    assert [p["where"] for p in caught.value.extra["errors"]] == [f"operations.4.{where}"]


def test_all_validation_errors_are_reported_together() -> None:
    bad: dict[str, Any] = {"x": object(), "": 1}
    with pytest.raises(InvalidRequest) as caught:
        check_operation(CreateEdge("", b"", B, bad), LIMITS)
    places = sorted(p["where"] for p in caught.value.extra["errors"])
    assert places == ["label", "properties", "properties.x", "source_cid"]


def test_a_field_whose_ref_is_not_known_yet_may_be_empty() -> None:
    check_operation(CreateEdge("L", b"", B), LIMITS, refs={"source_cid"})
    with pytest.raises(InvalidRequest):
        check_operation(CreateEdge("L", b"", b""), LIMITS, refs={"source_cid"})


# Batches


def test_refs_are_replaced_by_their_targets() -> None:
    item = BatchOperation(CreateEdge("L", b"", b""), refs={"source_cid": "a", "target_cid": "b"})
    assert resolve_refs(item, {"a": A, "b": B}) == CreateEdge("L", A, B)
    plain = BatchOperation(DeleteNode(A))
    assert resolve_refs(plain, {}) is plain.operation
    update = BatchOperation(UpdateNode(b"", {"x": 1}), refs={"cid": "a"})
    assert resolve_refs(update, {"a": A}) == UpdateNode(A, {"x": 1})


def test_an_operation_that_refers_to_a_failed_one_fails() -> None:
    item = BatchOperation(DeleteNode(b""), refs={"cid": "a"})
    with pytest.raises(DependencyFailed) as caught:
        resolve_refs(item, {"a": None})
    assert caught.value.extra == {"ref": "a"}


def test_a_ref_must_name_an_earlier_operation_and_only_one() -> None:
    node = CreateNode()
    check_batch(
        [BatchOperation(node, "a"), BatchOperation(DeleteNode(b""), refs={"cid": "a"})], LIMITS
    )
    for batch, where in (
        ([BatchOperation(DeleteNode(b""), "a", {"cid": "a"})], "operations.0.cid"),
        ([BatchOperation(node, "a"), BatchOperation(node, "a")], "operations.1.ref"),
    ):
        with pytest.raises(InvalidRequest) as caught:
            check_batch(batch, LIMITS)
        assert [p["where"] for p in caught.value.extra["errors"]] == [where]


def test_batch_size_is_limited() -> None:
    with pytest.raises(TooLarge) as caught:
        check_batch([BatchOperation(CreateNode())] * 3, LimitConfig(batch_operations_max=2))
    assert caught.value.extra == {"limit": 2, "name": "batch_operations_max"}


# Fingerprints


def test_a_fingerprint_ignores_order_and_hints_and_nothing_else() -> None:
    base = CreateNode(("A", "B"), {"x": 1, "y": 2})
    assert fingerprint(base) == fingerprint(CreateNode(("B", "A"), {"y": 2, "x": 1, "z": None}))
    assert fingerprint(UpdateEdge(A, {}, B)) == fingerprint(UpdateEdge(A, {}))
    assert fingerprint(DeleteEdge(A, B)) == fingerprint(DeleteEdge(A))
    different: list[Operation] = [
        base,
        CreateNode(("A", "B"), {"x": 1.0, "y": 2}),
        CreateNode(("A", "B"), {"x": True, "y": 2}),
        CreateNode(("A",), {"x": 1, "y": 2}),
        UpdateNode(A),
        UpdateNode(A, {"x": None}),
        UpdateNode(A, {}, ()),
        UpdateNode(A, {}, None, B),
        UpdateNode(B),
        UpdateEdge(A),
        UpdateEdge(A, {}, None, B),
        DeleteNode(A),
        DeleteNode(A, True),
        DeleteNode(A, False, B),
        DeleteEdge(A),
        CreateEdge("L", A, B),
        CreateEdge("L", B, A),
        CreateEdge("M", A, B),
    ]
    assert len({fingerprint(operation) for operation in different}) == len(different)


# Placing

ranges = st.builds(Partitions, st.sampled_from([0, 1, 1_000]), st.integers(1, 64))
SEVEN = Partitions(100, 7)


@pytest.mark.slow
@given(creations, ranges, st.text(max_size=5), st.integers(0, 9))
def test_every_retry_under_an_idempotency_key_creates_the_same_entity(
    operation: CreateNode | CreateEdge, partitions: Partitions, key: str, index: int
) -> None:
    made = place_creation(operation, "p", key, index, partitions)
    assert made == place_creation(operation, "p", key, index, partitions)
    assert made == create(operation, made.nonce, partitions)
    assert made.digest == digest_of(made.block)
    assert made.partition == home_partition(operation, made.nonce, partitions)


@given(ranges, st.text(max_size=5))
def test_a_keyed_vertex_lands_in_the_partition_of_its_key_whatever_its_body(
    partitions: Partitions, key: str
) -> None:
    wanted = keyed_partition("p", key, 0, partitions)
    for body in range(3):
        made = place_creation(CreateNode((), {"body": body}), "p", key, 0, partitions)
        assert made.partition == wanted == partitions.of(made.digest)


def test_a_key_creates_the_same_vertex_in_every_database_of_the_same_size() -> None:
    original, copy = (place_creation(CreateNode(), *KEY, Partitions(first, 8)) for first in (0, 67))
    assert (copy.digest, copy.partition) == (original.digest, original.partition + 67)


def test_keys_are_spread_over_the_partitions() -> None:
    used = {keyed_partition("p", str(key), 0, Partitions(5, 16)) for key in range(400)}
    assert used == set(range(5, 21))


def test_the_nonce_depends_on_each_input_and_on_their_boundaries() -> None:
    nonces = [
        entity_nonce(*KEY, 0),
        entity_nonce(*KEY, 1),
        entity_nonce("principal", "key", 1, 0),
        entity_nonce("principalk", "ey", 0, 0),
        entity_nonce("principa", "lkey", 0, 0),
        entity_nonce("", "principalkey", 0, 0),
    ]
    assert len(set(nonces)) == len(nonces)
    assert all(len(nonce) == 16 for nonce in nonces)


def test_a_placed_creation_uses_a_nonce_derived_from_its_idempotency_key() -> None:
    made = place_creation(CreateNode(), *KEY, SEVEN)
    assert made.nonce in [entity_nonce(*KEY, attempt) for attempt in range(1_000)]


def test_an_edge_is_routed_by_its_source_and_needs_a_hint() -> None:
    home = SEVEN.of(A)
    assert home_partition(CreateEdge("L", A, B), bytes(16), SEVEN) == home
    assert home_partition(UpdateEdge(B, {}, A), None, SEVEN) == home
    assert home_partition(DeleteEdge(B, A), None, SEVEN) == home
    assert home_partition(DeleteEdge(B), None, SEVEN) is None
    assert home_partition(UpdateEdge(B), None, SEVEN) is None
    assert home_partition(UpdateNode(A), None, SEVEN) == home
    assert home_partition(DeleteNode(A), None, SEVEN) == home


@pytest.mark.parametrize("value", ["a" * 101, [b"a" * 50, "a" * 51]])
def test_strings_too_large_for_a_block_are_refused_before_encoding(value: Any) -> None:
    with pytest.raises(TooLarge, match="entity_bytes_max"):
        check_operation(CreateNode((), {"a": value}), LimitConfig(entity_bytes_max=100))


def test_many_or_long_values_are_costed_like_many_operations() -> None:
    assert work_of(CreateNode()) == work_of(DeleteNode(b"d" * 32)) == 1
    assert work_of(CreateNode((), {"a": [1] * 10_000})) > 500
    assert work_of(CreateNode((), dict.fromkeys(map(str, range(1_000)), 1))) > 50
    assert work_of(CreateNode((), {"a": "a" * 1_000_000})) > 200
