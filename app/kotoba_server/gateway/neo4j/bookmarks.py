"""Bookmarks: session timestamps as Neo4j's clients pass them on."""

from collections.abc import Iterable
from typing import Final

from cluster_core.common.hlc import format_timestamp, parse_timestamp
from cluster_core.common.types import Timestamp
from cluster_core.errors import InvalidRequest
from kotoba_server.gateway.neo4j.errors import BadBookmark

__all__ = ["bookmark_of", "session_in"]

_BOOKMARK: Final = "kotoba:"


def bookmark_of(session: Timestamp) -> str:
    return _BOOKMARK + format_timestamp(session)


def session_in(bookmarks: Iterable[str]) -> Timestamp | None:
    """Return the latest timestamp among the bookmarks. Raises BadBookmark."""
    try:
        return max(
            (parse_timestamp(text.removeprefix(_BOOKMARK), where="") for text in bookmarks),
            default=None,
        )
    except InvalidRequest:
        raise BadBookmark("The bookmark is not from this database") from None
