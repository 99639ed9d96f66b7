"""The table of aliases: each old public name and its successor.

To rename something public, rename it and add a row here. The renamed code needs no other change.

Old names are silent: they raise no warning, because programs may treat warnings as errors. The rows
are strings, so that reading this table imports nothing. A row may point to a module path that has
since become an alias itself, so existing rows stay as they are when a module moves.
"""

from __future__ import annotations

from typing import Final, NamedTuple

__all__ = ["ATTRIBUTES", "CLI_WORDS", "METRICS", "MODULES", "PARAMETERS", "SETTINGS", "Scaled"]


class Scaled(NamedTuple):
    """A successor with another unit: its value is the old value times ``factor``."""

    name: str
    factor: int


MODULES: Final[dict[str, str]] = {
    "app.batch": "app.gateway.batch",
    "app.bulk.api": "app.client.api",
    "app.car": "cluster_core.graph.car",
    "app.commands.json_input": "app.client.json_input",
    "app.dependencies": "app.gateway.dependencies",
    "app.docs": "app.gateway.docs",
    "app.hot_path": "app.gateway.hot_path",
    "app.internal": "app.peers",
    "app.main": "app.gateway.main",
    "app.metrics": "app.gateway.metrics",
    "app.openapi_export": "app.gateway.openapi_export",
    "app.ports": "app.gateway.ports",
    "app.problems": "app.gateway.problems",
    "app.reading": "app.gateway.reading",
    "app.rendering": "app.gateway.rendering",
    "app.requests": "app.gateway.requests",
    "app.routes": "app.gateway.routes",
    "app.schemas": "app.gateway.schemas",
    "app.transactions": "app.gateway.transactions",
    "cluster_core.node.bus": "cluster_core.node.events.bus",
    "cluster_core.node.closed_reads": "cluster_core.node.reading.closed_reads",
    "cluster_core.node.confirmed_leaders": "cluster_core.replication.confirmed_leaders",
    "cluster_core.node.creations": "cluster_core.node.writing.creations",
    "cluster_core.node.feed": "cluster_core.node.events.feed",
    "cluster_core.node.index_building": "cluster_core.node.placing.index_building",
    "cluster_core.node.index_table": "cluster_core.node.meta.index_table",
    "cluster_core.node.leaderships": "cluster_core.node.placing.leaderships",
    "cluster_core.node.moments": "cluster_core.node.reading.moments",
    "cluster_core.node.mover": "cluster_core.node.placing.mover",
    "cluster_core.node.placements": "cluster_core.node.meta.placements",
    "cluster_core.node.reads": "cluster_core.node.reading.reads",
    "cluster_core.node.residence": "cluster_core.node.placing.residence",
    "cluster_core.node.snapshot_rounds": "cluster_core.node.reading.snapshot_rounds",
    "cluster_core.node.storage_watch": "cluster_core.node.events.storage_watch",
    "cluster_core.node.writes": "cluster_core.node.writing.writes",
}
"""Old import path to new one. The row of a package covers its submodules; the longest match wins.
An old top-level name applies only if no other package of that name is installed."""

_LOG_ENTRY_BYTES: Final = 256
"""The typical size of a Raft log entry."""

ATTRIBUTES: Final[dict[str, dict[str, str | Scaled]]] = {
    "app.cli": {
        "client_app": "app.cli.client:client_app",
        "server_app": "app.cli.server:server_app",
    },
    "app.settings:NodeSettings": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.cluster:KotobaCluster": {
        "on_call": "life.on_call",
        "on_frames": "life.on_frames",
        "on_peer_down": "life.on_peer_down",
        "on_peer_up": "life.on_peer_up",
    },
    "cluster_core.config:MembershipConfig": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.config:RaftConfig": {
        "log_entries_max": Scaled("log_bytes_max", _LOG_ENTRY_BYTES),
        "log_keep_entries": Scaled("log_keep_bytes", _LOG_ENTRY_BYTES),
    },
    "cluster_core.events": {
        "CLUSTER_EVENT_TYPES": "cluster_core.compat.retired:CLUSTER_EVENT_TYPES",
    },
    "cluster_core.graph.operations": {
        "batch_nonce": "cluster_core.compat.retired:batch_nonce",
        "decode_operation": "cluster_core.compat.retired:decode_operation",
        "decode_transaction_result": "cluster_core.compat.retired:decode_transaction_result",
        "encode_operation": "cluster_core.graph.values:encode_message",
    },
}
"""Old attributes of a ``module`` or a ``module:Class``. The successor is an attribute path on the
same owner or, for a module, a ``module:name`` elsewhere."""

PARAMETERS: Final[dict[str, dict[str, str | Scaled]]] = {
    "app.settings:NodeSettings.__init__": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.cluster:KotobaCluster.declare_index": {"name": "names"},
    "cluster_core.cluster:KotobaCluster.drop_index": {"name": "names"},
    "cluster_core.config:MembershipConfig.__init__": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.config:RaftConfig.__init__": {
        "log_entries_max": Scaled("log_bytes_max", _LOG_ENTRY_BYTES),
        "log_keep_entries": Scaled("log_keep_bytes", _LOG_ENTRY_BYTES),
    },
    "cluster_core.graph.operations:check_items": {"bytes_max": "items_max"},
}
"""Old keyword arguments of a ``module:function`` or a ``module:Class.method``."""

SETTINGS: Final[dict[str, str]] = {
    "fail_after_ms": "failure_timeout_ms",
}
"""Old settings of the server and the client. A row covers the flag and the environment variable."""

CLI_WORDS: Final[dict[str, str]] = {}
"""Old subcommands, and old flags that are not settings, without leading dashes."""

METRICS: Final[dict[str, str]] = {
    "kotoba_operations_queued": "kotoba_operations_in_flight",
    "kotoba_partition_replicas": "kotoba_replicas",
}
"""Old metric families, which are exported beside their successors. Counters omit ``_total``."""
