"""Roles for headers that declare none: finds ids, edge ends and types by column name.

A plain id column stays a property. Plain ids share one ID space, like ``:ID``. A file gets the
space of its label instead if an edge column names that label (``Person.id``), or if the ids of two
files overlap. The choice depends only on the files and options, so a resumed import repeats it.

Plain ids that are not unique, and that no edge needs, are mere properties.
"""

import re
import sqlite3
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final, NamedTuple

from kotoba_server.importer.model.columns import Column, Role
from kotoba_server.importer.model.headers import column_of
from kotoba_server.importer.model.notations import NULL_MARKERS
from kotoba_server.importer.model.role_names import (
    END_PAIRS,
    ID_WORDS,
    RARE_END_PAIRS,
    Pair,
    end_pairs,
    may_be_plain_id,
    type_word,
    word_of,
)
from kotoba_server.importer.model.sources import BadSource, Source
from kotoba_server.importer.planning.samples import Field, Sample, cells_of

__all__ = ["named_ends", "nouns_of", "with_roles"]

_YEAR: Final = re.compile(r"(1[5-9]|20)\d\d(\.0)?")
_NUMBER_OR_TIME: Final = re.compile(r"-?\d[\d.,:/TZAPM +-]*$|.*\b(1[5-9]|20)\d\d\b")
_DATE_OR_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d|\d\d?[./]\d\d?[./]\d{4}|\d\d?:\d\d")
_QUALIFIED_ID: Final = re.compile(r"(?i)([^\W\d]\w*)\.id(?:\.\d)?")


class _Plain(NamedTuple):
    field: Field
    column: Column

    @property
    def word(self) -> str:
        return word_of(self.column.name or "")

    @property
    def values(self) -> list[str]:
        return [str(cell) for cell in self.field.cells if cell not in (None, "")]


@dataclass(slots=True)
class _File:
    source: Source
    columns: list[_Plain]
    implied: dict[str, Column] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    id: _Plain | None = None
    """The id column of a node file, declared or plain."""
    space: str = ""

    def having(self, role: Role) -> list[_Plain]:
        return [one for one in self.columns if one.column.role == role]

    @property
    def by_word(self) -> dict[str, _Plain]:
        return {one.word: one for one in reversed(self.having("property"))}

    def named(self, *words: str) -> _Plain | None:
        """Return the property column with the first of ``words`` that is a name."""
        return next(filter(None, map(self.by_word.get, words)), None)

    @property
    def has_plain_id(self) -> bool:
        return self.id is not None and self.id.column.role != "id"

    @property
    def own_space(self) -> str:
        return next(iter(self.source.labels), self.source.path.name)


class _End(NamedTuple):
    file: _File
    role: Role
    plain: _Plain
    space: str
    """The space or label that the header names."""
    nodes: list[_File]
    """The files that it refers to, if the header names them."""

    @property
    def is_declared(self) -> bool:
        return self.plain.column.role == self.role

    def may_refer_to(self, file: _File) -> bool:
        return any(file is other for other in self.nodes) if self.nodes else not self.space


def with_roles(
    sources: Sequence[Source], samples: Sequence[Sample], *, has_foreign_keys: bool = False
) -> list[Source]:
    """Add the roles that plain headers imply. Raises BadSource."""
    files = [_file(source, sample) for source, sample in zip(sources, samples, strict=True)]
    nodes = [file for file in files if file.source.kind == "nodes"]
    edges = [file for file in files if file.source.kind == "edges"]
    for file in nodes:
        _find_id(file)
    if not edges:
        _drop_repeating_ids(nodes)
    nodes = [file for file in nodes if file.id is not None]
    ends = [end for file in edges for end in _ends(file, nodes)]
    _assign_spaces(nodes, ends)
    if not has_foreign_keys:
        _drop_unneeded_ids(nodes, ends)
        nodes = [file for file in nodes if file.id is not None]
        ends = [end._replace(nodes=[file for file in end.nodes if file.id]) for end in ends]
    for end in ends:
        _resolve(end, nodes)
    for file in edges:
        _find_type(file)
        _require_type(file, sources)
    return [
        replace(
            file.source,
            implied={**file.source.implied, **file.implied},
            id_space=None if file.id is None else file.space,
            has_optional_ids=file.has_plain_id
            and not has_foreign_keys
            and all(end.is_declared for end in ends if end.may_refer_to(file)),
            notes=(*file.source.notes, *file.notes),
        )
        for file in files
    ]


