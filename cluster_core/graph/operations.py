"""The six operations: their shape, their checks, and where they belong.

They travel between nodes as they are (see ``encode_message``). An operation that has passed
:func:`check_operation` can only fail for what the graph holds, never for its shape.

In the properties of an update a null removes; in those of a creation it is nothing. Labels of an
update replace all of the vertex's labels when they are given.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Annotated, Any, Final, Protocol

import msgspec

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest, Timestamp, partition_of
from cluster_core.errors import DependencyFailed, TooLarge
from cluster_core.graph.blocks import (
    NODE_NONCE,
    NONCE_BYTES,
    digest_of,
    encode_content,
    encode_label,
    encode_labels,
    encode_properties,
    first_edge_block,
    first_node_block,
    present,
    steer,
)
from cluster_core.graph.values import (
    Problem,
    Value,
    invalid,
    problem_of,
    problem_of_text,
)

__all__ = [
    "CID_FIELDS",
    "OWNER_BYTES",
    "BatchOperation",
    "CreateEdge",
    "CreateNode",
    "Creation",
    "DeleteEdge",
    "DeleteNode",
    "Operation",
    "OperationResult",
    "TransactionResult",
    "UpdateEdge",
    "UpdateNode",
    "answer_name",
    "batch_name",
    "check_batch",
    "check_items",
    "check_operation",
    "check_refs",
    "create",
    "decode_result",
    "encode_result",
    "entity_nonce",
    "fingerprint",
    "format1_batch_name",
    "home_partition",
    "keyed_partition",
    "place_among",
    "place_creation",
    "place_first",
    "request_name",
    "resolve_refs",
    "values_in",
    "work_of",
]

_DIGEST_BYTES: Final = 32
OWNER_BYTES: Final = 4
_BATCH: Final = (1 << 64) - 1
"""In place of an operation's index."""


_Whole = Annotated[Digest, msgspec.Meta(min_length=32)]
"""Elsewhere an empty one stands for none."""


class CreateNode(msgspec.Struct, array_like=True, frozen=True, tag=1):
    labels: tuple[str, ...] = ()
    properties: dict[str, Value] = {}


class UpdateNode(msgspec.Struct, array_like=True, frozen=True, tag=2):
    digest: _Whole
    properties: dict[str, Value] = {}
    labels: tuple[str, ...] | None = None
    if_version: _Whole | None = None
    added: tuple[str, ...] = ()
    """Labels that the vertex has in the end, beside its own or those given."""


