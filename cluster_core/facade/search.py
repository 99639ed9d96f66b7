"""Search API: queries a vector or full-text index through its Cypher procedure."""

from collections.abc import Sequence
from typing import Final

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.types import Consistency, Timestamp
from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.facade.base import invalid_argument
from cluster_core.facade.cypher import CypherApi
from cluster_core.graph.model.vectors import VectorValue
from cluster_core.scan.results import SearchHit, SearchResult

__all__ = ["SearchApi"]

_CALLS: Final = {
    "vector": "CALL db.index.vector.query{}($index, $limit, $query)",
    "fulltext": "CALL db.index.fulltext.query{}($index, $query, {{limit: $limit}})",
}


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
        consistency: Consistency = "strong",
        as_of: Timestamp | None = None,
        session: Timestamp | None = None,
        max_staleness_ms: int | None = None,
        timeout_ms: int | None = None,
        client: ClientInfo | None = None,
    ) -> SearchResult:
        """Return the best ``limit`` matches in the index with this name, best first.

        Give exactly one of ``text`` (plain words, in which nothing is an operator), ``query``
        (Lucene syntax) and ``vector``. The other arguments are as in :meth:`execute_cypher`.
        Raises NotFound if there is no such index, and TooLarge if the hits are too large.
        """
        from cluster_core.cypher.errors import ProcedureCallFailed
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
        try:
            result = await self.execute_cypher(
                await self._search_statement(index, kind, timeout_ms),
                {"index": index, "limit": limit, "query": sought},
                consistency=consistency,
                as_of=as_of,
                session=session,
                max_staleness_ms=max_staleness_ms,
                timeout_ms=timeout_ms,
                client=client,
            )
        except ProcedureCallFailed as error:  # its position is in a statement that nobody wrote
            mistake = {"where": given[0], "why": error.detail}
            raise InvalidRequest(error.detail, errors=[mistake]) from None
        return SearchResult(
            hits=[SearchHit(element.record, score) for element, score in result.rows],
            truncated=False,
            timestamp=result.timestamp,
            session=result.session,
            consistency=result.consistency,
        )

    async def _search_statement(self, name: str, kind: str, timeout_ms: int | None) -> str:
        deadline = min(self._cypher_deadline(timeout_ms), self._deadline(None))
        found = await self.lifecycle.retry_read(
            deadline, lambda _: self._open.indexes.search_named(name, deadline)
        )
        if found is None or found.kind != kind:
            raise NotFound(
                f"There is no {kind} index `{name:.256}`. SHOW {kind.upper()} INDEXES lists them."
            )
        return _CALLS[kind].format("Relationships" if found.for_relationships else "Nodes")
