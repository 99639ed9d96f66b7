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

DEFERRED_DELETIONS: Final = 13
"""The positions of a full backup that defers its deletions (``jobs/backup/positions.py``)."""

ACTION_RULES: Final = 13
"""``UserRole.action_rules``, which an older server would ignore and drop."""

SPENT_RUNS: Final = 13
"""A load drops its sorted runs as it goes: ``Command.cleared`` may have ranges of GATHERED."""

ALIASES: Final = 13
"""Database aliases. An older leader would drop their targets, or reuse their names."""

RECORD_PAGES: Final = 13
"""A ``SegmentRequest`` for the records of nodes or edges."""

CLONES: Final = 13
"""A restore whose source is a live database of the same cluster."""

RANGE_CHECKS: Final = 13
"""A checkpoint entry names a key range. An older replica would hash its whole group."""

JOURNALED_SNAPSHOTS: Final = 13
"""A snapshot includes the sender's GC journal, which an older receiver would store as data."""

JOURNALED_LOADS: Final = 13
"""Every replica notes ``Command.garbage`` in its GC journal."""

SST_SNAPSHOTS: Final = 13
"""Raft snapshots with SST files. A receiver that was rolled back could not install them."""

READ_COMMITTED: Final = 12
"""A prepare checks ``ReadSet.locks``, and a grant waits for the intents that have them."""

INERT_USERS: Final = 12
"""The users of a cluster that stays open, which an older leader would drop."""

ROLE_RULES: Final = 12
"""``UserRole.rules`` and ``impersonates``, which an older server would ignore and drop."""

EXPIRY: Final = 12
"""``IndexDefinition.expires_after_ms``, which an older server would ignore."""

CLAIMS: Final = 11
"""Leaders hold claims (``txn/claims/``), and validate only the used parts of a node."""

CATALOG_JOURNAL: Final = 11
"""Every meta leader records changes of definitions for backups (``catalog/journal.py``)."""

GC_JOURNAL: Final = 11
"""No release that opens this server's store writes without ``replication/gc_journal.py``."""

RANGE_DROPS: Final = 11
"""The entries of a dropped index are deleted as one range, and not also listed."""

USER_UIDS: Final = 11
"""``User.uid``, which an older server would drop."""

TEXT_ANALYSIS: Final = 11
"""The full-text analyzers that 0.5.0 does not know."""

COLUMN_PAGES: Final = 11
"""Every server accepts the column pages of a bulk load (``jobs/archive/column_pages.py``)."""

COMPATIBILITY_LEVELS: Final = 10
"""The member list records a compatibility level, which an older leader would drop."""

FILTERED_VECTORS: Final = 10
"""Vector indexes with filter properties, or with several labels or types."""

NON_FINITE_FLOATS: Final = 10
"""NaN and infinity in blocks (``graph/model/value_gates.py``)."""

REPARTITIONING: Final = 10
"""A standby may have another partition count, and the cursor of a scan names its count."""

VALIDATION_ROUNDS: Final = 9
"""Leaders validate read sets without a log entry."""

SINGLE_PREPARE_RESPONSE: Final = 9
"""A participant responds to a prepare only once, when its intents are applied."""

DELEGATED_SNAPSHOTS: Final = 9
"""One server runs the snapshot rounds for the readers of others."""

OWNER_RECORDS: Final = 9
"""``OwnersTask.with_records``."""

LEVELS_IN_BEATS: Final = 9
"""Coalesced heartbeats carry commit indexes, so a group quiesces without a heartbeat of its own."""

DIVERGENCE_COUNT: Final = 9
"""The meta group counts diverged replicas."""

DATABASES: Final = 9
"""Databases other than ``neo4j``."""

ACCOUNTS: Final = 9
"""Users, roles, and API keys that are limited to databases."""

NAMED_GRAPHS: Final = 9
"""The graph catalog of the ``gds.*`` procedures."""

SHARDED_READS: Final = 9
"""Derived data for a server's own replicas only, and the requests that read it on other servers."""

SEGMENTS: Final = 8
"""A large transaction is prepared in segments, and may delete hubs in chunks."""

WRITE_SETS: Final = 8
"""A statement commits as ``WriteSet`` parts."""
PAIR_LOOKUPS: Final = 8
"""``ExpandTask.targets``, which an older server would ignore."""

TERMINATED_ERROR: Final = 8
"""An idempotency record may hold the error code ``terminated``."""

BULK_KEY_CLAIMS: Final = 8
"""A unique index is backfilled without a transaction for each vertex."""

TWO_STEP_DROPS: Final = 8
"""A dropped unique index is enforced until no partition serves lookups by it."""

MANY_INDEXES: Final = 8
"""More than 64 indexes, and the requests that report on them and build them on a standby."""

INDEX_KINDS: Final = 8
"""Composite, text, point and lookup indexes; indexes on a label and on a type of one name."""

SEARCH_INDEXES: Final = 8
"""Vector and full-text indexes."""

POINTS: Final = 8
"""Points in blocks and in messages (``graph/model/value_gates.py``)."""

CONSTRAINTS: Final = 8
"""Existence, type and key constraints, and uniqueness constraints on relationships."""


def require_version(current: int, needed: int, feature: str) -> None:
    """Raise InvalidRequest if ``feature`` is not available at the ``current`` cluster version."""
    if current < needed:
        raise InvalidRequest(
            f"{feature} needs cluster version {needed}, and this cluster has version {current}; "
            "upgrade the servers that `kotoba status` names"
        )