class DeleteNode(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """``detach`` deletes the vertex's edges with it; without it, edges are in the way."""

    digest: _Whole
    detach: bool = False
    if_version: _Whole | None = None


class CreateEdge(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """``only``: not where there is such an edge from ``source`` to ``target`` already, or one that
    also has the same values of the properties ``like``."""

    label: str
    source: _Whole
    target: _Whole
    properties: dict[str, Value] = {}
    only: bool = False
    like: tuple[str, ...] = ()


class UpdateEdge(msgspec.Struct, array_like=True, frozen=True, tag=5):
    """``source`` is a hint: it says in which partition the edge lives."""

    digest: _Whole
    properties: dict[str, Value] = {}
    source: _Whole | None = None
    if_version: _Whole | None = None
    having: dict[str, Value] = {}
    """Values that the edge must still have: by these it was found."""


class DeleteEdge(msgspec.Struct, array_like=True, frozen=True, tag=6):
    """``source`` is a hint: it says in which partition the edge lives."""

    digest: _Whole
    source: _Whole | None = None
    if_version: _Whole | None = None


Operation = CreateNode | UpdateNode | DeleteNode | CreateEdge | UpdateEdge | DeleteEdge


class OperationResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What a successful operation answers. A deletion's ``version`` is the one that it deleted.

    ``timestamp`` is that of the version: earlier than the request where that changed nothing.
    """

    digest: Digest
    version: Digest
    partition: int
    timestamp: Timestamp
    created: bool


class TransactionResult(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """What a transaction answers: one result for each operation, all written at ``timestamp``.

    It makes at most one new version of an entity, which all results of that entity name.
    """

    results: list[OperationResult]
    timestamp: Timestamp


class BatchOperation(msgspec.Struct, array_like=True, frozen=True):
    """One of several operations.

    ``ref`` names the entity that it creates or touches, for later ones. ``refs`` says which of its
    own fields (``cid``, ``source_cid``, ``target_cid``) stand for such a name: until that is known,
    the field holds ``b""``.
    """

    operation: Operation
    ref: str | None = None
    refs: dict[str, str] = {}


class Referring(Protocol):
    """One of several operations, as far as refs go."""

    @property
    def ref(self) -> str | None: ...
    @property
    def refs(self) -> Mapping[str, str]: ...


encode_result: Final = msgspec.msgpack.Encoder().encode
decode_result: Final = msgspec.msgpack.Decoder(OperationResult).decode


# Checking

CID_FIELDS: Final = {"cid": "digest", "source_cid": "source", "target_cid": "target"}
"""The contract's names of the fields that hold CIDs, and ours."""

_CHECKED_FIELDS: Final = {
    kind: [
        (field, ours)
        for field, ours in [*CID_FIELDS.items(), ("if_version", "if_version")]
        if ours in kind.__struct_fields__
    ]
    for kind in (UpdateNode, DeleteNode, CreateEdge, UpdateEdge, DeleteEdge)
}
_LABELLED: Final = (CreateNode, UpdateNode)
_DELETIONS: Final = (DeleteNode, DeleteEdge)


def check_operation(
    operation: Operation, limits: LimitConfig, where: str = "", refs: Collection[str] = ()
) -> None:
    """Check everything that can be checked without the graph and without making the block, whose
    size is checked where it is made (:func:`check_size`).

    ``where`` is the operation's path in the request; the fields in ``refs`` are not known yet.
    Raises :class:`~cluster_core.errors.InvalidRequest` with all that is wrong. Takes 3 µs with four
    properties.
    """
    problems: list[Problem] = []
    if isinstance(operation, CreateEdge):
        _check_name(operation.label, "label", limits.label_bytes_max, problems)
    elif isinstance(operation, _LABELLED) and operation.labels is not None:
        _check_labels(operation.labels, limits, problems)
    if not isinstance(operation, _DELETIONS):
        _check_properties(operation.properties, limits, problems)
    _check_digests(operation, refs, problems)
    if problems:
        prefix = f"{where}." if where else ""
        raise invalid([{"where": prefix + p["where"], "why": p["why"]} for p in problems])


def check_size(block: bytes, limits: LimitConfig) -> None:
    """Raise :class:`~cluster_core.errors.TooLarge` for an entity whose block is too large."""
    if len(block) > limits.entity_bytes_max:
        bound = limits.entity_bytes_max
        detail = f"an entity may take {bound} bytes, this takes {len(block)}"
        raise TooLarge.beyond("entity_bytes_max", bound, detail)


def check_items(properties: Mapping[str, object], items_max: int) -> None:
    """Raise :class:`~cluster_core.errors.TooLarge` for lists that have more items, all together,
    than an entity may have; nobody needs to look at them."""
    _check_items(_size_of(properties)[0], items_max)


def _check_items(items: int, items_max: int) -> None:
    if items > items_max:
        detail = f"the lists of an entity may have {items_max} items, these have {items}"
        raise TooLarge.beyond("entity_items_max", items_max, detail)


def _check_texts(size: int, bytes_max: int) -> None:
    """Raise TooLarge for texts that fit into no block: a nonce is sought with many hashes of it."""
    if size > bytes_max:
        detail = f"an entity may take {bytes_max} bytes, its texts alone take {size}"
        raise TooLarge.beyond("entity_bytes_max", bytes_max, detail)


def _size_of(properties: Mapping[str, Any]) -> tuple[int, int]:
    """How many items the lists have, all together, and how long all texts are."""
    items = texts = 0
    for value in properties.values():
        kind = type(value)
        if kind is str or kind is bytes:
            texts += len(value)
        elif kind is list:
            items += len(value)
            texts += sum(len(item) for item in value if type(item) in _TEXTS)
    return items, texts


_TEXTS: Final = frozenset((str, bytes))


def check_batch(operations: Sequence[Referring], limits: LimitConfig) -> None:
    """Check what concerns a batch as a whole: its size, and that each ref names an earlier one.

    The operations themselves are checked one by one, since in a batch each fails for itself.
    """
    if len(operations) > limits.batch_operations_max:
        bound = limits.batch_operations_max
        detail = f"a batch may have {bound} operations, this has {len(operations)}"
        raise TooLarge.beyond("batch_operations_max", bound, detail)
    check_refs(operations)


def check_refs(operations: Sequence[Referring]) -> None:
    """Check that each ref names an earlier operation. Raises InvalidRequest with all mistakes, and
    as ``index`` the operation of the first."""
    problems: list[Problem] = []
    first = -1
    names: set[str] = set()
    for index, item in enumerate(operations):
        if item.ref is None and not item.refs:
            continue
        for field, name in sorted(item.refs.items()):
            if name not in names:
                why = f"${name} names no earlier operation"
                problems.append({"where": f"operations.{index}.{field}", "why": why})
        if item.ref is not None:
            if item.ref in names:
                why = f"{item.ref!r} is the ref of an earlier operation"
                problems.append({"where": f"operations.{index}.ref", "why": why})
            names.add(item.ref)
        if problems and first < 0:
            first = index
    if problems:
        error = invalid(problems)
        error.extra["index"] = first
        raise error


def resolve_refs(item: BatchOperation, known: Mapping[str, Digest | None]) -> Operation:
    """The operation with its refs replaced by what they name; None there stands for a failure.

    Raises :class:`~cluster_core.errors.DependencyFailed`.
    """
    if not item.refs:
        return item.operation
    changes: dict[str, Digest] = {}
    for field, name in item.refs.items():
        digest = known[name]
        if digest is None:
            raise DependencyFailed(f"the operation that ${name} names failed", ref=name)
        changes[CID_FIELDS[field]] = digest
    return msgspec.structs.replace(item.operation, **changes)


def values_in(operation: Operation) -> int:
    """How many properties it has, and items in their lists."""
    properties: dict[str, Value] = getattr(operation, "properties", {})
    return len(properties) + _size_of(properties)[0]


def work_of(operation: object) -> int:
    """How many operations without properties are as much work, roughly: for whoever pauses after
    so many. Also of one that is still to become an operation."""
    properties: dict[str, Value] = getattr(operation, "properties", {})
    items, texts = _size_of(properties)
    return 1 + (len(properties) + items) // _VALUES_PER_WORK + texts // _BYTES_PER_WORK


_VALUES_PER_WORK: Final = 10
_BYTES_PER_WORK: Final = 4 << 10
"""A nonce is sought with several hashes of the block."""


def _check_labels(labels: tuple[str, ...], limits: LimitConfig, problems: list[Problem]) -> None:
    if len(labels) > limits.label_count_max:
        why = f"{len(labels)}, at most {limits.label_count_max} are allowed"
        problems.append({"where": "labels", "why": why})
        return
    for index, label in enumerate(labels):
        _check_name(label, f"labels.{index}", limits.label_bytes_max, problems)


def _check_properties(
    properties: dict[str, Value], limits: LimitConfig, problems: list[Problem]
) -> None:
    count = len(properties)
    if count > limits.property_count_max and len(present(properties)) > limits.property_count_max:
        why = f"{count}, at most {limits.property_count_max} are allowed"
        problems.append({"where": "properties", "why": why})
        return
    items, texts = _size_of(properties)
    _check_items(items, limits.entity_items_max)
    _check_texts(texts, limits.entity_bytes_max)
    for name, value in properties.items():
        _check_name(name, "properties", limits.property_name_bytes_max, problems)
        why_not = problem_of(value)
        if why_not is not None:
            problems.append({"where": f"properties.{name}", "why": why_not})


def _check_name(name: object, where: str, bytes_max: int, problems: list[Problem]) -> None:
    if type(name) is str and name.isascii() and 0 < len(name) <= bytes_max and "\0" not in name:
        return
    why = _problem_of_name(name, bytes_max)
    if why is not None:
        problems.append({"where": where, "why": why})


def _problem_of_name(name: object, bytes_max: int) -> str | None:
    if type(name) is not str:
        return f"a name must be a string, not {type(name).__name__}"
    if not name:
        return "a name must not be empty"
    if "\0" in name:
        return f"{name[:80]!r} has a NUL in it"
    why = problem_of_text(name)
    if why is None and (len(name) if name.isascii() else len(name.encode())) > bytes_max:
        return f"{name[:80]!r} has more than {bytes_max} bytes"
    return why


def _check_digests(operation: Operation, refs: Collection[str], problems: list[Problem]) -> None:
    if isinstance(operation, CreateNode):
        return
    for field, ours in _CHECKED_FIELDS[type(operation)]:
        digest = getattr(operation, ours)
        if digest is not None and len(digest) != _DIGEST_BYTES and field not in refs:
            problems.append({"where": field, "why": "must be a CID"})


def _content(operation: Operation) -> bytes:
    """What the request asks for, as a canonical list: one for equal requests. That of a creation is
    joined from pieces, as its block is."""
    if isinstance(operation, CreateNode):
        labels = encode_labels(operation.labels)
        return b"\x83\x01" + labels + encode_properties(operation.properties)
    if isinstance(operation, CreateEdge):
        ends = _encode_end(operation.source) + _encode_end(operation.target)
        label = encode_label(operation.label)
        return b"\x85\x04" + label + ends + encode_properties(operation.properties)
    digest, if_version = operation.digest, operation.if_version
    if isinstance(operation, UpdateNode):
        given = None if operation.labels is None else sorted(set(operation.labels))
        return encode_content([2, digest, operation.properties, given, if_version])
    if isinstance(operation, DeleteNode):
        return encode_content([3, digest, operation.detach, if_version])
    if isinstance(operation, UpdateEdge):
        return encode_content([5, digest, operation.properties, if_version])
    return encode_content([6, digest, if_version])


def _encode_end(digest: Digest) -> bytes:
    return b"\x58\x20" + digest if len(digest) == _DIGEST_BYTES else encode_content(digest)


def fingerprint(operation: Operation) -> bytes:
    """16 bytes that tell one request's content from another's.

    The order of properties and labels and an edge's source hint make no difference.
    """
    return sha256(_content(operation)).digest()[:16]


# Placing


class Creation(msgspec.Struct, frozen=True, gc=False):
    """A creation with its nonce: what it will be called and where it belongs."""

    nonce: bytes
    block: bytes
    digest: Digest
    partition: int


def create(operation: CreateNode | CreateEdge, nonce: bytes, partition_count: int) -> Creation:
    """The creation that ``operation`` becomes with ``nonce``. An edge lives with its source."""
    if isinstance(operation, CreateNode):
        block = first_node_block(operation.labels, operation.properties, nonce)
        digest = digest_of(block)
        return Creation(nonce, block, digest, partition_of(digest, partition_count))
    source = operation.source
    block = first_edge_block(operation.label, source, operation.target, operation.properties, nonce)
    return Creation(nonce, block, digest_of(block), partition_of(source, partition_count))


def renamed(operation: CreateNode | CreateEdge, nonce: bytes, partition_count: int) -> Creation:
    """The creation to try when another entity has the id that this one would have with ``nonce``.

    It is in the same partition, and follows from ``nonce`` alone: so a retry that begins with the
    first one again comes to the same entity.
    """
    home = create(operation, nonce, partition_count).partition
    while True:
        nonce = sha256(nonce).digest()[:NONCE_BYTES]
        made = create(operation, nonce, partition_count)
        if made.partition == home:
            return made


def home_partition(operation: Operation, nonce: bytes | None, partition_count: int) -> int | None:
    """The partition whose leader evaluates ``operation``; None when all must be asked for the edge.

    ``nonce`` is that of a creation. A wrong ``source`` hint leads to a wrong partition, where the
    edge is not found.
    """
    if isinstance(operation, CreateNode):
        assert nonce is not None
        return create(operation, nonce, partition_count).partition
    if isinstance(operation, CreateEdge):
        return partition_of(operation.source, partition_count)
    if isinstance(operation, UpdateNode | DeleteNode):
        return partition_of(operation.digest, partition_count)
    return None if operation.source is None else partition_of(operation.source, partition_count)


def request_name(principal: str, idempotency_key: str) -> bytes:
    """Names what is remembered of a request under an idempotency key. Names of one principal
    begin with the same ``OWNER_BYTES``."""
    return _remembered_name(principal, idempotency_key, 0)


def batch_name(principal: str, idempotency_key: str) -> bytes:
    """As :func:`request_name`, for a batch."""
    return _remembered_name(principal, idempotency_key, _BATCH)


def format1_batch_name(principal: str, idempotency_key: str) -> bytes:
    """The name that :func:`batch_name` had in format 1."""
    name: bytes = _seed(principal, idempotency_key, _BATCH).digest()[:NONCE_BYTES]
    return name


def answer_name(batch: bytes, index: int) -> bytes:
    """Names the answer of one operation of a batch."""
    return batch + index.to_bytes(4, "big")


def _remembered_name(principal: str, idempotency_key: str, index: int) -> bytes:
    of_request: bytes = _seed(principal, idempotency_key, index).digest()
    return (_owner(principal) + of_request)[:NONCE_BYTES]


@lru_cache
def _owner(principal: str) -> bytes:
    return sha256(principal.encode()).digest()[:OWNER_BYTES]


def entity_nonce(principal: str, idempotency_key: str, index: int, attempt: int) -> bytes:
    """The nonce of a creation under an idempotency key: the same for every retry.

    ``index`` is the operation's in its request, ``attempt`` counts the tries of
    :func:`place_creation`.
    """
    seed = _seed(principal, idempotency_key, index)
    seed.update(attempt.to_bytes(8, "big"))
    nonce: bytes = seed.digest()[:NONCE_BYTES]
    return nonce


def keyed_partition(principal: str, idempotency_key: str, index: int, partition_count: int) -> int:
    """The partition in which a vertex created under an idempotency key must live."""
    return partition_of(_seed(principal, idempotency_key, index).digest(), partition_count)


def place_creation(
    operation: CreateNode | CreateEdge,
    principal: str,
    idempotency_key: str,
    index: int,
    partition_count: int,
    *,
    partition: int | None = None,
) -> Creation:
    """The creation that every retry under this key makes, in the partition that the key chooses
    (or in ``partition``, which must then depend on the key alone as well).

    A retry with another body must meet the dedupe record of the first one, so the partition of a
    vertex has to depend on the key alone: its nonce is the first of a fixed sequence that puts its
    digest there. That takes ``partition_count`` tries on average. The block is encoded once and the
    nonces are put into it: 1.5 µs a try, 0.1 ms with 64 partitions.
    """
    if isinstance(operation, CreateEdge):
        nonce = entity_nonce(principal, idempotency_key, index, 0)
        return create(operation, nonce, partition_count)
    seed = _seed(principal, idempotency_key, index)
    wanted = partition_of(seed.digest(), partition_count) if partition is None else partition
    blank = first_node_block(operation.labels, operation.properties, bytes(NONCE_BYTES))
    head, tail = blank[: NODE_NONCE.start], blank[NODE_NONCE.stop :]
    attempt = 0
    while True:
        hashing = seed.copy()
        hashing.update(attempt.to_bytes(8, "big"))
        nonce = hashing.digest()[:NONCE_BYTES]
        block = head + nonce + tail
        digest = digest_of(block)
        if int.from_bytes(digest[:8], "big") % partition_count == wanted:
            return Creation(nonce, block, digest, wanted)
        attempt += 1


_TRY_BYTES: Final = 1 << 10
"""To try a nonce costs as much as to hash its block and so many bytes more."""
_SEARCH_BYTES_MAX: Final = 128 << 10
"""Some 80 µs."""


def place_among(
    operation: CreateNode, partitions: Collection[int], nonce: bytes, partition_count: int
) -> Creation:
    """The creation of a vertex in one of ``partitions``, with a nonce that begins like ``nonce``.

    Takes ``partition_count / len(partitions)`` tries on average.
    """
    block = first_node_block(operation.labels, operation.properties, nonce)
    return _search(block, partitions, partition_count)


def place_first(
    operation: CreateNode, partitions: Sequence[int], nonce: bytes, partition_count: int
) -> Creation:
    """As :func:`place_among`, in the first of ``partitions``; where to hit it would cost more than
    it saves, for the block is large or partitions are many, in one of the first few."""
    block = first_node_block(operation.labels, operation.properties, nonce)
    width = 1 + (len(block) + _TRY_BYTES) * partition_count // _SEARCH_BYTES_MAX
    return _search(block, partitions[:width], partition_count)


def _search(block: bytes, partitions: Collection[int], partition_count: int) -> Creation:
    block, digest = steer(block, partitions, partition_count)
    return Creation(block[NODE_NONCE], block, digest, partition_of(digest, partition_count))


def _seed(principal: str, idempotency_key: str, index: int) -> Any:
    """The hash of the three, each with its length before it, open for more."""
    return sha256(_seed_head(principal, idempotency_key) + index.to_bytes(8, "big"))


@lru_cache(maxsize=16)
def _seed_head(principal: str, idempotency_key: str) -> bytes:
    """What all operations of a request share, up to the length of the index."""
    parts = (principal.encode(), idempotency_key.encode(), bytes(8))
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)[:-8]
