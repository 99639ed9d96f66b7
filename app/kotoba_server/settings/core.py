"""Settings that are derived from fields of ``ClusterConfig``.

To expose a field as an option and a variable, add one row to :data:`CORE_SETTINGS`. Its type and
default come from the configuration's dataclasses, and :func:`config_with` stores its value there.
The rows of limits are in :mod:`kotoba_server.settings.limits`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cache, reduce
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar, get_origin, get_type_hints

from pydantic import Field, create_model
from pydantic_settings import BaseSettings, NoDecode

from cluster_core.common.config import ClusterConfig
from cluster_core.common.types import VIRTUAL_NODES_MAX
from kotoba_server.settings.limits import LIMIT_SETTINGS

__all__ = ["CORE_SETTINGS", "DEFAULTS", "CoreSetting", "CoreSettings", "config_with"]

DEFAULTS: Final = ClusterConfig()
_types_of: Final = cache(get_type_hints)
_Section = TypeVar("_Section")


class CoreSetting:
    """A setting that sets the field at a dotted ``path`` of ``ClusterConfig``.

    It is named like the field unless ``name`` is given. ``bounds`` are pydantic's ``ge``, ``gt``
    and ``le``.
    """

    def __init__(self, path: str, description: str, *, name: str = "", **bounds: Any) -> None:
        self.path = path
        self.name = name or path.rpartition(".")[2]
        self._description = description
        self._bounds = bounds

    def definition(self) -> Any:
        """Return the type and the pydantic field, as ``create_model`` takes them."""
        *sections, field = self.path.split(".")
        section: Any = reduce(getattr, sections, DEFAULTS)
        kind = _types_of(section.__class__)[field]
        if get_origin(kind) is tuple:
            kind = Annotated[kind, NoDecode]  # A variable holds a comma-separated list, not JSON.
        return kind, Field(getattr(section, field), description=self._description, **self._bounds)


CORE_SETTINGS: Final = (
    CoreSetting("zone", "Rack, room or availability zone. Replicas are spread over zones."),
    CoreSetting(
        "role",
        "A witness holds a replica of every partition and serves reads. It never votes or leads, "
        "and no write waits for it.",
    ),
    CoreSetting(
        "virtual_nodes",
        "Placement weight: a server with 200 gets twice the replicas and leaderships of one with "
        "100. Applies when the server creates or joins a cluster; later, use kotoba members set.",
        ge=1,
        le=VIRTUAL_NODES_MAX,
    ),
    CoreSetting(
        "backup.targets",
        "Comma-separated locations under which backups may be written and read: folders that all "
        "servers share, or s3://, gs:// and az:// buckets. Default: none.",
        name="backup_targets",
    ),
    CoreSetting(
        "imports.folder",
        "Folder from which LOAD CSV reads file:/// URLs. Every writer can read all files in it. "
        "Default: none.",
        name="import_dir",
    ),
    CoreSetting(
        "imports.hosts",
        "Comma-separated hosts from which LOAD CSV may download: host for the default ports of "
        "HTTP and HTTPS, or host:port. Default: none.",
        name="import_hosts",
    ),
    CoreSetting(
        "imports.mirrors",
        "Comma-separated URL prefixes, such as https://example.com/data/, whose files LOAD CSV "
        "reads from --import-dir instead of the network.",
        name="import_mirrors",
    ),
    CoreSetting(
        "imports.strict_quotes",
        "LOAD CSV reads a backslash inside quotes literally, as in RFC 4180. By default it escapes "
        "a quote or a backslash, as in Neo4j.",
        name="import_strict_quotes",
    ),
    CoreSetting(
        "replication_factor",
        "Replicas of each partition. Set when the cluster is created.",
        ge=1,
        le=7,
    ),
    CoreSetting(
        "partition_count",
        "Number of partitions, each a Raft group. Set when the cluster is created.",
        ge=1,
        le=1024,
    ),
    CoreSetting(
        "raft.tick_ms",
        "Length of a Raft tick. Servers exchange heartbeats every tick.",
        ge=5,
        le=10_000,
    ),
    CoreSetting(
        "raft.election_ticks",
        "Election timeout: a follower campaigns after one to two times this many ticks of "
        "silence. A crash is detected sooner, by its broken connection.",
        ge=3,
        le=1_000,
    ),
    CoreSetting("membership.suspect_after_ms", "Silence after which a server is suspected.", ge=10),
    CoreSetting(
        "membership.failure_timeout_ms",
        "Silence after which a server is reported as failed.",
        ge=10,
    ),
    CoreSetting(
        "replication.node_failure_timeout_ms",
        "Silence after which a server's replicas are re-replicated to other servers, if there are "
        "any. It stays a member and may return. Choose more than a reboot takes, and the same "
        "value on all servers.",
        ge=1_000,
    ),
    CoreSetting(
        "keys.trusted_ms",
        "How long a server that is cut off from the cluster accepts the API keys that it knows. "
        "Then it refuses them (503), because they may have been revoked.",
        name="keys_trusted_ms",
        ge=5_000,
    ),
    CoreSetting(
        "storage.cache_bytes_max",
        "Memory for the cache of records and adjacency lists. A record takes its size plus 400 "
        "bytes, a list 660 bytes plus 16 per edge. 0 turns the cache off.",
        ge=0,
    ),
    CoreSetting(
        "storage.scrub_bytes_per_s",
        "Rate at which the background scrub reads the store's files to find damage. It pauses for "
        "consistency_check_interval_ms between passes. 0 turns it off.",
        ge=0,
    ),
    CoreSetting(
        "storage.reserve_bytes",
        "Disk space that a file in the data folder reserves for the database's own bookkeeping; at "
        "most a sixteenth of a small disk. With less than half of this free, writes are refused "
        "with storage_full until this much is free beside the reserve.",
        name="disk_reserve_bytes",
        ge=0,
    ),
    CoreSetting(
        "replication.history_retention_ms",
        "How long old versions, deletions and changes are kept for as_of, /history and resuming "
        "change feeds; they may stay a sixteenth longer. Idempotency records are kept for an hour, "
        "but no longer than this.",
        ge=1_000,
    ),
    CoreSetting(
        "replication.consistency_check_interval_ms",
        "Interval between consistency checks of a partition's replicas. A replica that differs is "
        "reported and rebuilt.",
        ge=1_000,
    ),
    CoreSetting(
        "replication.consistency_check_share",
        "Share of one core that all consistency checks together may use.",
        gt=0,
        le=1,
    ),
    CoreSetting(
        "replication.snapshot_bytes_per_s",
        "Total rate at which this server receives snapshots, for replicas that are new or too far "
        "behind.",
        ge=1_024,
    ),
    *(
        CoreSetting(f"limits.{name}", limit.description, ge=limit.least, le=limit.most)
        for name, limit in LIMIT_SETTINGS.items()
    ),
)

if TYPE_CHECKING:

    class CoreSettings(BaseSettings):
        """The generated fields that code reads by name."""

        zone: str | None = None
        import_dir: str | None = None
        import_mirrors: tuple[str, ...] = ()
        suspect_after_ms: int = 0
        failure_timeout_ms: int = 0
        history_retention_ms: int = 0
        timeout_ms: int = 0
        timeout_ms_max: int = 0

else:
    CoreSettings = create_model(
        "CoreSettings",
        __base__=BaseSettings,
        **{setting.name: setting.definition() for setting in CORE_SETTINGS},
    )


def config_with(values: Mapping[str, Any]) -> ClusterConfig:
    """Return the default configuration with ``values`` at their dotted paths."""
    return _replaced(DEFAULTS, values)


def _replaced(section: _Section, values: Mapping[str, Any]) -> _Section:
    """Replace all fields of a section in one step, because they may depend on each other."""
    own: dict[str, Any] = {}
    nested: dict[str, dict[str, Any]] = {}
    for path, value in values.items():
        name, _, rest = path.partition(".")
        if rest:
            nested.setdefault(name, {})[rest] = value
        else:
            own[name] = value
    own |= {name: _replaced(getattr(section, name), inner) for name, inner in nested.items()}
    return replace(section, **own)  # type: ignore[type-var]
