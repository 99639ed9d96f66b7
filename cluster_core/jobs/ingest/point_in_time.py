"""Point-in-time definitions: the indexes and credentials that a restore brings back.

A manifest has those of the time when it was written, and a history that undoes later changes. If
the history is missing or begins too late, they stay as they are, and the restore lists how they
differ from the previous backup (``notes.py``).
"""

from cluster_core.catalog.credentials import ApiKey, Credentials, id_of
from cluster_core.catalog.manifest_file import ArchivedIndex, ArchivedKey
from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.types import Timestamp
from cluster_core.graph.indexes.definitions import IndexDefinition, IndexState
from cluster_core.jobs.archive.manifests import History, Manifest

__all__ = ["building_at", "credentials_at", "history_at", "indexes_at"]


def history_at(backup: Manifest, moment: Timestamp) -> History | None:
    """Return the history of a backup, if it reaches back to ``moment``."""
    history = backup.history
    return history if history is not None and history.since <= moment else None


def indexes_at(part: Manifest, moment: Timestamp) -> tuple[IndexDefinition, ...]:
    indexes = list(part.indexes)
    if history := history_at(part, moment):
        lives = [life for life in history.indexes if life.database == part.database]
        changed = {life.index for life in lives}
        indexes = [index for index in indexes if index not in changed]
        indexes += [life.index for life in lives if life.includes(moment)]
    return tuple(map(_definition, indexes))


def building_at(part: Manifest, moment: Timestamp) -> list[IndexDefinition]:
    """Return the constraints that were declared by then, but became ready only later."""
    history = history_at(part, moment)
    lives = (it for it in history.indexes if it.database == part.database) if history else ()
    return [_definition(life.index) for life in lives if life.declared <= moment < life.since]


def credentials_at(backup: Manifest, moment: Timestamp) -> Credentials:
    credentials = Credentials(tuple(map(_api_key, backup.api_keys)), backup.accounts)
    if history := history_at(backup, moment):
        for change in reversed(history.credentials):
            if change.at > moment:
                credentials = credentials.overlaid(change.replaced, dropping=change.added)
    return credentials


def _definition(index: ArchivedIndex) -> IndexDefinition:
    return IndexDefinition(
        0,
        index.label,
        index.property,
        IndexState.BUILDING,
        0,
        index.unique,
        index.name,
        index.for_relationships,
        kind=index.kind,
        composite=index.composite,
        property_type=index.property_type,
        search=index.search,
    )


def _api_key(key: ArchivedKey) -> ApiKey:
    digest, expires = bytes.fromhex(key.sha256), key.expires_at
    until = None if expires is None else parse_timestamp(expires)
    return ApiKey(id_of(digest), key.name, key.role, digest, parse_timestamp(key.created_at), until)
