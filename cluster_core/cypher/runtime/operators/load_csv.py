"""The operator of ``LOAD CSV``: streams the rows of a file for each input row."""

from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from cluster_core.cypher.binder import bound_tree
from cluster_core.cypher.errors import CypherError, type_error
from cluster_core.cypher.runtime.context import Row, Rows
from cluster_core.cypher.runtime.expressions.evaluators import Evaluator
from cluster_core.cypher.runtime.pipeline import Batches, Stage
from cluster_core.cypher.values import kind_of
from cluster_core.files.errors import Unreadable
from cluster_core.files.files import CsvChunk
from cluster_core.files.locations import name_of

__all__ = ["LoadCsv"]

_BYTES_PER_WORK: Final = 64
"""Parsing runs in a thread, but competes with the event loop for the interpreter."""


@dataclass
class LoadCsv(Stage):
    clause: bound_tree.LoadCsv
    url: Evaluator

    async def feed(self, rows: Rows) -> Batches:
        run, start = self.run, self.clause.url.start
        for row in rows:
            url = await self.url.value(run, row)
            if type(url) is not str:
                found = "null" if url is None else kind_of(url)
                raise type_error(f"LOAD CSV takes a URL as a string, not {found}").at(start)
            try:
                async with aclosing(run.store.read_csv(url, self.clause.format)) as chunks:
                    async for chunk in chunks:
                        self.keep(chunk.size_bytes)
                        await run.spend(chunk.size_bytes // _BYTES_PER_WORK)
                        yield self._extended(row, chunk)
                        self.release()
            except Unreadable as error:
                message = f"cannot load {name_of(url)}: {error}"
                failed = CypherError("ExternalResourceFailed", "UnreadableFile", message)
                raise failed.at(start) from None

    def _extended(self, row: Row, chunk: CsvChunk) -> Rows:
        clause, rows = self.clause, []
        for number, fields in enumerate(chunk.rows, chunk.first_number):
            rows.append(copy := row.copy())
            copy[clause.slot] = fields
            copy[clause.number_slot] = number
            copy[clause.path_slot] = chunk.path
        return rows
