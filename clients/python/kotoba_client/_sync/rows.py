# Written by `make clients` from _async/rows.py; do not edit.

"""Lazy query results, with iteration and pagination."""

from collections.abc import Iterator, Mapping
from typing import Any, Final, Protocol

from kotoba_client.conversions import RowList
from kotoba_client.errors import Truncated
from kotoba_client.models import Counted, Graph, TraversedEdge, TraversedNode
from kotoba_client.pages import Page

__all__ = ["Found", "Rows", "Traversal"]


PAGE_ROWS: Final = 1_000
ROWS_MAX: Final = 10_000
"""Row limit of a response that is not paginated."""


class Ask(Protocol):
    def __call__[T](self, query: Mapping[str, Any], row: type[T]) -> Page[T]: ...


class Rows[T]:
    """Lazy query result. No request is sent until you iterate over it or call a method.

    Iteration reads all pages from one snapshot. If a server limit cut the result short, it raises
    Truncated after the last row.
    """

    def __init__(
        self,
        ask: Ask,
        query: Mapping[str, Any],
        row: type[T],
        limit: int | None,
        page_rows: int = PAGE_ROWS,
    ) -> None:
        self._ask = ask
        self._query = query
        self._row = row
        self._limit = limit
        self._page_rows = page_rows

    def __iter__(self) -> Iterator[T]:
        left = self._limit
        cursor: str | None = None
        while left is None or left > 0:
            page = self.page(cursor, self._page_rows if left is None else left)
            yield from page.rows
            cursor = page.cursor
            if left is not None:
                left -= len(page.rows)
            if cursor is None:
                if page.truncated and left != 0:
                    raise Truncated(page.bound)
                return

    def page(self, cursor: str | None = None, rows: int = 100) -> Page[T]:
        """Fetch one page, which includes the ``cursor`` of the next page."""
        query = {**self._query, "limit": min(rows, self._page_rows)}
        return self._ask(query if cursor is None else {**query, "cursor": cursor}, self._row)

    def first(self) -> T | None:
        """Return the first row, or None if the result is empty. Raises Truncated."""
        page = self.page(rows=1)
        while not page.rows and page.cursor is not None:
            page = self.page(page.cursor, rows=1)
        if page.truncated and not page.rows:
            raise Truncated(page.bound)
        return page.rows[0] if page.rows else None

    def all(self) -> RowList[T]:
        """Return all rows as a list."""
        rows = list(self)
        return RowList(rows, self._row)

    def to_pandas(self) -> Any:
        """Return all rows as a ``pandas.DataFrame``, with a column for each property."""
        return (self.all()).to_pandas()

    to_df = to_pandas

    def to_polars(self) -> Any:
        """Like :meth:`to_pandas`, for a ``polars.DataFrame``."""
        return (self.all()).to_polars()

    def to_arrow(self) -> Any:
        """Like :meth:`to_pandas`, for a ``pyarrow.Table``."""
        return (self.all()).to_arrow()

    def to_networkx(self, key: str | None = None, *, flat: bool = False) -> Any:
        """Return all rows as a ``networkx.MultiDiGraph``, with nodes named by CID or ``key``."""
        return (self.all()).to_networkx(key, flat=flat)


class Found[T](Rows[T]):
    """Query result of the nodes or edges that satisfy a condition."""

    def count(self) -> int:
        """Count the matches, using only an index where possible. Raises Truncated."""
        (all_,) = self._count(None)
        return all_.count

    def count_by(self, group: str) -> list[Counted]:
        """Count the matches grouped by a property, or by label with ``"@label"``."""
        return self._count(group)

    def _count(self, group: str | None) -> list[Counted]:
        query = {name: value for name, value in self._query.items() if name != "order_by"}
        of = str(query["kind"]).removeprefix("find_")
        page = self._ask({**query, "kind": "count", "of": of, "group_by": group}, Counted)
        if page.truncated:
            raise Truncated(page.bound)
        return page.rows


class Traversal(Rows[TraversedNode]):
    """Traversal result. Iteration yields each reached node once, at its minimum depth."""

    def edges(self) -> Rows[TraversedEdge]:
        """Return the traversed edges."""
        query = {**self._query, "return": "edges", "via": False}
        return Rows(self._ask, query, TraversedEdge, self._limit, ROWS_MAX)

    def graph(self) -> Graph:
        """Return the traversed subgraph: the start nodes, the edges followed and their end nodes.

        The result has at most ``limit`` edges. Without a ``limit``, raises Truncated if there are
        more than 10,000.
        """
        query = {**self._query, "return": "graph", "via": False}
        page = self._ask({**query, "limit": self._limit or ROWS_MAX}, Graph)
        if page.truncated and self._limit is None:
            raise Truncated(page.bound)
        return page.rows[0]

    def to_networkx(self, key: str | None = None, *, flat: bool = False) -> Any:
        """Return :meth:`graph` as a ``networkx.MultiDiGraph``."""
        graph = self.graph()
        return RowList([*graph.nodes, *graph.edges]).to_networkx(key, flat=flat)

    def count(self) -> int:
        """Count the reached nodes. The row limit does not apply."""
        page = self._ask({**self._query, "return": "count", "via": False}, Counted)
        if page.truncated:
            raise Truncated(page.bound)
        return page.rows[0].count
