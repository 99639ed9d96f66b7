"""JSON Lines, or one array, with both nodes and edges: an object with both ends is an edge."""

from collections.abc import Iterable, Iterator

from kotoba_server.importer.formats.json.elements import end_names, parts_of
from kotoba_server.importer.formats.json.node_link import node_link_graph
from kotoba_server.importer.model.content import Document, Documents, Graph
from kotoba_server.importer.model.role_names import Pair
from kotoba_server.importer.model.sources import Kind, Mixed, Source

__all__ = ["of_kind", "part_of"]


def part_of(source: Source, mixed: Mixed, content: Documents) -> Documents | Graph:
    """Return the nodes or the edges, according to ``source.kind``."""
    documents = of_kind(source.kind, content.documents, mixed.ends, source.kept_wrappers)
    notes = [*content.notes, f"objects with {' and '.join(mixed.ends)} are edges"]
    if mixed.references is None:
        return Documents(documents, notes)
    return node_link_graph(source, documents, mixed.references, notes)


def of_kind(
    kind: Kind, documents: Iterable[Document], ends: Pair, kept: frozenset[str]
) -> Iterator[Document]:
    """Count an unreadable line among the nodes, so that it is listed once."""
    for document in documents:
        value = document.value
        is_edge = isinstance(value, dict) and all(end_names(parts_of(value, kept)[0], ends) or [""])
        if is_edge == (kind == "edges"):
            yield document
