"""The definitions that a backup saves: indexes, API keys, and the history of the catalog."""

from collections.abc import Iterator, Sequence

from cluster_core.catalog import journal
from cluster_core.catalog.credentials import ApiKey
from cluster_core.catalog.manifest_file import ArchivedIndex, ArchivedKey
from cluster_core.common.hlc import rfc3339
from cluster_core.common.types import Timestamp
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    has_expiry,
    is_constraint,
    name_of,
)
from cluster_core.jobs.archive.manifests import History, IndexLife, Span
from cluster_core.jobs.backup.sources import Part
from cluster_core.replication.evaluation import Evaluation

__all__ = ["archived_expiry", "archived_indexes", "archived_key", "history_of"]


def archived_indexes(catalog: Evaluation, upto: Timestamp) -> tuple[ArchivedIndex, ...]:
    """List the current indexes. A constraint is included only if it was enforced at ``upto``."""
    return tuple(
        _archived(index)
        for index in catalog.definitions.values()
        if (since := _in_effect_since(index, 0)) is not None and since <= upto
    )


def archived_expiry(catalog: Evaluation) -> tuple[tuple[str, int], ...]:
    indexes = filter(has_expiry, catalog.definitions.values())
    return tuple((name_of(index), index.expires_after_ms or 0) for index in indexes)


def archived_key(key: ApiKey) -> ArchivedKey:
    expires_at = None if key.expires_at is None else rfc3339(key.expires_at)
    return ArchivedKey(key.name, key.role, key.digest.hex(), rfc3339(key.created_at), expires_at)


def history_of(meta: Evaluation, span: Span, parts: Sequence[Part]) -> History | None:
    """Return what has changed since ``span`` began. Read the current definitions no later."""
    if (read := journal.read(meta, span.after or span.upto)) is None:
        return None
    databases = {part.database: part.name for part in parts}
    drops = _drops_before(meta, read.since) if span.after is None else []
    return History(
        read.since,
        tuple(
            life
            for database, name in databases.items()
            for life in _lives(meta.for_database(database), name, read)
        ),
        (*drops, *(it for it in read.changes if isinstance(it, journal.CredentialsChanged))),
    )


def _drops_before(meta: Evaluation, since: Timestamp) -> list[journal.CredentialsChanged]:
    """No increment may cover the time before a full backup, and a restore needs its drops."""
    read = journal.read(meta, 0)
    changes = (it for it in read.changes if it.at <= since) if read else ()
    return [
        it for it in changes if isinstance(it, journal.CredentialsChanged) and it.dropped_database
    ]


def _lives(catalog: Evaluation, name: str, read: journal.Journal) -> Iterator[IndexLife]:
    declared: dict[int, Timestamp] = {}
    ends: list[tuple[IndexDefinition, Timestamp | None]] = []
    for change in read.changes:
        if isinstance(change, journal.IndexChanged) and change.database == catalog.database:
            if change.is_dropped:
                ends.append((change.definition, change.at))
            else:
                declared[change.definition.id] = change.at
    ends += [(index, None) for index in catalog.definitions.values()]
    for index, until in ends:
        since = _in_effect_since(index, declared_at := declared.get(index.id, 0))
        if since is not None and (until is not None or since > read.since):
            yield IndexLife(name, _archived(index), declared_at, since, until)


def _in_effect_since(index: IndexDefinition, declared: Timestamp) -> Timestamp | None:
    """The data may violate a constraint until it is ready."""
    if is_constraint(index):
        return index.since if index.state is IndexState.READY and not index.builder else None
    return declared if index.state <= IndexState.READY else None


def _archived(index: IndexDefinition) -> ArchivedIndex:
    return ArchivedIndex(
        index.label,
        index.property,
        index.unique,
        index.name,
        index.for_relationships,
        index.kind,
        index.composite,
        index.property_type,
        index.search,
    )
