"""Write evaluation: computes the key-value writes that one part makes in its partition.

Evaluation is pure: it reads the view and returns mutations. It runs once, at the partition's
leader, under the locks of :func:`~cluster_core.graph.evaluation.parts.locks_of`. It needs no commit
timestamp, because a record that omits a time refers to the timestamp of its own key.

Keys identify an entity by the first 8 bytes of its digest, its id. A client can construct colliding
ids, so every creation checks that its id is free. If another entity has the id, or had it within
the retained history, the creation fails with ``NameTaken`` and is retried with another nonce. A
request that gives a full digest never matches another entity with the same id.

Excluding the view's work, a new vertex takes 1.3 µs (after 4.5 µs of decomposition, 3.5 of them for
its block and hash), each half of a new edge 3 µs, and an update 12 µs.
"""

from typing import Any, Final, NamedTuple, NoReturn

from cluster_core.common.config import LimitConfig
from cluster_core.common.types import Digest, Name, Timestamp, id_of
from cluster_core.errors import (
    Conflict,
    HasEdges,
    InternalError,
    NameTaken,
    NotFound,
    PreconditionFailed,
)
from cluster_core.graph.evaluation.decompose import adjacency_digest, decompose, read_adjacency
from cluster_core.graph.evaluation.duplicate_edges import has_key, require_no_duplicate
from cluster_core.graph.evaluation.edge_keys import check_edge_moves, keys_of_edge
from cluster_core.graph.evaluation.key_ownership import (
    check_moves,
    evaluate_ownership,
    keys_of_block,
    keys_of_content,
    keys_of_record,
)
from cluster_core.graph.evaluation.parts import (
    NOT_YET,
    Answer,
    Change,
    ChangeEdge,
    ChangeKey,
    ChangeVertex,
    DropEdge,
    DropEdgeIn,
    DropVertex,
    HoldEdges,
    KeepKey,
    KeepVertex,
    LacksKey,
    LockKind,
    OperationName,
    Outcome,
    Part,
    PutEdge,
    PutEdgeIn,
    PutVertex,
    View,
    WriteSet,
    locks_of,
)
from cluster_core.graph.evaluation.read_set import ReadSet
from cluster_core.graph.indexes.constraints import check_record
from cluster_core.graph.indexes.definitions import (
    PRESENT,
    content_labels,
    entry_changes,
    entry_keys,
    indexed_names,
)
from cluster_core.graph.model.blocks import (
    decode_block,
    digest_of,
    encode_content,
    linked_digest,
    next_block,
)
from cluster_core.graph.model.cid import cid_text
from cluster_core.graph.model.records import (
    EDGE,
    VERTEX,
    edge_ends,
    first_record,
    is_named,
    next_record,
    record_block,
    record_created_at,
    record_entity,
    record_kind,
    record_labels,
    record_properties,
    record_version,
)
from cluster_core.graph.model.values import Value, invalid
from cluster_core.graph.requests.validation import check_items, check_size
from cluster_core.storage import keys

__all__ = ["LockKind", "Outcome", "Part", "View", "decompose", "evaluate", "locks_of"]

_DEFAULT_LIMITS: Final = LimitConfig()
_TOMBSTONE: Final = b""
_NAMES: Final = {VERTEX: "node", EDGE: "edge"}
_WITH_ARTICLE: Final = {VERTEX: "a node", EDGE: "an edge"}


def evaluate(part: Part, view: View, limits: LimitConfig = _DEFAULT_LIMITS) -> Outcome:
    """Compute the effect of ``part`` on the partition that ``view`` shows.

    Raises NotFound, PreconditionFailed (with the current ``version``), HasEdges, InvalidRequest or
    TooLarge (an update exceeds a limit), ConstraintViolated, NameTaken (retry with another nonce),
    or Conflict (the graph changed since decomposition, so decompose again).
    """
    match part:
        case PutVertex():
            return _put_vertex(part, view)
        case PutEdge():
            return _put_edge(part, view)
        case PutEdgeIn():
            return _put_edge_in(part, view)
        case ChangeVertex():
            return _change_vertex(part, view, limits)
        case ChangeEdge():
            return _change_edge(part, view, limits)
        case DropVertex():
            return _drop_vertex(part, view, limits)
        case DropEdge():
            return _drop_edge(part, view)
        case DropEdgeIn():
            return _drop_edge_in(part, view)
        case HoldEdges() | ReadSet():
            return Outcome(writes=[])
        case ChangeKey() | KeepKey() | KeepVertex() | LacksKey():
            return evaluate_ownership(part, view)
        case WriteSet():
            raise InternalError("a write set cannot be evaluated together with operations")


