"""Gives up the bulk load of a ``load_graph`` whose program has ended.

Nothing can resume such a load, and the database stays closed while it lasts. Its name begins with
:data:`PREFIX`, and its program holds the folder's lock ``load``. If the server or the next loader
acquires that lock, an unfinished load of that name is therefore abandoned. The loads of
``kotoba import --bulk`` have other names, and wait to be resumed.
"""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from cluster_core.errors import KotobaError
from kotoba_server.standalone.folder import SharedFolder, try_lock

if TYPE_CHECKING:
    from cluster_core.cluster import KotobaCluster

__all__ = ["PREFIX", "give_up_abandoned", "is_abandoned", "watch_loads"]

PREFIX: Final = "load_graph-"
_PAST_GIVING_UP: Final = ("opening", "done", "emptying", "given_up")
_POLL_S: Final = 0.1


def is_abandoned(name: str | None, state: str) -> bool:
    """Judge the last restore or bulk load. The caller holds the lock, and has begun no load."""
    return (name or "").startswith(PREFIX) and state not in _PAST_GIVING_UP


async def watch_loads(cluster: KotobaCluster, folder: SharedFolder) -> None:
    while True:
        await asyncio.sleep(_POLL_S)
        await give_up_abandoned(cluster, folder)


async def give_up_abandoned(cluster: KotobaCluster, folder: SharedFolder) -> None:
    """Make one attempt, which fails while the store waits for room on the disk."""
    with suppress(KotobaError, OSError):
        known = cluster.node.databases.default.restores.known()
        if known is None or not is_abandoned(known.initial, known.state):
            return
        with folder.open("load") as lock:
            if try_lock(lock) and is_abandoned(
                (last := await cluster.restoring()).initial, last.state
            ):
                await cluster.give_up_restore()
