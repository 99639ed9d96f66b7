"""Detects the JSON objects that are partly nodes and partly edges, as in an agent's memory file.

Only a file that both ``--nodes`` and ``--edges`` name is divided. If all its objects have ends, or
each is an end of its own edge, then each is a node as well as an edge.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import Any

from cluster_core.files.errors import Unreadable
from kotoba_server.importer.formats.csv.headings import declares_roles
from kotoba_server.importer.formats.json.elements import (
    FIRST_EDGES,
    end_names,
    find_ends,
    name_of,
    parts_of,
)
from kotoba_server.importer.formats.json.mixed import of_kind
from kotoba_server.importer.formats.json.node_ids import find_references
from kotoba_server.importer.model.content import Document, Documents
from kotoba_server.importer.model.role_names import ID_WORDS, Pair, is_period, word_of
from kotoba_server.importer.model.sources import BadSource, Kind, Mixed, Source
from kotoba_server.importer.reading import content_of

__all__ = ["with_mixed_files"]

_Objects = Sequence[dict[str, Any]]


def with_mixed_files(sources: Sequence[Source]) -> list[Source]:
    """Set ``Source.mixed``. Raises BadSource."""
    nodes = {(source.path, source.part) for source in sources if source.kind == "nodes"}
    found = {
        (source.path, source.part): _mixed(source)
        for source in sources
        if source.kind == "edges" and (source.path, source.part) in nodes
    }
    return [replace(source, mixed=found.get((source.path, source.part))) for source in sources]


def _mixed(source: Source) -> Mixed | None:
    kept = source.kept_wrappers
    if not _is_one_list(source):
        return None
    if (ends := find_ends(_fields(_documents(source), kept), source.columns)) is None:
        return None

    def documents(kind: Kind) -> Iterator[Document]:
        return of_kind(kind, _documents(source), ends, kept)

    nodes = list(islice(_fields(documents("nodes"), kept), FIRST_EDGES))
    edges = list(islice(_fields(documents("edges"), kept), FIRST_EDGES))
    if not nodes or not edges:
        return None
    if _are_incomplete_edges(nodes, edges, ends):
        return None
    if declares_roles(list(chain(*nodes, *edges))):
        return Mixed(ends, None)
    if _have_other_ends(source, nodes, edges, ends) or _are_own_ends(nodes[0], edges, ends):
        return None
    try:
        return Mixed(ends, find_references(documents, source.columns, kept))
    except Unreadable as error:
        raise BadSource(f"{source.path}: {error}") from None


def _is_one_list(source: Source) -> bool:
    """Test whether the nodes and the edges are read from the same objects."""
    with content_of(source) as edges, content_of(replace(source, kind="nodes")) as nodes:
        if not (isinstance(edges, Documents) and isinstance(nodes, Documents)):
            return False
        return list(islice(edges.documents, 1)) == list(islice(nodes.documents, 1))


def _are_incomplete_edges(nodes: _Objects, edges: _Objects, ends: Pair) -> bool:
    """Test whether each supposed node is like an edge that lacks one end, as a tree's root is."""
    keys = set(chain(*edges))
    return all(
        node.keys() <= keys and sum(node.get(key) not in (None, "") for key in ends) == 1
        for node in nodes
    )


def _have_other_ends(source: Source, nodes: _Objects, edges: _Objects, ends: Pair) -> bool:
    """Test whether all objects are edges, and ``ends`` only optional values, such as a period."""
    shared = {
        key: value
        for key, value in nodes[0].items()
        if all(one.get(key) is not None for one in chain(nodes, edges))
    }
    if other := find_ends([shared], source.columns):
        return not is_period(other[0], [name_of(one[other[0]]) for one in chain(nodes, edges)])
    references = [key for key in shared if word_of(key) not in ID_WORDS]
    return len(references) > 1 and is_period(ends[0], [name_of(one[ends[0]]) for one in edges])


def _are_own_ends(node: dict[str, Any], edges: _Objects, ends: Pair) -> bool:
    """Test whether each edge is a node's reference to another, such as to its parent."""
    return node.keys() <= set(chain(*edges)) and any(
        all(name_of(edge.get(key)) in end_names(edge, ends) for edge in edges)
        for key in node.keys() - set(ends)
    )


def _documents(source: Source) -> Iterator[Document]:
    with content_of(source) as content:
        assert isinstance(content, Documents)
        yield from content.documents


def _fields(documents: Iterator[Document], kept: frozenset[str]) -> Iterator[dict[str, Any]]:
    return (parts_of(one.value, kept)[0] for one in documents if isinstance(one.value, dict))
