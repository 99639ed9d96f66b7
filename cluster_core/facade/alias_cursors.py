"""Cursors of requests that name an alias. Each ends with its database, as in ``<cursor>~blue``.

The next page then fails after a switch of the alias. On the new target, it would continue at the
old one's position, and skip or delete other rows.
"""

from typing import Final

import msgspec

from cluster_core.errors import HistoryLost
from cluster_core.query.by_key import KeyedQuery
from cluster_core.scan.cursor import Paged
from cluster_core.scan.plan import Query

__all__ = ["bound_cursor", "unbound_cursor", "with_unbound_cursor"]

_SEPARATOR: Final = "~"
"""It occurs neither in a cursor nor in a database's name, and a URL need not escape it."""


def bound_cursor(cursor: str, database: str) -> str:
    return f"{cursor}{_SEPARATOR}{database}"


def unbound_cursor(cursor: str, database: str) -> str:
    """Return the cursor without its database. Raises HistoryLost if that is another one."""
    unbound, is_bound, its_database = cursor.partition(_SEPARATOR)
    if is_bound and its_database != database:
        raise HistoryLost(
            "the cursor belongs to another database, such as an alias's target before a switch; "
            "start again"
        )
    return unbound


def with_unbound_cursor(query: Query | KeyedQuery, database: str) -> Query | KeyedQuery:
    if isinstance(query, KeyedQuery):
        return msgspec.structs.replace(query, query=with_unbound_cursor(query.query, database))
    if isinstance(query, Paged) and query.cursor is not None:
        return msgspec.structs.replace(query, cursor=unbound_cursor(query.cursor, database))
    return query
