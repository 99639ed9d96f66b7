"""Pagination: one page of a query result."""

import msgspec

from kotoba_client.models import Statistics

__all__ = ["Page", "read_page"]


class Page[T](msgspec.Struct, frozen=True, kw_only=True):
    rows: list[T]
    cursor: str | None
    """Cursor for the next page of the same snapshot, or None on the last page."""
    truncated: bool
    """True if the server limit named by ``bound`` ended the query. No further page exists."""
    bound: str | None
    timestamp: str
    """The snapshot timestamp."""
    statistics: Statistics


def read_page[T](content: bytes, row: type[T]) -> Page[T]:
    return msgspec.json.decode(content, type=Page[row])  # type: ignore[valid-type]
