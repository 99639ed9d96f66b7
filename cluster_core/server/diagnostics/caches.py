"""Diagnostic rules for caches and search indexes."""

from collections.abc import Iterator

from cluster_core.common.types import name_of
from cluster_core.server.diagnostics.facts import Facts, Issue
from cluster_core.server.diagnostics.wording import listed

__all__ = ["column_cache_too_small", "search_index_too_large"]


def search_index_too_large(facts: Facts) -> Iterator[Issue]:
    reports = sorted(facts.reports.items())
    if names := [name_of(node) for node, report in reports if report.search_indexes_too_large]:
        yield Issue(
            code="search_index_too_large",
            severity="warning",
            summary=f"a vector or full-text index does not fit the memory of {listed(names)}: "
            "SHOW INDEXES there names it. If it is sharded, other replicas answer with less "
            "redundancy, and searches fail once a partition has none left; otherwise they fail "
            "there",
            action="Raise --search-index-bytes-max or the memory, add servers, or drop an index",
            command="kotoba-cluster --search-index-bytes-max=BYTES",
            nodes=names,
        )


def column_cache_too_small(facts: Facts) -> Iterator[Issue]:
    reports = sorted(facts.reports.items())
    small = [node for node, report in reports if report.is_column_cache_too_small]
    if names := [name_of(node) for node in small if node not in facts.caches_without_disk]:
        yield Issue(
            code="column_cache_too_small",
            severity="notice",
            summary=f"the column cache of {listed(names)} lacks memory: statements read its files "
            "again and again there, or the store, which is slower",
            action="Restart with a larger --column-cache-bytes-max or more memory; 0 turns the "
            "cache off. If the graph exceeds that limit, each server added beyond the replication "
            "factor also makes room for properties, but every server keeps the whole topology",
            command="kotoba-cluster --column-cache-bytes-max=BYTES",
            nodes=names,
        )
    if names := [name_of(node) for node in small if node in facts.caches_without_disk]:
        yield Issue(
            code="column_cache_too_small",
            severity="notice",
            summary=f"the column cache of {listed(names)} lacks disk space for its files: "
            "statements read the store there, which is slower",
            action="Free or add space on the disk of the data folder; the cache is then built "
            "again without a restart",
            command="df -h",
            nodes=names,
        )
