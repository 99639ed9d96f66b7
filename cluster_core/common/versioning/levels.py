"""Compatibility levels: the release whose behaviour a cluster keeps for its programs.

A new capability can break a program that tolerates its absence. Such a capability waits for a
level, which an upgrade does not raise (``catalog/compatibility.py``).
"""

from typing import Final

from cluster_core.common.versioning import versions

UNRECORDED: Final = 0

SINGLE_DATABASE: Final = 3
"""Cypher creates neither a database nor the first user."""

ADMINISTRATION: Final = 4
"""Cypher manages databases and users."""

ENTERPRISE: Final = 5
"""The edition is ``enterprise``, even without a second database."""

NEWEST: Final = ENTERPRISE

CEILING: Final = 1_000
"""Bounds the level that a backup of a later release may state."""

NAMES: Final = {SINGLE_DATABASE: "0.3", ADMINISTRATION: "0.4", ENTERPRISE: "0.5"}


def implied_by(cluster_version: int) -> int:
    """Return the level of a cluster that has not recorded one."""
    if cluster_version >= versions.COMPATIBILITY_LEVELS:
        return ENTERPRISE
    return ADMINISTRATION if cluster_version >= versions.DATABASES else SINGLE_DATABASE
