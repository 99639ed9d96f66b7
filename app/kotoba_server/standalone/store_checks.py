"""Decides whether a folder may be opened. Each check only reads, and raises CannotOpen."""

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from cluster_core.common.versioning.data_format import (
    FORMAT_VERSION,
    OLDEST_READ,
    check_folder,
    declared_format,
    has_data,
)
from cluster_core.errors import StorageDamaged, StorageFailed
from kotoba_server.standalone.folder import CannotOpen, SharedFolder, is_held

__all__ = ["check_before_start", "is_served", "refuse_if_served", "stored_settings"]

_HARMLESS: Final = {".DS_Store", ".gitignore", ".gitkeep", ".ipynb_checkpoints", "lost+found"}
"""Other programs put these into a folder that its user considers empty."""


def check_before_start(
    folder: SharedFolder, given: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """Make the opener's checks. The server repeats those that need the storage engine."""
    path = folder.path
    if not path.exists():
        return
    names = sorted(set(os.listdir(path)) - _HARMLESS)
    found = declared_format(path)
    is_store = found is None or found >= OLDEST_READ
    is_in_use = is_store and not folder.state.is_dir() and is_served(path)
    # Tested last: an opener that is ahead of this one creates the state before anything else.
    is_new = not folder.state.is_dir()
    if is_new and names and not (is_store and has_data(path)):
        raise CannotOpen(
            f"{path} is not empty, and holds no graph that this release can open: it has "
            f"{', '.join(names[:3])}. Name a new or empty folder"
        )
    if is_new and is_in_use:
        refuse_if_served(path)
    try:
        with suppress(StorageDamaged):  # the server repairs or reports it
            check_folder(path)
    except StorageFailed as error:
        raise CannotOpen(f"cannot open {path}: {error.detail}") from None
    is_old = is_store and found is not None and found < FORMAT_VERSION
    has_graph = is_store and (is_new or is_old) and stored_settings(path, given)
    if has_graph and is_old:
        warn(
            f"{path} is about to be upgraded from format {found} to {FORMAT_VERSION}, after which "
            "the release that wrote it cannot open it"
        )


def refuse_if_served(path: Path) -> None:
    if is_served(path):
        raise CannotOpen(f"a server is running on {path}; connect to its address, or stop it")


def is_served(path: Path) -> bool:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return is_held(descriptor)
    finally:
        os.close(descriptor)


def stored_settings(path: Path, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that were fixed when the graph was created, if there is one."""
    from cluster_core.catalog.servers.identity import Identity
    from cluster_core.storage.volume import FolderVolume

    records = FolderVolume(path).load_identity() if has_data(path) else {}
    name, identity = Identity.find_in(records) or ("", None)
    if identity is None or identity.known is None or identity.initial_cluster is None:
        return {}
    members = identity.known.members
    if others := [member.name for member in members if member.store_id != identity.store_id]:
        raise CannotOpen(
            f"{path} belongs to {name}, a member of a cluster with {', '.join(others)}; start it "
            "with kotoba-cluster, and connect to that cluster"
        )
    stored = {
        "node_id": name,
        "partition_count": identity.initial_cluster.partition_count,
        "replication_factor": identity.initial_cluster.replication_factor,
    }
    for setting, value in stored.items():
        if given.get(setting, value) != value:
            raise CannotOpen(f"{path} was created with {setting}={value!r}, which cannot change")
    return stored