# Creations


def _put_vertex(part: PutVertex, view: View) -> Outcome:
    digest = part.digest
    key = keys.entity(view.group, digest)
    earlier = _earlier(view, key, digest)
    if earlier is not None:
        check_moves(part, set())  # it took its keys earlier and may have lost them since
        return _repeated(part, earlier)
    if view.unique_indexes or part.moves:
        check_moves(part, keys_of_block(view, part.labels, part.block))
    record = first_record(VERTEX, digest, part.block)
    if view.constraints and not view.constraints.keys().isdisjoint(part.labels):
        check_record(view.constraints, digest, record)
    writes = [(key, record)]
    if view.indexes:
        writes += _new_entries(view, VERTEX, digest, part.labels, part.block)
    else:
        group = view.group
        for label in part.labels:
            writes.append((keys.labelled(group, VERTEX, label, digest), PRESENT))
    return Outcome(
        writes=writes,
        change=Change("create_node", digest, digest, part.labels),
        answer=Answer(digest, digest, True),
    )


def _put_edge(part: PutEdge, view: View) -> Outcome:
    digest, group = part.digest, view.group
    key = keys.entity(group, digest)
    earlier = _earlier(view, key, digest)
    if part.known != (earlier is not None):
        _conflict(f"edge {cid_text(digest)} was concurrently created or garbage-collected")
    if earlier is not None:
        return _repeated(part, earlier)
    _require_vertex(view, part.source, "source")
    if part.only:
        require_no_duplicate(view, part)
    record = first_record(EDGE, digest, part.block)
    if part.label in view.edge_indexes or part.moves:
        check_edge_moves(part, keys_of_edge(view, record))
    if part.label in view.constraints:
        check_record(view.constraints, digest, record)
    return Outcome(
        writes=[
            (key, record),
            (keys.out_edge(group, part.source, part.label, part.target, digest), PRESENT),
            *_new_entries(view, EDGE, digest, (part.label,), part.block),
        ],
        change=Change("create_edge", digest, digest, (part.label,)),
        answer=Answer(digest, digest, True),
    )


def _new_entries(
    view: View, kind: int, digest: Digest, labels: tuple[str, ...], block: bytes
) -> list[tuple[bytes, bytes]]:
    """Return a new entity's index entries. Properties are decoded only if an index needs them."""
    if not view.indexes or view.indexes.keys().isdisjoint(labels):
        return [(keys.labelled(view.group, kind, label, digest), PRESENT) for label in labels]
    properties = decode_block(block)["properties"]
    found = entry_keys(view.group, kind, digest, labels, properties, view.indexes)
    return [(key, PRESENT) for key in found]


def _put_edge_in(part: PutEdgeIn, view: View) -> Outcome:
    """Write the IN entry. The source half, which has the record, decides if the edge is new."""
    key = keys.in_edge(view.group, part.target, part.label, part.source, part.digest)
    _require_vertex(view, part.target, "target")
    return Outcome(writes=[(key, PRESENT)])


def _earlier(view: View, key: bytes, digest: Digest) -> tuple[Timestamp, bytes] | None:
    """Return the newest version left by an earlier attempt at this creation. Raises NameTaken."""
    earlier = view.newest(key)
    if earlier is not None and view.owner(key) != digest:
        raise NameTaken("another entity has this id; try another nonce")
    return earlier


def _repeated(part: PutVertex | PutEdge, earlier: tuple[Timestamp, bytes]) -> Outcome:
    """Repeat the original result. For a deleted entity, only the deletion time is known."""
    timestamp, record = earlier
    created_at = record_created_at(record, timestamp) if record else timestamp
    return Outcome(
        answer=Answer(part.digest, part.digest, True, created_at),
    )


def _require_vertex(view: View, digest: Digest, end: str) -> None:
    found = view.newest(keys.entity(view.group, digest))
    if found is None or not is_named(digest, found[1]) or record_kind(found[1]) != VERTEX:
        cid = cid_text(digest)
        raise NotFound(f"there is no node {cid}, the {end} of the edge", cid=cid, end=end)


# Updates


