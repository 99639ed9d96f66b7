"""``apoc.export``: writes a result or a graph to a file or into its own result."""

from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from pathlib import PurePosixPath
from typing import Final

from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.procedures.adjacency import ELEMENT_BYTES
from cluster_core.cypher.procedures.apoc.export_cypher import CypherFormat
from cluster_core.cypher.procedures.apoc.export_formats import (
    CsvFormat,
    Format,
    JsonFormat,
    TableFormat,
)
from cluster_core.cypher.procedures.apoc.export_graphml import GraphMlFormat
from cluster_core.cypher.procedures.apoc.inner_statements import results
from cluster_core.cypher.procedures.arguments import (
    elements_of,
    flag_option,
    integer_option,
    option,
    present,
)
from cluster_core.cypher.procedures.census import sampled
from cluster_core.cypher.procedures.signatures import Invocation, Pages, built_in
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.semantics.sizes import require_room, weight
from cluster_core.cypher.statements import Table
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Element, Kind, Node, Path, Relationship
from cluster_core.files.errors import Unwritable
from cluster_core.files.locations import name_of

__all__ = ["TABLE"]

_Texts = AsyncGenerator[str | None]
"""The text of an export, piece by piece. None separates the sections of a Cypher script."""
_Kind = type[CsvFormat | JsonFormat | CypherFormat | GraphMlFormat]
_Elements = AsyncGenerator[Sequence[Element]]
_WRITTEN_AT_A_TIME: Final = 256 << 10
_KEY_BYTES: Final = 100
_PAGE: Final = 500
_SECTIONS: Final = {
    "schema": "schemaStatements",
    "nodes": "nodeStatements",
    "relationships": "relationshipStatements",
    "cleanup": "cleanupStatements",
}
"""For ``separateFiles``: the part of a file's name, and the output."""


def _elements_in(value: Datum) -> Iterator[Element]:
    if isinstance(value, Element):
        yield value
    elif type(value) is Path:
        yield from (*value.nodes, *value.relationships)
    elif type(value) in (list, dict):
        for item in value.values() if type(value) is dict else value:
            yield from _elements_in(item)


def _ends_in(value: Datum) -> Iterator[Element]:
    """Yield the ends of the relationships in ``value``."""
    for element in _elements_in(value):
        if isinstance(element, Relationship):
            yield from (element.source, element.target)


