"""The procedures of vector and full-text indexes, and those that run a ``SEARCH`` clause."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import ProcedureCallFailed, argument_error, type_error
from cluster_core.cypher.parser.clauses import CreateIndex
from cluster_core.cypher.procedures.arguments import option, present
from cluster_core.cypher.procedures.best_matches import Hit, Matches, best_matches
from cluster_core.cypher.procedures.search_filter import condition_of
from cluster_core.cypher.procedures.signatures import (
    Invocation,
    Pages,
    Procedure,
    Records,
    built_in,
)
from cluster_core.cypher.schema.index_creation import checked_name, create_index
from cluster_core.cypher.store import IndexQuery, Of, Store
from cluster_core.cypher.values import Datum, Kind, kind_of
from cluster_core.graph.model.vectors import VectorValue
from cluster_core.search.text import ANALYZERS

__all__ = ["SEARCH_PROCEDURES", "TABLE"]

_SEARCH_WORK: Final = 1_000
"""A search may run on the event loop, for up to twice as many microseconds."""
_LIMIT_MAX: Final = (1 << 31) - 1
_RANGE_BYTES: Final = 150


async def _hits(call: Invocation, query: IndexQuery) -> AsyncGenerator[list[Hit]]:
    async with aclosing(call.store.search(query, call.keep, call.searched)) as pages:
        async for page in pages:
            yield page
    await call.spend(_SEARCH_WORK)


def _nearest(of: Of, call: Invocation, name: Datum, count: Datum, vector: Datum) -> Pages:
    if present(count, "numberOfNearestNeighbours") < 1:
        raise ProcedureCallFailed("`numberOfNearestNeighbours` must be positive")
    name, vector = present(name, "indexName"), present(vector, "query")
    return _hits(call, IndexQuery(name, "vector", of, vector, limit=count))


async def _search_vector(
    of: Of,
    call: Invocation,
    name: Datum,
    query: Datum,
    predicates: Datum,
    limit: Datum,
    matches: Matches | None = None,
) -> Pages:
    """A null vector has no neighbours, but the index and the predicates must still be valid."""
    if query is not None and type(query) not in (list, VectorValue):
        raise type_error(
            f"SEARCH takes a vector or a list of numbers after FOR, not {kind_of(query)}"
        )
    count, where = 0 if query is None else _row_count(limit, "LIMIT"), []
    for key, operator, value in predicates:
        where.append(condition := await condition_of(key, operator, value, call.spend))
        call.keep(sum(_RANGE_BYTES + len(begin) + len(end) for begin, end in condition.ranges))
    search = IndexQuery(name, "vector", of, query, limit=count, where=where, is_clause=True)
    async with aclosing(_hits_among(call, search, matches)) as pages:
        async for page in pages:
            yield page


def _search_text(
    of: Of,
    call: Invocation,
    name: Datum,
    query: Datum,
    options: Datum,
    limit: Datum,
    skip: Datum,
    matches: Matches | None = None,
) -> Pages:
    """A null text has no hits, but the index must still be valid."""
    texts = {"FULLTEXT INDEX": name, "WITH ANALYZER": options.get("analyzer", "")}
    for keyword, text in (texts if query is None else texts | {"FOR": query}).items():
        if type(text) is not str:
            raise type_error(f"SEARCH takes a string after {keyword}, not {_kind_name(text)}")
    count, skip = 0 if query is None else _row_count(limit, "LIMIT"), _row_count(skip, "SKIP")
    analyzer = options.get("analyzer")
    search = IndexQuery(name, "fulltext", of, query, skip, count, analyzer, is_clause=True)
    return _hits_among(call, search, matches)


def _hits_among(call: Invocation, query: IndexQuery, matches: Matches | None) -> Pages:
    if matches is None or not query.limit:
        return _hits(call, query)
    return best_matches(partial(_hits, call), query, matches)


def _row_count(count: Datum, keyword: str) -> int:
    """As in Neo4j, a float will do, which is what JavaScript sends."""
    if type(count) not in (int, float):
        raise type_error(f"the {keyword} of SEARCH must be an integer, not {_kind_name(count)}")
    if not 0 <= count <= _LIMIT_MAX:
        message = f"the {keyword} of SEARCH must be from 0 to {_LIMIT_MAX:,}, not {count}"
        raise argument_error(message)
    return int(count)


def _kind_name(value: Datum) -> str:
    return "null" if value is None else str(kind_of(value))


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
        ranked_by=1,
    )
    yield built_in(
        f"db.index.fulltext.query{noun.title()}s",
        {"indexName": Kind.STRING, "queryString": Kind.STRING, "options": Kind.MAP},
        gives,
        partial(_matching, of),
        f"Returns the {noun}s of a full-text index that match a query, best first. "
        "The options are skip, limit and analyzer.",
        {},
        ranked_by=1,
    )


def _search_procedures(of: Of, kind: Kind) -> dict[tuple[str, Of], Procedure]:
    declare = partial(built_in, ranked_by=1, privilege="match")
    gives = {"element": kind, "score": Kind.FLOAT}
    takes = {"indexName": Kind.ANY, "query": Kind.ANY, "options": Kind.ANY, "limit": Kind.ANY}
    vector = partial(_search_vector, of), "Returns the nearest elements, best first."
    text = partial(_search_text, of), "Returns the elements that match a query, best first."
    return {
        ("vector", of): declare("SEARCH", takes, gives, *vector),
        ("fulltext", of): declare("SEARCH", takes | {"skip": Kind.ANY}, gives, *text),
    }


SEARCH_PROCEDURES: Final = {
    **_search_procedures("nodes", Kind.NODE),
    **_search_procedures("edges", Kind.RELATIONSHIP),
}
"""The procedures behind ``SEARCH``. They are not registered, so ``CALL`` cannot reach them."""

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
        privilege="create_index",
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