class _Live(NamedTuple):
    """The newest version of a live entity.

    A transaction makes at most one new version of an entity. If an earlier part of the transaction
    has changed the entity, ``version`` is still the one from before the transaction: it is the new
    version's predecessor, and ``if_version`` is compared with it. For an entity that the
    transaction creates, it is the first version.
    """

    timestamp: Timestamp
    record: bytes
    entity: Digest
    version: Digest


def _change_vertex(part: ChangeVertex, view: View, limits: LimitConfig) -> Outcome:
    live = _require_live(view, VERTEX, part.digest, part.if_version)
    content = decode_block(record_block(live.record))
    labels = content["labels"] if part.labels is None else part.labels
    labels = sorted({*labels, *part.added})
    if part.added and len(labels) > limits.label_count_max:
        why = f"would be {len(labels)}, at most {limits.label_count_max} (label_count_max)"
        raise invalid([{"where": "labels", "why": why}])
    if labels == content["labels"] and _changes_nothing(content["properties"], part.properties):
        check_moves(part, set())
        return _unchanged(part, live)
    before = _indexed(view, VERTEX, part.digest, content)
    lost = keys_of_content(view, content)
    content["labels"] = labels
    _merge(content["properties"], part.properties, limits)
    check_moves(part, lost ^ keys_of_content(view, content))
    return _changed(part, view, live, before, content, "update_node", limits)


def _change_edge(part: ChangeEdge, view: View, limits: LimitConfig) -> Outcome:
    live = _require_live(view, EDGE, part.digest, part.if_version)
    content = decode_block(record_block(live.record))
    if part.having and not has_key(content["properties"], part.having):
        cid = cid_text(live.entity)
        raise NotFound(f"edge {cid} no longer has the values by which it was found", cid=cid)
    if view.edge_indexes or part.moves:
        after = keys_of_edge(view, live.record, part.properties)
        check_edge_moves(part, keys_of_edge(view, live.record) ^ after)
    if _changes_nothing(content["properties"], part.properties):
        return _unchanged(part, live)
    before = _indexed(view, EDGE, part.digest, content)
    _merge(content["properties"], part.properties, limits)
    return _changed(part, view, live, before, content, "update_edge", limits)


class _Indexed(NamedTuple):
    """The labels and index entry keys of one version of an entity."""

    labels: tuple[str, ...]
    entries: list[bytes]


def _indexed(view: View, kind: int, name: Name, content: dict[str, Any]) -> _Indexed:
    labels, properties = tuple(content_labels(content)), content["properties"]
    return _Indexed(labels, entry_keys(view.group, kind, name, labels, properties, view.indexes))


def _indexed_before(view: View, live: _Live) -> _Indexed:
    """Return the entries of an entity being deleted. Properties are decoded only for an index."""
    record = live.record
    labels = record_labels(record)
    properties = (
        record_properties(record, indexed_names(labels, view.indexes)) if view.indexes else {}
    )
    found = entry_keys(
        view.group, record_kind(record), live.entity, labels, properties, view.indexes
    )
    return _Indexed(labels, found)


def _changes_nothing(properties: dict[str, Value], changes: dict[str, Value]) -> bool:
    """Compare encoded values, because Python treats 1, 1.0 and True as equal."""
    before = [properties.get(name) for name in changes]
    return encode_content(before) == encode_content(list(changes.values()))


def _merge(properties: dict[str, Value], changes: dict[str, Value], limits: LimitConfig) -> None:
    for name, value in changes.items():
        if value is None:
            properties.pop(name, None)
        else:
            properties[name] = value
    if len(properties) > limits.property_count_max:
        why = (
            f"would be {len(properties)}, at most {limits.property_count_max} (property_count_max)"
        )
        raise invalid([{"where": "properties", "why": why}])
    check_items(properties, limits.entity_items_max)


def _unchanged(part: ChangeVertex | ChangeEdge, live: _Live) -> Outcome:
    answer = Answer(part.digest, live.version, False, live.timestamp)
    return Outcome(answer=answer)


