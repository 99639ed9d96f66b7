"""``apoc.export``: writes a result or a graph as CSV or JSON, to a file or into its own result."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final

from cluster_core.cypher.errors import CypherError, argument_error
from cluster_core.cypher.procedures.apoc.dynamic import results
from cluster_core.cypher.procedures.apoc.export_formats import CsvFormat, Format, JsonFormat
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
from cluster_core.cypher.sizes import require_room
from cluster_core.cypher.store import Of, Search
from cluster_core.cypher.values import Datum, Element, Kind, Path, Relationship
from cluster_core.files.errors import Unwritable
from cluster_core.files.locations import name_of

__all__ = ["TABLE"]

_Texts = AsyncGenerator[str, None]
_WRITTEN_AT_A_TIME: Final = 256 << 10
_KEY_BYTES: Final = 100


def _ends_in(value: Datum) -> Iterator[Element]:
    """Yield the ends of the relationships in ``value``."""
    if type(value) is Relationship:
        yield from (value.source, value.target)
    elif type(value) is Path:
        yield from _ends_in(value.relationships)
    elif type(value) in (list, dict):
        for item in value.values() if type(value) is dict else value:
            yield from _ends_in(item)


class _Export:
    """One call. Its sources yield the text row by row."""

    def __init__(self, call: Invocation, kind: type[CsvFormat | JsonFormat], config: Datum) -> None:
        self._call = call
        self._config = config
        self._format: Format = kind(call.functions, config)
        self._batch_size = integer_option(config, "batchSize", 20_000)
        self._begin_s = call.store.steady_s()
        self._source = ""
        self._rows = self._batches = 0
        of_csv = ("bulkImport", "useTypes") if kind is CsvFormat else ()
        for name in (*of_csv, "compression"):
            if (config or {}).get(name) not in (None, False, "NONE"):
                raise argument_error(f"the option `{name}` is not supported: use `kotoba export`")

    async def query(self, text: Datum) -> _Texts:
        call, parameters = self._call, option(self._config, "params", Kind.MAP, {})
        async with aclosing(results(call, present(text, "query"), parameters)) as parts:
            async for part in parts:
                if not self._source:
                    self._source = f"statement: cols({len(part.columns)})"
                    yield self._format.begin_rows(part.columns)
                await call.load(_ends_in(part.rows))
                for row in part.rows:
                    yield await self._counted(self._format.row(row))
        yield self._format.end()

    def all(self) -> _Texts:
        return self._graph("database", lambda of: sampled(self._call, Search(of)))

    def data(self, nodes: Datum, relationships: Datum, noun: str = "data") -> _Texts:
        async def pages(of: Of) -> AsyncGenerator[Sequence[Element], None]:
            yield await elements_of(self._call, of, nodes if of == "nodes" else relationships)

        return self._graph(noun, pages)

    def graph(self, graph: Datum) -> _Texts:
        return self.data(present(graph, "graph").get("nodes"), graph.get("relationships"), "graph")

    async def _graph(
        self, noun: str, pages_of: Callable[[Of], AsyncGenerator[Sequence[Element], None]]
    ) -> _Texts:
        """A first pass finds the keys, which the header of CSV needs, and the counts."""
        call, kinds = self._call, tuple[Of, Of](("nodes", "edges"))
        keys, counts = {of: set[str]() for of in kinds}, dict.fromkeys(kinds, 0)
        for of in kinds:
            async with aclosing(pages_of(of)) as pages:
                async for page in pages:
                    known, counts[of] = len(keys[of]), counts[of] + len(page)
                    keys[of].update(*(element.current_properties() for element in page))
                    call.keep(_KEY_BYTES * (len(keys[of]) - known))
        self._source = f"{noun}: nodes({counts['nodes']}), rels({counts['edges']})"
        yield self._format.begin_graph(*map(sorted, keys.values()))
        for of in kinds:
            async with aclosing(pages_of(of)) as pages:
                async for page in pages:
                    await call.load(_ends_in(list(page)))
                    for element in page:
                        yield await self._counted(self._format.element(element))
            yield self._format.middle() if of == "nodes" else self._format.end()

    async def _counted(self, text: str) -> str:
        self._rows += 1
        await self._call.spend(20 + len(text) // 8)
        return text

    async def to_result(self, texts: _Texts) -> Pages:
        """Yield a record for each batch of rows."""
        parts: list[str] = []
        size = 0
        async for text in texts:
            if 0 < self._batch_size * (self._batches + 1) < self._rows:
                yield [self._record(None, "".join(parts), is_done=False)]
                self._call.keep(-size)
                parts, size = [], 0
            parts.append(text)
            require_room(size := size + len(text))
            self._call.keep(len(text))
        yield [self._record(None, "".join(parts), is_done=True)]

    async def to_file(self, texts: _Texts, file: str) -> Pages:
        call = self._call
        call.store.authorize(Requirements(("write",)))
        try:
            async with aclosing(_joined(texts)) as chunks:
                await call.store.write_file(file, chunks)
        except Unwritable as error:
            message = f"cannot write {name_of(file)}: {error}"
            raise CypherError("ExternalResourceFailed", "UnwritableFile", message) from None
        yield [self._record(file, None, is_done=True)]

    def _record(self, file: str | None, data: str | None, *, is_done: bool) -> list[Datum]:
        self._batches += 1
        counts = (self._format.counts[name] for name in ("nodes", "relationships", "properties"))
        elapsed_ms = int(1000 * (self._call.store.steady_s() - self._begin_s))
        rows = self._rows if is_done else self._batch_size * self._batches
        progress = elapsed_ms, rows, self._batch_size, self._batches, is_done
        return [file, self._source, self._format.name, *counts, *progress, data]


async def _joined(texts: _Texts) -> _Texts:
    parts: list[str] = []
    size = 0
    async for text in texts:
        parts.append(text)
        if (size := size + len(text)) >= _WRITTEN_AT_A_TIME:
            yield "".join(parts)
            parts, size = [], 0
    yield "".join(parts)


async def _export(
    kind: type[CsvFormat | JsonFormat],
    source: Callable[..., _Texts],
    call: Invocation,
    *arguments: Datum,
) -> Pages:
    *inputs, file, config = arguments
    if not (file or flag_option(config, "stream", flag_option(config, "streamStatements", False))):
        raise argument_error("give a file, or the option {stream: true}")
    export = _Export(call, kind, config)
    async with aclosing(source(export, *inputs)) as texts:
        pages = export.to_file(texts, file) if file else export.to_result(texts)
        async with aclosing(pages):
            async for page in pages:
                yield page


_PROGRESS: Final = {
    **dict.fromkeys(("file", "source", "format"), Kind.STRING),
    **dict.fromkeys(("nodes", "relationships", "properties", "time", "rows"), Kind.INTEGER),
    **dict.fromkeys(("batchSize", "batches"), Kind.INTEGER),
    "done": Kind.BOOLEAN,
    "data": Kind.ANY,
}
_SOURCES: Final[tuple[tuple[Callable[..., _Texts], dict[str, Kind], str], ...]] = (
    (_Export.query, {"query": Kind.STRING}, "the result of a statement that only reads"),
    (_Export.all, {}, "the whole graph"),
    (_Export.data, {"nodes": Kind.LIST, "rels": Kind.LIST}, "nodes and relationships"),
    (_Export.graph, {"graph": Kind.MAP}, "the `nodes` and `relationships` of a map"),
)

TABLE: Final = tuple(
    built_in(
        f"apoc.export.{kind.name}.{source.__name__}",
        {**takes, "file": Kind.STRING, "config": Kind.MAP},
        _PROGRESS,
        partial(_export, kind, source),
        f"Exports {what} as {kind.name.upper()}.",
        {},
    )
    for kind in (CsvFormat, JsonFormat)
    for source, takes, what in _SOURCES
)
