"""ArangoDB's files: an edge names its ends by document handles, such as ``towns/a``.

A handle is a collection and a ``_key``. A node file may have only the keys, so its collection is
found by its label or name, or else by its keys. The handles become the IDs, in one ID space, since
one column of ends may refer to several collections.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.role_names import word_of
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.plain_headers import named_ends
from kotoba_server.importer.planning.samples import Field, Sample, cells_of

__all__ = ["with_document_handles"]

_HANDLE: Final = re.compile(r"([^/]+)/([^/]+)")
_DUMP_SUFFIX: Final = re.compile(r"_[0-9a-f]{32}$")
_COLLECTIONS_MAX: Final = 2_048


class _File(NamedTuple):
    place: int
    source: Source
    fields: Sequence[Field]

    def named(self, text: str) -> Field | None:
        return next((field for field in self.fields if field.text.strip() == text), None)

    def declared_ids(self) -> Iterator[Field]:
        for field in self.fields:
            with suppress(BadSource):  # Reading reports it.
                if column_of(self.source, field.text, field.key).role == "id":
                    yield field


_Ends = Sequence[tuple[Source, Field]]


def with_document_handles(sources: Sequence[Source], samples: Sequence[Sample]) -> list[Source]:
    """Identify nodes by their handles, if edges refer to those. Raises BadSource."""
    files = [_File(place, source, samples[place].fields) for place, source in enumerate(sources)]
    ends = [
        (file.source, field)
        for file in files
        if file.source.kind == "edges"
        for field in named_ends(file.source, samples[file.place])
        if field.text.strip() in ("_from", "_to") and _has_handles(field)
    ]
    planned = list(sources)
    nodes = [file for file in files if file.source.kind == "nodes"]
    keyed = [(file, key) for file in nodes if ends and (key := _bare_key(file))]
    if not keyed:
        return planned
    collections = _collections(ends)
    unclaimed = collections.difference(*(_named_by(file, collections) for file in nodes))
    for file, key in keyed:
        found = _named_by(file, collections) or unclaimed & _collections(ends, key)
        if len(found) > 1:
            raise BadSource(
                f"{file.source.path}: it could be the collection {' or '.join(sorted(found))}; "
                f"name the file after it, or write --nodes {min(found)}={file.source.path}"
            )
        if found:
            planned[file.place] = _in_collection(file.source, key, found.pop())
    return planned


def _handles(cells: Iterable[Any]) -> Iterator[re.Match[str]]:
    return filter(
        None, (_HANDLE.fullmatch(cell.strip()) for cell in cells if isinstance(cell, str))
    )


def _has_handles(field: Field) -> bool:
    return any(_handles(field.cells))


def _bare_key(file: _File) -> Field | None:
    """Return the column ``_key``, unless another is declared the ID, or the ID is a handle."""
    key, declared = file.named("_key"), list(file.declared_ids())
    ids = declared or [field for field in file.fields if word_of(field.text) == "id"][:1]
    if key is None or declared not in ([], [key]) or any(map(_has_handles, ids)):
        return None
    return key


def _collections(ends: _Ends, key: Field | None = None) -> set[str]:
    """Return the collections of all ends, or of those that have a sampled value of ``key``."""
    keys = None if key is None else {str(cell).strip() for cell in key.cells}
    found: set[str] = set()
    for source, field in ends:
        for handle in _handles(cells_of(source, field.key)):
            if (keys is None or handle[2] in keys) and len(found) < _COLLECTIONS_MAX:
                found.add(handle[1])
    return found


def _named_by(file: _File, collections: set[str]) -> set[str]:
    """Return the collection that a file's ``_id``, its label or its name gives."""
    if (ids := file.named("_id")) and _has_handles(ids):
        return {handle[1] for handle in _handles(ids.cells)}
    names = *file.source.labels, _DUMP_SUFFIX.sub("", file.source.path.name.partition(".")[0])
    if exact := next(filter(collections.__contains__, names), None):
        return {exact}
    nouns = set(map(_singular, names))
    return {collection for collection in collections if _singular(collection) in nouns}


def _singular(name: str) -> str:
    return re.sub("ies$", "y", word_of(name)).removesuffix("s")


def _in_collection(source: Source, key: Field, collection: str) -> Source:
    column = replace(column_of(source, key.text, key.key), role="id", prefix=f"{collection}/")
    note = f"ArangoDB collection {collection!r}"
    return replace(source, implied={**source.implied, key.key: column}, notes=(*source.notes, note))