def nouns_of(source: Source) -> list[str]:
    """Return the words for a file's nodes: its labels, and its name in the singular."""
    stem = word_of(source.path.name.partition(".")[0]).rstrip("0123456789")
    singulars = (stem, stem.removesuffix("s"), re.sub("ies$", "y", stem))
    return [*map(word_of, source.labels), *singulars]


def named_ends(source: Source, sample: Sample) -> list[Field]:
    """Return the columns of an edge file that are declared its ends, or else best named as such."""
    return [end.field for end in next(_named_pairs(_file(source, sample)), ())]


def _file(source: Source, sample: Sample) -> _File:
    columns = []
    for one in sample.fields:
        try:
            columns.append(_Plain(one, column_of(source, one.text, one.key)))
        except BadSource:
            continue  # reading reports it, for the file or for the objects with this key
    file = _File(source, columns)
    for blank in file.having("blank"):
        _skip_unnamed(file, blank)
    return file


def _skip_unnamed(file: _File, blank: _Plain) -> None:
    """Ignore a leading column of row numbers, as pandas and R write. Refuse other values."""
    values, key = [value for value in blank.values if value.strip()], blank.field.key
    if not values:
        return
    before = file.columns[: file.columns.index(blank)]
    if all(one.column.role == "blank" for one in before) and all(map(str.isdecimal, values)):
        file.implied[key] = Column("ignore")
        file.notes.append(f"skipped column {key}, which numbers the rows (--map '{key}=id')")
        return
    path = file.source.path
    raise BadSource(
        f"{path}: column {key} has no name, but values such as {values[0][:40]!r}; add "
        f"--map '{path.name}:{key}=NAME' or --map '{path.name}:{key}=:IGNORE'"
    )


# Nodes


def _find_id(file: _File) -> None:
    if declared := file.having("id"):
        file.id, file.space = declared[0], declared[0].column.space
        return
    found = file.named(*ID_WORDS, *(f"{noun}id" for noun in nouns_of(file.source)))
    if found is None or found.column.is_list or not may_be_plain_id(str(found.column.name)):
        return
    name = found.field.text.strip()
    if file.source.columns.get(name) == name:  # `--map id=id` keeps a mere property
        return
    if any(isinstance(cell, (bool, list, dict)) for cell in found.field.cells):
        return
    file.id = found


def _drop_repeating_ids(nodes: Sequence[_File]) -> None:
    """Keep a plain id as a mere property if it repeats in the files of one label."""
    for space in {file.own_space for file in nodes}:
        files = [file for file in nodes if file.own_space == space and file.has_plain_id]
        for file in files if _has_repeats(files) else ():
            _drop_id(file)


def _drop_unneeded_ids(nodes: Sequence[_File], ends: Sequence[_End]) -> None:
    """Keep a plain id as a mere property if its space has duplicates, and no edge needs it."""
    declared = [file for file in nodes if not file.has_plain_id]
    groups: defaultdict[tuple[str, tuple[str, ...]], list[_File]] = defaultdict(list)
    for file in nodes:
        if file.has_plain_id:
            groups[file.space, file.source.labels].append(file)
    for (space, _), files in groups.items():
        referring = [end for end in ends if any(map(end.may_refer_to, files))]
        rivals = [file for file in nodes if file.id is not None and file.space == space]
        sampled = {name for file in files if file.id for name in file.id.values}
        is_used = any(not sampled.isdisjoint(end.plain.values) for end in referring)
        if (is_used or not ends) and not declared:  # The usual import needs no further pass.
            continue
        if _has_repeats(rivals) and not _is_needed(files, referring, declared):
            for file in files:
                _drop_id(file)


def _drop_id(file: _File) -> None:
    assert file.id is not None
    file.notes.append(f"{file.id.field.text.strip()} repeats, so it does not identify the nodes")
    file.implied.pop(file.id.field.key, None)
    file.id = None


def _has_repeats(files: Sequence[_File]) -> bool:
    """Compare the ids of all rows, in a temporary database that keeps memory flat."""
    with closing(sqlite3.connect("")) as seen:
        seen.execute("CREATE TABLE ids (id BLOB PRIMARY KEY) WITHOUT ROWID")
        try:
            seen.executemany("INSERT INTO ids VALUES (?)", zip(_all_ids(files)))
        except sqlite3.IntegrityError:
            return True
    return False


