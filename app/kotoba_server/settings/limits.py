"""The description and range of each field of ``LimitConfig``, all of which are settings."""

from __future__ import annotations

from typing import Final, NamedTuple

from cluster_core.common.config import INDEXES_CEILING

__all__ = ["LIMIT_SETTINGS", "Limit"]

_DAY_MS: Final = 86_400_000


class Limit(NamedTuple):
    description: str
    least: int = 1
    most: int | None = None


LIMIT_SETTINGS: Final = {
    # Time.
    "timeout_ms": Limit(
        "Timeout of a request that does not set its own (?timeout_ms=), other than Cypher.",
        most=60_000,
    ),
    "timeout_ms_max": Limit("Longest timeout that such a request may set.", most=_DAY_MS),
    "cypher_timeout_ms": Limit(
        "Timeout of a Cypher statement or transaction that does not set its own. If only "
        "--timeout-ms is given, it applies to statements too.",
        most=_DAY_MS,
    ),
    "cypher_timeout_ms_max": Limit(
        "Longest timeout of a Cypher statement or transaction. If only --timeout-ms-max is given, "
        "it applies to Cypher too.",
        most=_DAY_MS,
    ),
    # Requests.
    "body_bytes_max": Limit("Maximum size of a request body, other than Cypher.", 1_024),
    "cypher_body_bytes_max": Limit(
        "Maximum size of a Cypher request or Bolt message. If only --body-bytes-max is given, it "
        "applies to these too.",
        1_024,
    ),
    "cypher_parameter_bytes_max": Limit(
        "Memory for the parameters of all large Cypher requests at this server. The default is "
        "lowered to a quarter of physical memory or of the cgroup's limit.",
        1 << 20,
    ),
    "cypher_characters_max": Limit("Maximum length of a statement's text.", most=16 << 20),
    "cypher_tokens_max": Limit("Maximum tokens in a statement's text.", most=1_000_000),
    "batch_operations_max": Limit("Maximum operations in one batch."),
    # Data.
    "entity_bytes_max": Limit(
        "Maximum stored size of a node or edge. Use the same value on all servers.", 1_024, 4 << 20
    ),
    "entity_items_max": Limit("Maximum items in all lists of a node or edge."),
    "property_count_max": Limit("Maximum properties of a node or edge."),
    "property_name_bytes_max": Limit("Maximum length of a property name.", most=4_096),
    "indexes_max": Limit("Maximum indexes and constraints in the cluster.", most=INDEXES_CEILING),
    "label_count_max": Limit("Maximum labels of a node or query.", most=10_000),
    "label_bytes_max": Limit("Maximum length of a label or relationship type.", most=4_096),
    # Transactions.
    "transaction_operations_max": Limit("Maximum operations in a JSON transaction.", most=10_000),
    "transaction_values_max": Limit("Maximum properties and list items in a JSON transaction."),
    "transaction_bytes_max": Limit(
        "Maximum bytes that a transaction writes in one partition, as one log entry.",
        1 << 20,
        16 << 20,
    ),
    "statement_changes_max": Limit(
        "Maximum nodes and relationships that a Cypher transaction creates, changes or deletes."
    ),
    "statement_values_max": Limit(
        "Maximum properties and list items that a Cypher transaction writes."
    ),
    "statement_detach_edges_max": Limit(
        "Maximum further relationships that a Cypher transaction removes with DETACH DELETE."
    ),
    "statement_bytes_max": Limit(
        "Maximum bytes that a Cypher transaction writes. If only --body-bytes-max is given, it "
        "applies here too.",
        1_024,
    ),
    "validated_changes_max": Limit(
        "Maximum changes of one partition since the snapshot of a Cypher transaction that searches "
        "the graph and writes. They are checked in one step, at up to 10 µs each.",
        most=100_000,
    ),
    "transaction_memory_bytes_max": Limit(
        "Memory of all Cypher write transactions at this server. The default is lowered to half "
        "of the usable memory.",
        1 << 20,
    ),
    "segment_parts_max": Limit(
        "Changes that a partition prepares in one step of a large Cypher transaction.", most=10_000
    ),
    "segment_bytes_max": Limit("Bytes of changes after which such a step ends.", 1_024, 4 << 20),
    "detach_edges_max": Limit(
        "Maximum edges that are deleted together with a node (detach).", most=100_000_000
    ),
    "transaction_detach_edges_max": Limit(
        "Like detach_edges_max, for a deletion inside a JSON transaction. Cypher deletes the "
        "edges of a larger node in chunks.",
        most=10_000,
    ),
    "detach_step_edges_max": Limit(
        "A node with more edges than this is deleted in chunks.", most=10_000
    ),
    "detach_chunk_keys_max": Limit("Keys in one such chunk, which is one log entry.", most=10_000),
    # Queries.
    "query_rows_max": Limit("Maximum rows per page, groups or requested CIDs of a JSON query."),
    "query_depth_max": Limit("Maximum depth of a traversal."),
    "query_visited_max": Limit("Maximum nodes that a query visits."),
    "query_scanned_max": Limit("Maximum stored entries that a query or statement scans."),
    "query_held_max": Limit("Maximum items that a weighted path search or a join holds in memory."),
    "query_bytes_max": Limit("Maximum size of a result that is not streamed.", 1_024, 48 << 20),
    "cypher_memory_bytes_max": Limit(
        "Memory of one Cypher statement for sorting, grouping, searching and writing. All "
        "statements of a server together may use four times as much.",
        1 << 20,
    ),
    "cypher_value_bytes_max": Limit(
        "Maximum size of one list, map or string that a Cypher statement builds, compares or "
        "returns. A value is processed in one step, so a much higher limit delays heartbeats.",
        1 << 20,
        256 << 20,
    ),
    "cypher_response_bytes_max": Limit(
        "Maximum size as sent of a Cypher response, or of one part of a streamed one.", 8 << 20
    ),
    # Concurrency.
    "inflight_requests_max": Limit("Maximum writes in flight; more get 503 overloaded."),
    "inflight_reads_max": Limit(
        "Maximum concurrent queries at this server; more get 503 overloaded. Reads of a single "
        "node do not count."
    ),
    "open_transactions_max": Limit("Maximum open Cypher transactions at this server."),
    "concurrent_batches_max": Limit("Batches that one IN CONCURRENT TRANSACTIONS runs at a time."),
    "slow_statement_ms": Limit(
        "A Cypher statement that runs this long is logged, without its parameters. 0 logs none.", 0
    ),
    "open_results_max": Limit("Maximum unconsumed results of a Bolt transaction."),
    "event_queue_max": Limit("Messages queued for an event reader before it is disconnected."),
    "event_queue_bytes_max": Limit("Like event_queue_max, in bytes.", 1_024),
    # API keys.
    "key_requests_per_s_max": Limit(
        "Average requests per second for one API key at this server. Exceeding this or one of the "
        "next four limits gets 429 rate_limited."
    ),
    "key_bytes_per_s_max": Limit(
        "Average bytes per second of request and response bodies for one API key.", 1_024
    ),
    "key_reads_max": Limit("Maximum reads in flight for one API key."),
    "key_subscribers_max": Limit("Maximum WebSockets for one API key."),
    "key_idempotency_max": Limit(
        "Maximum requests with an Idempotency-Key per hour for one API key; a batch counts once."
    ),
}
