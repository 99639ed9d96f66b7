"""Search API: queries a vector or full-text index by a Cypher statement."""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from cluster_core.common.cypher_names import backticked
from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.scheduling.time_slice import in_slices
from cluster_core.common.types import Consistency, Timestamp
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.facade.base import invalid_argument
from cluster_core.facade.cypher import CypherApi
from cluster_core.graph.indexes.definitions import IndexDefinition
from cluster_core.graph.model.entities import Edge, Entity
from cluster_core.graph.model.vectors import VectorValue
from cluster_core.scan.results import SearchHit, SearchResult

__all__ = ["FILTER_LENGTH_MAX", "SearchApi"]

FILTER_LENGTH_MAX: Final = 4_096
"""A filter is parsed on the event loop. Long values belong in its parameters."""

_INDEX, _QUERY, _LIMIT = "search index", "search query", "search limit"
"""The names of the statement's own parameters."""
_CALLS: Final = {
    "vector": f"vector.query{{}}($`{_INDEX}`, $`{_LIMIT}`, $`{_QUERY}`)",
    "fulltext": f"fulltext.query{{}}($`{_INDEX}`, $`{_QUERY}`, {{{{limit: $`{_LIMIT}`}}}})",
}
_HITS_PER_TURN: Final = 200


class SearchApi(CypherApi):
    """Searches vector and full-text indexes."""

    async def search(
        self,
        index: str,
        *,
        text: str | None = None,
        query: str | None = None,
        vector: Sequence[float] | VectorValue | None = None,
        limit: int = 10,
        filter: str | None = None,
        parameters: Mapping[str, Datum] | None = None,
        include_vectors: bool = True,
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
        client: ClientInfo | None = None,
    ) -> SearchResult:
        """Return the best ``limit`` matches in the index with this name, best first.

        Give exactly one of ``text`` (plain words, in which nothing is an operator), ``query``
        (Lucene syntax) and ``vector``. ``filter`` is a Cypher condition on the variable ``hit``,
        with ``parameters``; only the elements that meet it are searched. ``include_vectors=False``
        leaves out ``VECTOR`` values and the properties that vector indexes cover. The other
        arguments are as in :meth:`execute_cypher`.

        Raises NotFound if there is no such index, Forbidden if ``client`` lacks a privilege that
        the filter needs, and TooLarge if the hits are too large.
        """
        from cluster_core.cypher.errors import CypherError
        from cluster_core.search.text import escape_query

        if vector is not None and not isinstance(vector, VectorValue):
            vector = list(vector)
        fields = {"text": text, "query": query, "vector": vector}
        given = [name for name, value in fields.items() if value is not None]
        if len(given) != 1:
            raise invalid_argument("search", "needs exactly one of text, query and vector")
        if not 1 <= limit <= self.config.limits.query_rows_max:
            raise invalid_argument("limit", f"must be 1 to {self.config.limits.query_rows_max}")
        sought = fields[given[0]] if text is None else escape_query(text)
        kind = "fulltext" if vector is None else "vector"
        definition = await self._search_index(index, kind, timeout_ms)
        statement = _call(definition) if filter is None else _filtered(definition, index, filter)
        try:
            prepared = await self.prepare_cypher(
                statement, {**(parameters or {}), _INDEX: index, _LIMIT: limit, _QUERY: sought}
            )
            if filter is not None and client is not None:  # it may load files and call procedures
                prepared.requirements.authorize(client.principal, self._name)
            result = await self.execute_cypher(
                prepared,
                consistency=consistency,
                as_of=as_of,
                session=session,
                max_staleness_ms=max_staleness_ms,
                timeout_ms=timeout_ms,
                client=client,
            )
        except CypherError as error:  # its position is in a statement that nobody wrote
            is_in_filter = filter is not None and (error.offset or 0) > statement.index("\n")
            raise _mistake("filter" if is_in_filter else given[0], error.detail) from None
        hits = [SearchHit(element.record, score) for element, score in result.rows]
        return SearchResult(
            hits=hits if include_vectors else await self._without_vectors(hits),
            truncated=False,
            timestamp=result.timestamp,
            session=result.session,
            consistency=result.consistency,
        )

    async def _search_index(self, name: str, kind: str, timeout_ms: int | None) -> IndexDefinition:
        deadline = min(self._cypher_deadline(timeout_ms), self._deadline(None))
        found = await self.lifecycle.retry_read(
            deadline, lambda _: self._open.indexes.search_named(name, deadline)
        )
        if found is None or found.kind != kind:
            raise NotFound(
                f"There is no {kind} index `{name:.256}`. SHOW {kind.upper()} INDEXES lists them."
            )
        return found

    async def _without_vectors(self, hits: list[SearchHit]) -> list[SearchHit]:
        indexes = [it for it in self._open.indexes.cache().searches.values() if it.kind == "vector"]
        return [
            SearchHit(_without_vectors(hit.entity, indexes), hit.score)
            async for some in in_slices(hits, _HITS_PER_TURN)
            for hit in some
        ]


def _without_vectors(entity: Entity, indexes: list[IndexDefinition]) -> Entity:
    labels = {entity.label} if isinstance(entity, Edge) else set(entity.labels)
    indexed = {
        index.composite[0]
        for index in indexes
        if index.for_relationships == isinstance(entity, Edge)
        and not labels.isdisjoint(_labels_of(index))
    }
    kept = {
        key: value
        for key, value in entity.properties.items()
        if key not in indexed and type(value) is not VectorValue
    }
    return replace(entity, properties=kept)


def _labels_of(index: IndexDefinition) -> Sequence[str]:
    assert index.search is not None
    return index.search.labels


def _call(index: IndexDefinition) -> str:
    noun = "Relationships" if index.for_relationships else "Nodes"
    return f"CALL db.index.{_CALLS[index.kind].format(noun)}"


def _filtered(index: IndexDefinition, name: str, condition: str) -> str:
    """The condition must be one expression, so that it cannot add a clause."""
    from cluster_core.cypher.errors import CypherError
    from cluster_core.cypher.parser.parser import parse_expression

    if len(condition) > FILTER_LENGTH_MAX:
        raise invalid_argument("filter", f"must have at most {FILTER_LENGTH_MAX} characters")
    try:
        parse_expression(condition)
    except CypherError as error:
        raise _mistake("filter", error.detail) from None
    hit = f"hit:{'|'.join(map(backticked, _labels_of(index)))}"
    pattern = f"()-[{hit}]->()" if index.for_relationships else f"({hit})"
    inside = f"{index.kind.upper()} INDEX {backticked(name)} FOR $`{_QUERY}` LIMIT $`{_LIMIT}`"
    return (
        f"MATCH {pattern} SEARCH hit IN ({inside}) SCORE AS score\n"
        f"WHERE {condition}\nRETURN hit, score"
    )


def _mistake(argument: str, detail: str) -> InvalidRequest:
    return InvalidRequest(detail, errors=[{"where": argument, "why": detail}])