class _Export:
    """One call. Its sources yield the text row by row."""

    def __init__(self, call: Invocation, kind: _Kind, config: Datum) -> None:
        self._call = call
        self._config = config
        self._format: Format = kind(call.functions, config)
        self._outputs = _outputs(kind)
        self._batch_size = integer_option(config, "batchSize", 20_000)
        self._is_split = kind is CypherFormat and flag_option(config, "separateFiles", False)
        self._begin_s = call.store.steady_s()
        self._source = ""
        self._rows = self._batches = 0
        of_csv = ("bulkImport",) if kind is CsvFormat else ()
        for name in (*of_csv, "compression"):
            if (config or {}).get(name) not in (None, False, "NONE"):
                raise argument_error(f"the option `{name}` is not supported: use `kotoba export`")

    def query(self, text: Datum) -> _Texts:
        parameters = option(self._config, "params", Kind.MAP, {})
        parts = results(self._call, present(text, "query"), parameters)
        if isinstance(self._format, TableFormat):
            return self._table(self._format, parts)
        return self._listed("statement", partial(self._elements_of, parts))

    async def _table(self, table: TableFormat, parts: AsyncGenerator[Table]) -> _Texts:
        async with aclosing(parts):
            async for part in parts:
                if not self._source:
                    self._source = f"statement: cols({len(part.columns)})"
                    yield table.begin_rows(part.columns)
                await self._call.load(_ends_in(part.rows))
                for row in part.rows:
                    yield await self._counted(table.row(row))
        yield self._format.end()

    async def _elements_of(self, parts: AsyncGenerator[Table]) -> list[Element]:
        call, found = self._call, dict[Element, None]()
        with_ends = flag_option(self._config, "nodesOfRelationships", False)
        async with aclosing(parts):
            async for part in parts:
                elements = [*_elements_in(part.rows), *_ends_in(part.rows if with_ends else ())]
                await call.load(it for it in elements if it not in found)
                for element in elements:
                    if element not in found:
                        found[element] = None
                        call.keep(2 * ELEMENT_BYTES + weight(element.current_properties()))
                    await call.spend(3)
        return list(found)

    def all(self) -> _Texts:
        return self._graph("database", lambda of: sampled(self._call, Search(of)))

    def data(self, nodes: Datum, relationships: Datum, noun: str = "data") -> _Texts:
        async def find() -> list[Element]:
            found = await elements_of(self._call, "nodes", nodes)
            found += await elements_of(self._call, "edges", relationships)
            return found if isinstance(self._format, TableFormat) else list(dict.fromkeys(found))

        return self._listed(noun, find)

    def graph(self, graph: Datum) -> _Texts:
        return self.data(present(graph, "graph").get("nodes"), graph.get("relationships"), "graph")

    async def schema(self) -> _Texts:
        assert isinstance(self._format, CypherFormat)
        ((nodes, edges),) = await self._call.rows_of("RETURN COUNT { () }, COUNT { ()-->() }")
        self._source = f"database: nodes({nodes}), rels({edges})"
        self._format.use_schema(await self._call.store.indexes(), is_whole=True)
        yield self._format.begin_graph([], [])

    def _listed(self, noun: str, find: Callable[[], Awaitable[list[Element]]]) -> _Texts:
        found: list[Element] | None = None

        async def pages(of: Of) -> _Elements:
            nonlocal found
            found = await find() if found is None else found
            for begin in range(0, len(found), _PAGE):
                page = found[begin : begin + _PAGE]
                yield [it for it in page if isinstance(it, Node) == (of == "nodes")]

        return self._graph(noun, pages)

    async def _graph(self, noun: str, pages_of: Callable[[Of], _Elements]) -> _Texts:
        """A first pass finds the keys, which a header needs, and the counts."""
        call, writer, kinds = self._call, self._format, tuple[Of, Of](("nodes", "edges"))
        if isinstance(writer, CypherFormat):
            writer.use_schema(await call.store.indexes(), is_whole=noun == "database")
        keys, counts = {of: set[Datum]() for of in kinds}, dict.fromkeys(kinds, 0)
        for of in kinds:
            async with aclosing(pages_of(of)) as pages:
                async for page in pages:
                    known, counts[of] = len(keys[of]), counts[of] + len(page)
                    keys[of].update(*map(writer.keys_of, page))
                    call.keep(_KEY_BYTES * (len(keys[of]) - known))
                    await call.spend(5 * len(page))
        self._source = f"{noun}: nodes({counts['nodes']}), rels({counts['edges']})"
        yield writer.begin_graph(*map(sorted, keys.values()))
        for of in kinds:
            yield None
            async with aclosing(pages_of(of)) as pages:
                async for page in pages:
                    await call.load(_ends_in(list(page)))
                    for element in page:
                        yield await self._counted(writer.element(element))
            yield writer.middle() if of == "nodes" else writer.end()
        yield None
        for statement in writer.clean_up() if isinstance(writer, CypherFormat) else ():
            await call.spend(20)
            yield statement

    async def _counted(self, text: str) -> str:
        self._rows += 1
        await self._call.spend(20 + len(text) // 8)
        return text

    async def to_result(self, texts: _Texts, *, in_batches: bool) -> Pages:
        """Yield a record for each batch of rows, or one for all."""
        names = list(_SECTIONS.values()) if self._is_split else []
        names = names or ["data" if "data" in self._outputs else "cypherStatements"]
        parts: dict[str, list[str]] = {name: [] for name in names}
        size, counts = 0, self._format.counts.copy()
        async for text in texts:
            if text is None:
                names = names[1:] or names
                continue
            end = self._batch_size * (self._batches + 1) if in_batches else 0
            if 0 < end < self._rows:
                yield [self._record(counts, parts, is_done=False)]
                self._call.keep(-size)
                parts, size = {name: [] for name in parts}, 0
            if not self._rows % (self._batch_size or 1):
                counts = self._format.counts.copy()
            parts[names[0]].append(text)
            require_room(size := size + len(text))
            self._call.keep(len(text))
        yield [self._record(self._format.counts, parts, is_done=True)]

    async def to_file(self, texts: _Texts, file: str) -> Pages:
        call, suffix = self._call, PurePosixPath(file).suffix
        call.store.authorize(Requirements(("write",)))
        split = [f"{file.removesuffix(suffix)}.{section}{suffix}" for section in _SECTIONS]
        for name in split if self._is_split else [file]:
            try:
                async with aclosing(_joined(texts, is_section=self._is_split)) as chunks:
                    await call.store.write_file(name, chunks)
            except Unwritable as error:
                message = f"cannot write {name_of(name)}: {error}"
                raise CypherError("ExternalResourceFailed", "UnwritableFile", message) from None
        yield [self._record(self._format.counts, {"file": [file]}, is_done=True)]

    def _record(
        self, counts: Counter[str], texts: dict[str, list[str]], *, is_done: bool
    ) -> list[Datum]:
        self._batches += 1
        values = {
            **{name: "".join(parts) for name, parts in texts.items()},
            **{name: counts[name] for name in ("nodes", "relationships", "properties")},
            "source": self._source,
            "format": self._format.name,
            "done": is_done,
            "batchSize": self._batch_size,
            "batches": self._batches,
            "time": int(1000 * (self._call.store.steady_s() - self._begin_s)),
            "rows": self._rows if is_done else self._batch_size * self._batches,
        }
        return list(map(values.get, self._outputs))


async def _joined(texts: _Texts, *, is_section: bool) -> AsyncGenerator[str]:
    """Yield the rest of the text, or its next section, in long chunks."""
    parts: list[str] = []
    size = 0
    async for text in texts:
        if text is None and is_section:
            break
        parts.append(text or "")
        if (size := size + len(parts[-1])) >= _WRITTEN_AT_A_TIME:
            yield "".join(parts)
            parts, size = [], 0
    yield "".join(parts)


async def _export(
    kind: _Kind, source: Callable[..., _Texts], call: Invocation, *arguments: Datum
) -> Pages:
    *inputs, file, config = arguments
    streams = flag_option(config, "stream", flag_option(config, "streamStatements", False))
    if not (file or streams or kind is CypherFormat):
        raise argument_error("give a file, or the option {stream: true}")
    if source is _Export.schema:
        config = {**(config or {}), "separateFiles": False}
    export = _Export(call, kind, config)
    async with aclosing(source(export, *inputs)) as texts:
        pages = export.to_file(texts, file) if file else export.to_result(texts, in_batches=streams)
        async with aclosing(pages):
            async for page in pages:
                yield page


def _outputs(kind: _Kind) -> dict[str, Kind]:
    progress = {
        **dict.fromkeys(("file", "source", "format"), Kind.STRING),
        **dict.fromkeys(("nodes", "relationships", "properties", "time", "rows"), Kind.INTEGER),
        **dict.fromkeys(("batchSize", "batches"), Kind.INTEGER),
    }
    if kind is not CypherFormat:
        return {**progress, "done": Kind.BOOLEAN, "data": Kind.ANY}
    texts = (f"{it}Statements" for it in ("cypher", "node", "relationship", "schema", "cleanup"))
    first = {"file": Kind.STRING, "batches": Kind.INTEGER}
    return {**first, **progress, **dict.fromkeys(texts, Kind.ANY)}


_FORMATS: Final[dict[_Kind, str]] = {
    CsvFormat: "CSV",
    JsonFormat: "JSON",
    CypherFormat: "Cypher",
    GraphMlFormat: "GraphML",
}
_SOURCES: Final[tuple[tuple[Callable[..., _Texts], dict[str, Kind], str], ...]] = (
    (_Export.query, {"query": Kind.STRING}, "the result of a statement that only reads"),
    (_Export.all, {}, "the whole graph"),
    (_Export.data, {"nodes": Kind.LIST, "rels": Kind.LIST}, "nodes and relationships"),
    (_Export.graph, {"graph": Kind.MAP}, "the `nodes` and `relationships` of a map"),
    (_Export.schema, {}, "the indexes and constraints"),
)

TABLE: Final = tuple(
    built_in(
        f"apoc.export.{kind.name}.{source.__name__}",
        {**takes, "file": Kind.STRING, "config": Kind.MAP},
        _outputs(kind),
        partial(_export, kind, source),
        f"Exports {what} as {title}.",
        *(("", {}) if kind is CypherFormat else ({},)),
        also_needs=SCHEMA_LISTINGS if kind is CypherFormat else (),
    )
    for kind, title in _FORMATS.items()
    for source, takes, what in _SOURCES
    if source is not _Export.schema or kind is CypherFormat
)
