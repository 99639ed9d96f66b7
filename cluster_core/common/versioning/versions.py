"""Cluster versions: the floor that every peer has reached, and the feature gates above it.

A feature that the previous release would misread needs a gate: a constant here that is named by its
release, such as ``V1_2_MAPS``, and holds that release's cluster version. The feature compares it
with ``Router.cluster_version()``, and falls back or refuses below it. One release later the floor
reaches the gate, and a test fails until it is deleted with its fallback.
"""

from typing import Final

from cluster_core.errors import InvalidRequest

PREVIOUS_RELEASE: Final = "0.9.0"
"""The oldest release that may be a peer."""

FLOOR: Final = 13
"""The cluster version of the previous release. Its features are always in use, even while the
member list of an older cluster still has a lower version."""

V0_10_COMMAND_BATCHES: Final = 14
"""The schema or administration commands of a transaction commit together."""

V0_10_ZONELESS_EXPIRY: Final = 14
"""An index definition may say that its expiry policy covers dates and local datetimes."""

V0_10_ALIAS_CURSORS: Final = 14
"""A cursor that is requested through an alias names its database."""

V0_10_HELD_LOCKS: Final = 14
"""All servers have the same default of ``lock_waits``, so a difference is worth a warning."""

V0_10_GRANTS_COUNT: Final = 14
"""Dormant grants are stored as denials, and the grants of later commands count."""

V0_10_LATE_ADMINISTRATOR: Final = 14
"""An open cluster adopts the admin key and the first user that a server is given."""

V0_10_SECURED_OPENING: Final = 14
"""A restore adds its credentials in the entry that opens its data."""

V0_10_GENERATED_SECRET: Final = 14
"""A secured cluster without a configured secret refuses the public key."""

V0_10_VECTORS_AND_UUIDS: Final = 14
"""``VECTOR`` and ``UUID`` values may be stored and sent, and constraints may name their types."""

V0_10_SEARCH_CANDIDATES: Final = 14
"""A sharded search may name the only entities that a holder is to rank."""


def require_version(current: int, needed: int, feature: str) -> None:
    """Raise InvalidRequest if ``feature`` is not available at the ``current`` cluster version."""
    if current < needed:
        raise InvalidRequest(
            f"{feature} needs cluster version {needed}, and this cluster has version {current}; "
            "upgrade the servers that `kotoba status` names"
        )
