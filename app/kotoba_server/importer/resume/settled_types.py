"""Settles the inferred types against what is already stored, before any write.

==================================  ==============================================================
A file was begun                    It keeps the types that the ledger has, since a chunk that is
                                    sent again must be the same.
The import began without inference  All its files stay text.
It began under ``--infer-types``,   It is refused, since those types are unknown.
and the ledger has no types
The label has the property as text  The column stays text, except under ``--infer-types``.
The label has it as numbers         Each value that is a number becomes one, also in an :ID column
                                    or a key of ``--update`` that states no type.
The label has it as booleans        Each true, false, yes or no becomes one.
A unique index makes it a key       Like a key of the command, it needs plain integers.
==================================  ==============================================================
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache
from typing import Any, Final, get_args

import orjson

from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.ledger import Begun, Ledger
from kotoba_server.importer.model.columns import NUMBER_OR_TEXT, Column
from kotoba_server.importer.model.headers import is_typed
from kotoba_server.importer.model.sources import Evidence, Kind, Precedent, Source
from kotoba_server.importer.planning.derived import (
    Identified,
    Input,
    file_of,
    in_loading_order,
    title_of,
)
from kotoba_server.importer.planning.inference import declared_precedents
from kotoba_server.importer.planning.merge_keys import MergeKeys
from kotoba_server.importer.planning.missing_nodes import (
    PLAIN_INT,
    MissingNodes,
    refuse_floats_as_ids,
)
from kotoba_server.importer.planning.precedents import KEY_KINDS, following, precedent_in
from kotoba_server.importer.planning.samples import (
    labels_of,
    named_columns,
    sample_of,
    sampled_columns,
)
from kotoba_server.importer.resume.graph_checks import GraphChecks

__all__ = ["SettledTypes"]

_RESUMED: Final = "the import began with that type"
_UNKNOWN_TYPES: Final = (
    "an earlier release began this import with --infer-types, and may have chosen other types. "
    "Finish it with the kotoba command of that release, or delete the state file and add --update"
)
_ID_PRECEDENTS: Final[dict[str | None, Precedent | None]] = {
    NUMBER_OR_TEXT: "float",
    **{
        kind: precedent
        for precedent, key_kind in KEY_KINDS.items()
        for kind in (precedent, key_kind)
    },
}
"""The precedent that an inferred column of each type sets, unless it is text."""
_LABELS_MAX: Final = 100
"""The labels of one file that are looked up in the graph."""


class SettledTypes:
    """The types of one command. ``graph`` is None for a bulk load, which starts empty."""

    def __init__(
        self,
        graph: GraphChecks | None,
        ledger: Ledger,
        keys: MergeKeys,
        note: Callable[[str], None],
    ) -> None:
        self._graph = graph
        self._ledger = ledger
        self._note = note
        self._keys = keys
        self._stored: dict[tuple[Kind, str, str], list[Any]] = {
            (kind, label, str(column.name)): ["0"]
            for kind in get_args(Kind)
            for label, columns in keys.of(kind).items()
            for column in columns
            if column.kind == "string"
        }
        """Sampled values, by label and property. A key that is declared as text counts as such."""

    async def settle(
        self, planned: Sequence[Identified], derive: Callable[[Sequence[Source]], list[Input]]
    ) -> list[Identified]:
        """Return the inputs with their final types. ``derive`` makes them from their files."""
        begun = self._begun(planned)
        files = [
            (one.input, record)
            for one, record in zip(planned, begun, strict=True)
            if isinstance(one.input, Source)
        ]
        sources = await self._settled_files(files)
        inputs = in_loading_order(derive(sources))
        unsettled = []
        for one, record in zip(inputs, begun, strict=True):
            if not isinstance(one, MissingNodes):
                continue
            if record is not None and record.types is not None:
                one.id_kind = orjson.loads(record.types)
            elif record is None and _infers_ids(file_of(one)):
                unsettled.append(one)
        every = [one for one in inputs if isinstance(one, MissingNodes)]
        await self._settle_ids(unsettled, every, sources)
        refuse_floats_as_ids(every)
        return [
            one._replace(input=settled, types=_types_of(settled))
            for one, settled in zip(planned, inputs, strict=True)
        ]

    def _begun(self, planned: Sequence[Identified]) -> list[Begun | None]:
        """Look up the inputs. An unfinished import without types has begun them all."""
        records = [self._ledger.files.begun(one.identity) for one in planned]
        untyped = [record for record in records if record is not None and record.types is None]
        if any(self._ledger.is_unfinished_bulk_load or not record.done for record in untyped):
            if any(file_of(one.input).options.infer_types for one in planned):
                raise CommandFailed(_UNKNOWN_TYPES, exit_code=2)
            return [record or Begun(done=False, types=None) for record in records]
        return records

    async def _settled_files(self, files: Sequence[tuple[Source, Begun | None]]) -> list[Source]:
        settled = []
        for source, record in files:
            if record is None or (record.types is None and source.options.infer_types):
                settled.append(await self._following_graph(self._with_keys(source)))
            elif record.types is None:
                as_text = replace(source, inferred={}, advice=())
                settled.append(self._noted(source, as_text, _RESUMED))
            else:
                settled.append(self._as_recorded(self._with_keys(source), record.types))
        return settled

    def _with_keys(self, source: Source) -> Source:
        """Mark the keys of ``--update``. Under a typed header, let them and the IDs follow the
        graph, unless they state a type.
        """
        has_keys = bool(self._keys.of(source.kind))
        if self._graph is None or not (has_keys or source.kind == "nodes"):
            return source
        columns = dict(source.inferred)
        labels = source.row_labels
        if source.format == "csv" and source.options.infer_types is None:
            sample = sample_of(source)
            labels = labels or (labels_of(source, sample) if has_keys else labels)
            named = named_columns(source, sample) if sample.is_text else ()
            columns |= {field.key: column for field, column in named if column.kind is None}
        names = self._keys.names(source.kind, labels)
        marked = {key: replace(one, is_merge_key=one.name in names) for key, one in columns.items()}
        keys = {key: column for key, column in marked.items() if column.is_key}
        return replace(source, inferred={**source.inferred, **keys})

    def _as_recorded(self, source: Source, types: str) -> Source:
        chosen = orjson.loads(types)
        if source.options.infer_types is False and any(kind for kind, *_ in chosen.values()):
            raise CommandFailed(
                f"{title_of(source)}: its import has stored numbers or booleans. Leave out "
                "--no-infer-types, or add --update to merge the files into the graph, or --again "
                "for a second copy",
                exit_code=2,
            )
        inferred = {}
        for key, column in source.inferred.items():
            kind, decimal, order, keeps_zeros = chosen.get(key, (None, None, None, False))
            notation = column.notation._replace(
                decimal=decimal, date_order=order, keeps_zeros=keeps_zeros
            )
            inferred[key] = replace(column, kind=kind, notation=notation)
        return self._noted(source, replace(source, inferred=inferred), _RESUMED)

    async def _following_graph(self, source: Source) -> Source:
        names = {str(column.name) for column in source.inferred.values()}
        keys = {str(column.name) for column in source.inferred.values() if column.is_key}
        labels = source.row_labels or (labels_of(source, sample_of(source)) if names else ())
        stored = await self._precedents(source.kind, labels, names, keys)
        inferred, unstored = {}, {}
        for key, column in source.inferred.items():
            precedent, evidence = stored.get(str(column.name)), source.evidence.get(key, Evidence())
            inferred[key] = following(column, evidence, precedent, source.options)
            if precedent is None:
                unstored[key] = inferred[key]
        keyed = replace(source, inferred={**source.inferred, **unstored})
        self._noted(source, keyed, "only plain integers are inferred in a key")
        return self._noted(keyed, replace(source, inferred=inferred), "the graph has that type")

    async def _precedents(
        self, kind: Kind, labels: Iterable[str], names: set[str], keys: set[str]
    ) -> dict[str, Precedent | None]:
        values = defaultdict[str, list[Any]](list)
        for label in sorted(labels)[:_LABELS_MAX]:
            unknown = {name for name in names if (kind, label, name) not in self._stored}
            found = await self._graph.values_of(kind, label, unknown) if self._graph else {}
            if found is None:
                self._note(f"could not check the types that the graph has for {label or kind}")
            for name in names:
                values[name] += self._stored.setdefault(
                    (kind, label, name), (found or {}).get(name, [])
                )
        return {name: precedent_in(own, is_key=name in keys) for name, own in values.items()}

    def _noted(self, planned: Source, settled: Source, why: str) -> Source:
        """Tell the user of the types that differ from the printed plan."""
        changes = defaultdict[str, list[str]](list)
        for key, column in planned.inferred.items():
            kind = settled.inferred[key].kind if key in settled.inferred else None
            if kind != column.kind:
                changes[kind or "text"].append(str(column.name))
        for kind, names in changes.items():
            self._note(
                f"{title_of(planned)}: importing {', '.join(names)} as {kind}, because {why}"
            )
        return settled

    async def _settle_ids(
        self,
        unsettled: Sequence[MissingNodes],
        every: Sequence[MissingNodes],
        sources: Sequence[Source],
    ) -> None:
        """Give the created nodes of a label one type of ID: that of its other nodes, if any."""
        labels = {one: one.labels() for one in every} if unsettled else {}
        are_integers = cache(MissingNodes.has_only_integers)
        for one in unsettled:
            precedent = _id_precedent(sources, labels[one])
            if precedent is None:
                precedent = (await self._precedents("nodes", labels[one], {"id"}, {"id"}))["id"]
            if file_of(one).options.infer_types:  # It overrules a precedent of text.
                one.id_kind = KEY_KINDS.get(precedent, one.id_kind)
            elif precedent is not None:
                one.id_kind = KEY_KINDS.get(precedent)
            else:
                peers = [other for other in every if not labels[one].isdisjoint(labels[other])]
                may_be = all(_may_have_numeric_ends(file_of(other)) for other in peers)
                one.id_kind = PLAIN_INT if may_be and all(map(are_integers, peers)) else None


def _infers_ids(source: Source) -> bool:
    return source.options.infer_types is not False and source.options.id_type is None


def _id_precedent(sources: Sequence[Source], labels: set[str]) -> Precedent | None:
    """Return the type of the property ``id`` in the node files with one of these labels."""
    for source in (source for source in sources if source.kind == "nodes"):
        if labels.isdisjoint(labels_of(source, sample := sample_of(source))):
            continue
        if own := next((one for one in source.inferred.values() if one.name == "id"), None):
            return _ID_PRECEDENTS.get(own.kind, "string")
        if declared := declared_precedents([(source, sample)]).get("id"):
            return declared
    return None


def _may_have_numeric_ends(source: Source) -> bool:
    """A typed header keeps text, and so does a format that could have had numbers instead."""
    sample = sample_of(source)
    if not sample.fields:
        return source.format in ("edgelist", "mtx")
    if sample.is_text:
        return not is_typed(one.text for one in sample.fields)
    ends = (
        one for one, column in sampled_columns(source, sample) if column.role in ("start", "end")
    )
    return not any(isinstance(cell, str) for one in ends for cell in one.cells)


def _types_of(input: Input) -> str | None:
    """Return what the ledger keeps of an input's types."""
    if file_of(input).options.infer_types is False:
        return None
    if isinstance(input, MissingNodes):
        return orjson.dumps(input.id_kind).decode()
    columns = input.inferred if isinstance(input, Source) else {}
    return orjson.dumps({key: _choice(column) for key, column in columns.items()}).decode()


def _choice(column: Column) -> tuple[str | None, str | None, str | None, bool]:
    notation = column.notation
    return column.kind, notation.decimal, notation.date_order, notation.keeps_zeros