def _is_needed(files: Sequence[_File], ends: Sequence[_End], declared: Sequence[_File]) -> bool:
    """Return whether a plain end names ``files``, or any edge has an end that they define.

    Only a declared end prefers a declared id.
    """
    if any(end.nodes and not end.is_declared for end in ends):
        return True
    groups: defaultdict[str | None, list[_End]] = defaultdict(list)
    for end in ends:
        groups[end.space if end.is_declared else None].append(end)
    for space, group in groups.items():
        with closing(sqlite3.connect("")) as ids:
            ids.execute("CREATE TABLE ids (id BLOB PRIMARY KEY) WITHOUT ROWID")
            ids.executemany("INSERT OR IGNORE INTO ids VALUES (?)", zip(_all_ids(files)))
            taken = _all_ids([file for file in declared if file.space == space])
            ids.executemany("DELETE FROM ids WHERE id = ?", zip(taken))
            columns = (_all_names(end.file, end.plain) for end in group)
            for name in chain.from_iterable(columns):
                if ids.execute("SELECT 1 FROM ids WHERE id = ?", (name,)).fetchone():
                    return True
    return False


def _all_ids(files: Sequence[_File]) -> Iterator[bytes]:
    return chain.from_iterable(_all_names(file, file.id) for file in files if file.id)


def _all_names(file: _File, column: _Plain) -> Iterator[bytes]:
    """Yield the node names in all rows of a column."""
    for cell in cells_of(file.source, column.field.key):
        is_whole = isinstance(cell, float) and cell.is_integer()
        if cell is not None and (text := str(int(cell) if is_whole else cell).strip()):
            yield text.encode(errors="replace")


def _assign_spaces(nodes: Sequence[_File], ends: Sequence[_End]) -> None:
    plain = [file for file in nodes if file.has_plain_id]
    are_apart = _overlap([file for file in nodes if not file.space])
    if not ends and len({file.own_space for file in plain}) > 1:
        are_apart = are_apart or _has_repeats(plain)
    all_named = all(end.nodes for end in ends)
    for file in plain:
        assert file.id is not None
        is_named = any(file is other for end in ends for other in end.nodes)
        if are_apart or (is_named and all_named):
            file.space = file.own_space
        kind = file.id.column.kind or file.source.options.id_type
        file.implied[file.id.field.key] = replace(
            file.id.column, role="id", space=file.space, kind=kind
        )


def _overlap(nodes: Sequence[_File]) -> bool:
    """Return whether files with different labels share an id."""
    owners: dict[str, str] = {}
    return any(
        owners.setdefault(name, file.own_space) != file.own_space
        for file in nodes
        if file.id is not None
        for name in file.id.values
    )


# Edges


def _ends(file: _File, nodes: Sequence[_File]) -> list[_End]:
    roles: tuple[Role, Role] = ("start", "end")
    pair = _best_pair(file, nodes)
    ends = []
    for place, role in enumerate(roles):
        if declared := file.having(role):
            for one in declared:
                space = one.column.space
                ends.append(_End(file, role, one, space, _called(word_of(space), nodes)))
        elif pair and pair[place].column.role == "property":
            one = pair[place]
            qualified = _QUALIFIED_ID.fullmatch(one.column.name or "")
            space = qualified[1] if qualified else ""
            ends.append(_End(file, role, one, space, _referred_to(one, nodes)))
    return ends


def _best_pair(file: _File, nodes: Sequence[_File]) -> Sequence[_Plain]:
    """Choose the ends by name, unless those columns are a range and another pair has ids."""
    first, *others = *_named_pairs(file), _referring_pair(file, nodes)
    for pair in filter(None, others):
        if _is_range(first, pair, nodes) and all(_has_ids(end, nodes) for end in pair):
            start, end = (plain.field.text for plain in pair)
            file.notes.append(f"the ends are {start} and {end} (--map COLUMN=:START_ID)")
            return pair
    if first and any(map(_DATE_OR_TIME.match, first[0].values)) and _is_range(first, (), nodes):
        start, end = (plain.field.text for plain in first)
        file.notes.append(
            f"the ends {start} and {end} look like a period "
            "(--map COLUMN=:START_ID and --map COLUMN=:END_ID choose others)"
        )
    return first or next(_named_pairs(file, RARE_END_PAIRS), ())


def _is_range(pair: Sequence[_Plain], rivals: Sequence[_Plain], nodes: Sequence[_File]) -> bool:
    """Test whether ``from`` and ``to`` hold times or offsets. A year may be an id by chance."""
    if pair[0].word not in ("from", "start") or any(end.column.role != "property" for end in pair):
        return False
    values = [value for value in pair[0].values if value not in NULL_MARKERS]
    if all(map(_YEAR.fullmatch, values)):
        named = [file for rival in rivals for file in _referred_to(rival, nodes)]
        nodes = [file for file in nodes if all(file is not other for other in named)]
    return all(map(_NUMBER_OR_TIME.match, values)) and not _has_ids(pair[0], nodes)


