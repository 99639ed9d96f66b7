"""The table of aliases: each old public name and its successor.

To rename something public, rename it and add a row here. The renamed code needs no other change.

Old names are silent: they raise no warning, because programs may treat warnings as errors. The rows
are strings, so that reading this table imports nothing. A row may point to a module path that has
since become an alias itself, so existing rows stay as they are when a module moves.
"""

from typing import Final, NamedTuple

__all__ = ["ATTRIBUTES", "CLI_WORDS", "METRICS", "MODULES", "PARAMETERS", "SETTINGS", "Scaled"]


class Scaled(NamedTuple):
    """A successor with another unit: its value is the old value times ``factor``."""

    name: str
    factor: int


MODULES: Final[dict[str, str]] = {
    "app": "kotoba_server",
    "app.batch": "app.gateway.batch",
    "app.bulk": "kotoba_server.importer",
    "app.bulk.api": "app.client.api",
    "app.car": "cluster_core.graph.car",
    "app.client": "kotoba_server.connection",
    "app.commands": "kotoba_server.cli.commands",
    "app.commands.json_input": "app.client.json_input",
    "app.demo": "kotoba_server.cli.demo",
    "app.dependencies": "app.gateway.dependencies",
    "app.dev_cluster": "kotoba_server.daemon.dev_cluster",
    "app.docs": "app.gateway.docs",
    "app.gateway.batch": "kotoba_server.gateway.parsing.batch",
    "app.gateway.dependencies": "kotoba_server.gateway.routes.dependencies",
    "app.gateway.docs": "kotoba_server.gateway.routes.docs",
    "app.gateway.hot_path": "kotoba_server.gateway.fast_path",
    "app.gateway.reading": "kotoba_server.gateway.entity_reads",
    "app.gateway.requests": "kotoba_server.gateway.parsing.requests",
    "app.gateway.transactions": "kotoba_server.gateway.parsing.batch",
    "app.hot_path": "app.gateway.hot_path",
    "app.internal": "app.peers",
    "app.main": "app.gateway.main",
    "app.metrics": "app.gateway.metrics",
    "app.openapi_export": "app.gateway.openapi_export",
    "app.ports": "app.gateway.ports",
    "app.problems": "app.gateway.problems",
    "app.reading": "app.gateway.reading",
    "app.rendering": "kotoba_server.gateway.rendering.responses",
    "app.requests": "app.gateway.requests",
    "app.routes": "app.gateway.routes",
    "app.schemas": "app.gateway.schemas",
    "app.transactions": "app.gateway.transactions",
    "cluster_core.common.metrics": "cluster_core.common.reports.metrics",
    "cluster_core.common.status": "cluster_core.common.reports.status",
    "cluster_core.config": "cluster_core.common.config",
    "cluster_core.coordinator.statements.delete_all": (
        "cluster_core.coordinator.statements.execution.delete_all"
    ),
    "cluster_core.events": "cluster_core.graph.events",
    "cluster_core.graph.car": "cluster_core.graph.model.car",
    "cluster_core.graph.cid": "cluster_core.graph.model.cid",
    "cluster_core.graph.entities": "cluster_core.graph.model.entities",
    "cluster_core.graph.events": "cluster_core.graph.model.events",
    "cluster_core.graph.keyed_operations": "cluster_core.graph.evaluation.keyed_operations",
    "cluster_core.graph.operations": "cluster_core.graph.requests.operations",
    "cluster_core.graph.values": "cluster_core.graph.model.values",
    "cluster_core.graph.merging": "cluster_core.graph.keyed_operations",
    "cluster_core.hlc": "cluster_core.common.hlc",
    "cluster_core.issues": "cluster_core.server.diagnostics",
    "cluster_core.measures": "cluster_core.common.metrics",
    "cluster_core.ports": "cluster_core.common.ports",
    "cluster_core.query.plan": "cluster_core.scan.plan",
    "cluster_core.query.results": "cluster_core.scan.results",
    "cluster_core.status": "cluster_core.common.status",
    "cluster_core.types": "cluster_core.common.types",
}
"""Old import path to new one. The row of a package covers its submodules; the longest match wins.
An old top-level name applies only if no other package of that name is installed."""

_LOG_ENTRY_BYTES: Final = 256
"""The typical size of a Raft log entry."""

_CONSISTENCY_CHECK: Final = {
    "full_sync_interval_ms": "consistency_check_interval_ms",
    "full_sync_share": "consistency_check_share",
}

SETTINGS: Final[dict[str, str]] = {
    "fail_after_ms": "failure_timeout_ms",
    "follow_ca": "primary_ca",
    "follow_key_file": "primary_key_file",
    "follow_sources": "primary_addresses",
    **_CONSISTENCY_CHECK,
    "warm_bytes_max": "cache_bytes_max",
}
"""Old settings of the server and the client. A row covers the flag and the environment variable."""

