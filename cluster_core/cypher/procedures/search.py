"""The procedures of vector and full-text indexes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import ProcedureCallFailed
from cluster_core.cypher.index_creation import checked_name, create_index
from cluster_core.cypher.parser.clauses import CreateIndex
from cluster_core.cypher.procedures.arguments import option, present
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    Pages,
    Procedure,
    Records,
    built_in,
)
from cluster_core.cypher.store import IndexQuery, Of, Store
from cluster_core.cypher.values import Datum, Kind
from cluster_core.search.text import ANALYZERS

__all__ = ["TABLE"]

_SEARCH_WORK: Final = 1_000
"""A search may run on the event loop, for up to twice as many microseconds."""


async def _hits(call: Invocation, query: IndexQuery) -> Pages:
    async with aclosing(call.store.search(query, call.keep, call.searched)) as pages:
        async for page in pages:
            yield page
    await call.spend(_SEARCH_WORK)


def _nearest(of: Of, call: Invocation, name: Datum, count: Datum, vector: Datum) -> Pages:
    if present(count, "numberOfNearestNeighbours") < 1:
        raise ProcedureCallFailed("`numberOfNearestNeighbours` must be positive")
    name, vector = present(name, "indexName"), present(vector, "query")
    return _hits(call, IndexQuery(name, "vector", of, vector, limit=count))


def _matching(of: Of, call: Invocation, name: Datum, text: Datum, options: Datum) -> Pages:
    skip = option(options, "skip", Kind.INTEGER, 0)
    limit = option(options, "limit", Kind.INTEGER, None)
    if min(skip, limit or 0) < 0:
        raise ProcedureCallFailed("the options `skip` and `limit` cannot be negative")
    analyzer = option(options, "analyzer", Kind.STRING, None)
    name, text = present(name, "indexName"), present(text, "queryString")
    return _hits(call, IndexQuery(name, "fulltext", of, text, skip, limit, analyzer))


async def _create_node_index(
    store: Store, name: Datum, label: Datum, key: Datum, dimensions: Datum, similarity: Datum
) -> Records:
    config = {
        "vector.dimensions": present(dimensions, "vectorDimension"),
        "vector.similarity_function": present(similarity, "vectorSimilarityFunction"),
    }
    labels, properties = [present(label, "label")], [present(key, "propertyKey")]
    command = CreateIndex(name, "vector", "", False, False, properties, labels=labels)
    await create_index(command, checked_name(name), {"indexConfig": config}, store)
    return []


async def _await_refresh(store: Store) -> Records:
    return []


async def _list_analyzers(store: Store) -> Records:
    return [(name, it.description, sorted(it.stop_words)) for name, it in sorted(ANALYZERS.items())]


def _queries(of: Of, noun: str, kind: Kind) -> Iterator[Procedure]:
    gives = {noun: kind, "score": Kind.FLOAT}
    yield built_in(
        f"db.index.vector.query{noun.title()}s",
        {"indexName": Kind.STRING, "numberOfNearestNeighbours": Kind.INTEGER, "query": Kind.ANY},
        gives,
        partial(_nearest, of),
        f"Returns the {noun}s of a vector index that are nearest to a vector, best first.",
    )
    yield built_in(
        f"db.index.fulltext.query{noun.title()}s",
        {"indexName": Kind.STRING, "queryString": Kind.STRING, "options": Kind.MAP},
        gives,
        partial(_matching, of),
        f"Returns the {noun}s of a full-text index that match a query, best first. "
        "The options are skip, limit and analyzer.",
        {},
    )


TABLE: Final = (
    *_queries("nodes", "node", Kind.NODE),
    *_queries("edges", "relationship", Kind.RELATIONSHIP),
    Procedure(
        "db.index.vector.createNodeIndex",
        {
            "indexName": Kind.STRING,
            "label": Kind.STRING,
            "propertyKey": Kind.STRING,
            "vectorDimension": Kind.INTEGER,
            "vectorSimilarityFunction": Kind.STRING,
        },
        {},
        _create_node_index,
        "Creates a vector index on nodes, like CREATE VECTOR INDEX.",
        writes=True,
        privilege="index",
    ),
    Procedure(
        "db.index.fulltext.listAvailableAnalyzers",
        {},
        {"analyzer": Kind.STRING, "description": Kind.STRING, "stopwords": Kind.LIST},
        _list_analyzers,
        "Lists the analyzers that a full-text index or query can use.",
    ),
    Procedure(
        "db.index.fulltext.awaitEventuallyConsistentIndexRefresh",
        {},
        {},
        _await_refresh,
        "Returns at once, because every search sees all committed writes.",
    ),
)
