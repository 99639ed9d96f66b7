"""Borrowed credentials: the record of which keys, users, roles and aliases a standby mirrors.

The meta group stores their labels. ``jobs/standby/credentials.py`` keeps them equal to the
primary's, so local commands may not change them.
"""

from collections.abc import Callable, Iterable
from typing import Final

from cluster_core.catalog.credentials import Accounts
from cluster_core.common.types import META_GROUP
from cluster_core.errors import ReadOnly
from cluster_core.replication.evaluation import Draft
from cluster_core.replication.mode import Mode
from cluster_core.storage import keys

__all__ = ["borrowed_labels", "mark_borrowed", "require_borrowed_unchanged"]

_BORROWED_KEY: Final = keys.state(META_GROUP, b"borrowed-keys")

type _Get = Callable[[bytes], bytes | None]


def borrowed_labels(get: _Get) -> list[str]:
    """Return the stored labels. ``get`` reads a key of the meta group."""
    return (get(_BORROWED_KEY) or b"").decode().split()


def mark_borrowed(draft: Draft, labels: Iterable[str]) -> None:
    """Replace the stored labels."""
    draft.put(_BORROWED_KEY, " ".join(labels).encode())


def require_borrowed_unchanged(mode: Mode, get: _Get, before: Accounts, after: Accounts) -> None:
    """Refuse a change that a standby's next poll of its primary would undo."""
    if mode.name != "following":
        return
    old, new = before.by_label(), after.by_label()
    if any(old.get(label) != new.get(label) for label in borrowed_labels(get)):
        raise ReadOnly(
            f"this cluster is a standby of {mode.source or 'another'}, and mirrors its users, "
            "roles, aliases and limited keys; change them there",
            mode=mode.name,
            source=mode.source,
        )