def _changed(
    part: ChangeVertex | ChangeEdge,
    view: View,
    live: _Live,
    before: _Indexed,
    content: dict[str, Any],
    op: OperationName,
    limits: LimitConfig,
) -> Outcome:
    """Write ``content`` as a new version. ``before`` describes the version that it replaces."""
    digest, record = part.digest, live.record
    is_new = live.timestamp == NOT_YET and live.version == digest and "prev" not in content
    if is_new and not part.amends:
        why = "is created by this transaction; use its ref to change it"
        raise invalid([{"where": "cid", "why": why}])
    block = next_block(content, digest, live.version)
    check_size(block, limits)
    version = digest_of(block)
    created_at = record_created_at(record, live.timestamp)
    kind = record_kind(record)
    after = _indexed(view, kind, digest, content)
    written = next_record(kind, digest, version, created_at, block)
    if view.constraints and not view.constraints.keys().isdisjoint(after.labels):
        check_record(view.constraints, digest, written)
    return Outcome(
        writes=[
            (keys.entity(view.group, digest), written),
            *entry_changes(before.entries, after.entries),
        ],
        pointers=[(keys.version(view.group, version), id_of(digest))],
        change=Change(op, digest, version, after.labels, before.labels),
        answer=Answer(digest, version, False),
    )


# Deletions


def _drop_vertex(part: DropVertex, view: View, limits: LimitConfig) -> Outcome:
    digest = part.digest
    live = _require_live(view, VERTEX, digest, part.if_version)
    if part.adjacency is None:
        if not part.chunked:
            _require_no_edges(view, digest)
    else:
        bound = max(limits.detach_step_edges_max, limits.transaction_detach_edges_max)
        seen = read_adjacency(view, digest, bound)
        if adjacency_digest(*seen) != part.adjacency:
            _conflict(f"the edges of node {cid_text(digest)} changed meanwhile")
    check_moves(part, keys_of_record(view, live.record))
    before = _indexed_before(view, live)
    return Outcome(
        writes=[
            (keys.entity(view.group, digest), _TOMBSTONE),
            *entry_changes(before.entries, ()),
        ],
        change=Change("delete_node", digest, None, before.labels, before.labels),
        answer=Answer(digest, live.version, False),
    )


def _require_no_edges(view: View, digest: Digest) -> None:
    prefixes = (keys.out_prefix(view.group, digest), keys.in_prefix(view.group, digest))
    if any(view.edges(prefix, 1) for prefix in prefixes):
        cid = cid_text(digest)
        raise HasEdges(f"node {cid} has edges; use detach to delete them with it", cid=cid)


def _drop_edge(part: DropEdge, view: View) -> Outcome:
    group = view.group
    try:
        live = _require_live(view, EDGE, part.digest, part.if_version)
    except NotFound:
        if part.detached:
            _conflict("an edge was deleted meanwhile")
        raise
    digest, before = live.entity, _indexed_before(view, live)
    seen = (part.label, id_of(part.source), id_of(part.target))
    if seen != (*before.labels, *map(id_of, edge_ends(live.record))):
        _conflict(f"edge {cid_text(digest)} was created meanwhile")
    return Outcome(
        writes=[
            (keys.entity(group, digest), _TOMBSTONE),
            (keys.out_edge(group, part.source, part.label, part.target, digest), _TOMBSTONE),
            *entry_changes(before.entries, ()),
        ],
        change=Change("delete_edge", digest, None, before.labels, before.labels),
        answer=None if part.detached else Answer(digest, live.version, False),
    )


def _drop_edge_in(part: DropEdgeIn, view: View) -> Outcome:
    """Delete the IN entry. The source half, which has the record, checks that the edge exists."""
    key = keys.in_edge(view.group, part.target, part.label, part.source, part.digest)
    return Outcome(writes=[(key, _TOMBSTONE)])


# Preconditions


def _require_live(view: View, kind: int, name: Name, if_version: Digest | None) -> _Live:
    found = view.newest(keys.entity(view.group, name))
    if found is None or not is_named(name, found[1]):
        cid = cid_text(name)
        raise NotFound(f"there is no {_NAMES[kind]} {cid}", cid=cid)
    timestamp, record = found
    entity = record_entity(id_of(name), record)
    if record_kind(record) != kind:
        cid, other = cid_text(entity), _WITH_ARTICLE[record_kind(record)]
        raise NotFound(f"{cid} is {other}, not {_WITH_ARTICLE[kind]}", cid=cid)
    version = record_version(id_of(name), record)
    if timestamp == NOT_YET:
        prev = decode_block(record_block(record)).get("prev")
        version = version if prev is None else linked_digest(prev)
    if if_version is not None and if_version != version:
        cid, now = cid_text(entity), cid_text(version)
        raise PreconditionFailed(f"{_NAMES[kind]} {cid} has version {now}", cid=cid, version=now)
    return _Live(timestamp, record, entity, version)


def _conflict(detail: str) -> NoReturn:
    raise Conflict(detail)