ATTRIBUTES: Final[dict[str, dict[str, str | Scaled]]] = {
    "app.cli": {
        "client_app": "kotoba_server.cli.client:client_app",
        "server_app": "kotoba_server.cli.server:server_app",
    },
    "app.settings:NodeSettings": {**SETTINGS, "follow_key": "primary_key"},
    "cluster_core.cluster:KotobaCluster": {
        "life": "lifecycle",
        "on_call": "lifecycle.on_call",
        "on_frames": "lifecycle.on_frames",
        "on_peer_down": "lifecycle.on_peer_down",
        "on_peer_up": "lifecycle.on_peer_up",
    },
    "cluster_core.config:MembershipConfig": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.config:RaftConfig": {
        "log_entries_max": Scaled("log_bytes_max", _LOG_ENTRY_BYTES),
        "log_keep_entries": Scaled("log_keep_bytes", _LOG_ENTRY_BYTES),
    },
    "cluster_core.config:ReplicationConfig": {**_CONSISTENCY_CHECK},
    "cluster_core.config:StorageConfig": {"warm_bytes_max": "cache_bytes_max"},
    "cluster_core.events": {
        "CLUSTER_EVENT_TYPES": "cluster_core.compat.retired:CLUSTER_EVENT_TYPES",
    },
    "cluster_core.query.results": {"Answer": "ResultBuilder"},
    "cluster_core.graph.operations": {
        "Creation": "cluster_core.graph.requests.nonces:Creation",
        "batch_nonce": "cluster_core.compat.retired:batch_nonce",
        "check_batch": "cluster_core.graph.requests.validation:check_batch",
        "check_items": "cluster_core.graph.requests.validation:check_items",
        "check_operation": "cluster_core.graph.requests.validation:check_operation",
        "check_refs": "cluster_core.graph.requests.validation:check_refs",
        "create": "cluster_core.compat.retired:create",
        "decode_operation": "cluster_core.compat.retired:decode_operation",
        "decode_transaction_result": "cluster_core.compat.retired:decode_transaction_result",
        "encode_operation": "cluster_core.graph.values:encode_message",
        "entity_nonce": "cluster_core.graph.requests.nonces:entity_nonce",
        "fingerprint": "cluster_core.graph.requests.fingerprints:fingerprint",
        "home_partition": "cluster_core.compat.retired:home_partition",
        "keyed_partition": "cluster_core.compat.retired:keyed_partition",
        "place_among": "cluster_core.compat.retired:place_among",
        "place_creation": "cluster_core.compat.retired:place_creation",
    },
}
"""Old attributes of a ``module`` or a ``module:Class``. The successor is an attribute path on the
same owner or, for a module, a ``module:name`` elsewhere."""

PARAMETERS: Final[dict[str, dict[str, str | Scaled]]] = {
    "app.settings:NodeSettings.__init__": {**SETTINGS},
    "cluster_core.cluster:KotobaCluster.declare_index": {"name": "names"},
    "cluster_core.cluster:KotobaCluster.drop_index": {"name": "names"},
    "cluster_core.config:MembershipConfig.__init__": {"fail_after_ms": "failure_timeout_ms"},
    "cluster_core.config:RaftConfig.__init__": {
        "log_entries_max": Scaled("log_bytes_max", _LOG_ENTRY_BYTES),
        "log_keep_entries": Scaled("log_keep_bytes", _LOG_ENTRY_BYTES),
    },
    "cluster_core.config:ReplicationConfig.__init__": {**_CONSISTENCY_CHECK},
    "cluster_core.config:StorageConfig.__init__": {"warm_bytes_max": "cache_bytes_max"},
    "cluster_core.graph.requests.validation:check_items": {"bytes_max": "items_max"},
}
"""Old keyword arguments of a ``module:function`` or a ``module:Class.method``."""

CLI_WORDS: Final[dict[str, str]] = {"follow": "standby", "initial": "bulk", "insist": "force"}
"""Old subcommands, and old flags that are not settings, without leading dashes."""

METRICS: Final[dict[str, str]] = {
    "kotoba_operations_queued": "kotoba_operations_in_flight",
    "kotoba_partition_replicas": "kotoba_replicas",
    "kotoba_warm_bytes": "kotoba_cache_bytes",
    "kotoba_warm_hits": "kotoba_cache_hits",
    "kotoba_warm_misses": "kotoba_cache_misses",
}
"""Old metric families, which are exported beside their successors. Counters omit ``_total``."""