def _has_ids(column: _Plain, nodes: Sequence[_File]) -> bool:
    names = {value.strip().encode(errors="replace") for value in column.values}
    return not names.isdisjoint(_all_ids(nodes))


def _named_pairs(file: _File, pairs: Sequence[Pair] = END_PAIRS) -> Iterator[Sequence[_Plain]]:
    starts, ends = file.having("start"), file.having("end")
    return end_pairs(file.by_word, pairs, next(iter(starts), None), next(iter(ends), None))


def _referring_pair(file: _File, nodes: Sequence[_File]) -> Sequence[_Plain]:
    """Return the ends, in the file's order, if exactly two columns are named like node ids."""
    found = [
        one
        for one in file.having("property")
        if _QUALIFIED_ID.fullmatch(one.column.name or "") or _referred_to(one, nodes)
    ]
    is_declared = file.having("start") or file.having("end")
    return found if len(found) == 2 and not is_declared else ()


def _referred_to(plain: _Plain, nodes: Sequence[_File]) -> list[_File]:
    """Find the nodes that a column such as ``Person.id``, ``person1Id`` or ``isbn`` names."""
    word = re.sub(r"\d?id\d?$", "id", plain.word)
    if word in ID_WORDS:
        return []
    called = _called(word.removesuffix("id"), nodes) if word.endswith("id") else []
    return called or [file for file in nodes if word and file.id and file.id.word == word]


def _called(noun: str, nodes: Sequence[_File]) -> list[_File]:
    labelled = [file for file in nodes if noun in map(word_of, file.source.labels)]
    return (labelled or [file for file in nodes if noun in nouns_of(file.source)]) if noun else []


def _resolve(end: _End, nodes: Sequence[_File]) -> None:
    """Give an end the space of the nodes that it refers to."""
    column = end.plain.column
    is_declared = end.is_declared
    candidates = end.nodes or ([] if end.space else nodes)
    spaces = {file.space for file in candidates}
    if is_declared and (
        not any(file.has_plain_id for file in candidates)
        or any(file.space == end.space for file in nodes)
    ):
        return
    if not spaces and not any(file.space or file.source.labels for file in nodes) and nodes:
        spaces = {""}
    if len(spaces) > 1:
        spaces = {_space_with(end, candidates, spaces)}
    space = next(iter(spaces), end.space)
    implied = replace(column, space=space) if is_declared else Column(end.role, space=space)
    end.file.implied[end.plain.field.key] = implied


def _space_with(end: _End, nodes: Sequence[_File], spaces: Collection[str]) -> str:
    """Choose the only space that has any of the end's sampled values."""
    values = set(end.plain.values)
    found = {file.space for file in nodes if file.id and not values.isdisjoint(file.id.values)}
    if len(found) == 1:
        return found.pop()
    if not found and end.is_declared:  # It may refer to the nodes of an earlier import.
        return end.space
    path, text = end.file.source.path, end.plain.field.text
    names = sorted(found or spaces)
    raise BadSource(
        f"{path}: column {text!r} could refer to {' or '.join(one or ':ID' for one in names)}, "
        f"which have separate ids; say which, for example "
        f"--map '{path.name}:{text}=:{end.role.upper()}_ID({names[-1]})'"
    )


def _find_type(file: _File) -> None:
    if file.source.labels or file.having("type"):
        return
    columns = file.by_word
    values = {word: column.values for word, column in columns.items()}
    is_mixed = file.source.mixed is not None
    word = type_word(values, is_mixed=is_mixed)
    if word == "relationtype" and "type" in columns and not is_mixed:
        kind, specific = columns["type"].field, columns[word].field
        if all(cells_of(file.source, specific.key)):
            file.notes.append(f"the type is in {specific.text} (--map '{kind.text}=:TYPE')")
        else:
            word = type_word({name: own for name, own in values.items() if name != word}) or word
    if word:
        file.implied[columns[word].field.key] = Column("type")


def _require_type(file: _File, sources: Sequence[Source]) -> None:
    """Refuse a JSON graph whose edges have no type, before its nodes are written."""
    source, roles = file.source, {column.role for column in file.implied.values()}
    has_type = source.labels or "type" in roles or file.having("type")
    if source.format != "json" or has_type or "start" not in roles or file.named("label"):
        return
    if any(other.kind == "nodes" and other.path == source.path for other in sources):
        path = source.path if source.part is None else f"{source.path}#{source.part}"
        raise BadSource(f"{source.path}: its edges have no type; add --edges TYPE={path}")
