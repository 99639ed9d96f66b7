"""Transaction metadata: the key that chooses an isolation level, over Bolt and HTTP."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cluster_core.common.types import IsolationLevel
from cluster_core.errors import InvalidRequest

__all__ = ["ISOLATION_KEY", "isolation_in"]

ISOLATION_KEY: Final = "kotoba.isolation"


def isolation_in(metadata: Mapping[str, Any] | None) -> IsolationLevel | None:
    """Return the chosen level, or None for the server's. Raises InvalidRequest."""
    if not metadata or ISOLATION_KEY not in metadata:
        return None
    match metadata[ISOLATION_KEY]:
        case "serializable":
            return "serializable"
        case "read-committed":
            return "read-committed"
    raise InvalidRequest(
        f"The transaction metadata {ISOLATION_KEY} must be 'serializable' or 'read-committed'"
    )
