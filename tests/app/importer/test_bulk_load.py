"""Tests that the columnar and row-by-row paths of a bulk load produce the same result."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import closing
from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest

from kotoba_server.importer.formats import text_files
from kotoba_server.importer.ledger import Counts, Ledger
from kotoba_server.importer.loading.bulk_load import BulkLoad
from kotoba_server.importer.model.rows import Names
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.reading import Reading

VALUES = [
    *(1, -0.0, 2.5, True, "", "é", None, 1 << 63, [1, -0.0], [[1]], [None], [1] * 10_001, {"a": 1}),
    *({"/": {"date": "2020-01-31"}}, {"/": {"date": "never"}}, [{"/": {"bytes": "AA"}}]),
]
NAMES = ["a", "bb", "é", "", "/", "n" * 257]
LABELS = [[], ["A"], ["B", "A", "B"], [""], [1], ["L" * 257]]


def csv(header: str, *fields: list[str]) -> str:
    return "\n".join([header, *map(",".join, product(*fields)), ""])


def ndjson(documents: Sequence[object]) -> str:
    return "".join(json.dumps(document) + "\n" for document in documents)


PROPERTIES = [{"k": 1, name: value} for name, value, _ in product(NAMES, VALUES, range(3))]
FILES = {
    "nodes.csv": csv(
        ":LABEL,f:float,s", ["", "A;B", "A;"], ["", "-0.0", "1", "x"], ["", "%b", "é"]
    ),
    "named nodes.csv": csv("n:int,:ID(p)", ["1", ""], [f"p{number}" for number in range(9)]),
    "valid nodes.csv": csv("n:int,f:float,s", ["1", ""], ["-0.0", "2.5"], ["", "%b", "é"]),
    "nodes.ndjson": ndjson(
        [{"labels": labels, "properties": one} for labels, one in product(LABELS, PROPERTIES)]
    ),
    "named nodes.ndjson": ndjson(
        [{":ID(p)": "q0"}, {":ID(q)": "q0"}, {"n": 1}, *({":ID": n // 2 * 7 % 9} for n in range(9))]
        + [{":ID": f"r{number}", "n": number} for number in range(9)]
    ),
    "edges.csv": csv(
        ":END_ID(p),:TYPE,:START_ID(p),n:int", ["p0", "no"], ["A", "%", ""], ["p1", "p2"], ["", "1"]
    ),
    "edges.ndjson": ndjson(
        [
            {"label": label, "source_cid": "r1", "target_cid": "r2", "properties": one}
            for label, one in product(["A", 1, "a\0"], PROPERTIES)
        ]
    ),
}


def loaded(folder: Path, chunk_rows: int) -> list[object]:
    """The pages, errors and sums of all files."""
    made: list[object] = []
    folder.mkdir()
    with closing(Ledger(folder / "state")) as ledger:
        first = BulkLoad(Mock(), ledger, Mock())
        for name, text in FILES.items():
            (path := folder / name).write_text(text)
            kind: Any = "edges" if "edges" in name else "nodes"
            format_: Any = path.suffix[1:]
            file = ledger.files.open(name.encode(), name, chunk_rows).file
            with closing(Reading(Source(path=path, kind=kind, format=format_))) as reading:
                for number, chunk in enumerate(reading.chunks(chunk_rows, 1 << 20)):
                    pages, arrived = first._segments_of(file, name, chunk)
                    ledger.chunks.finish(file, number, Counts(), arrived.nodes, [])
                    made += (pages, arrived.errors, arrived.total)
        return [*made, sorted(ledger.names.written())]


@pytest.mark.slow
@pytest.mark.parametrize("chunk_rows", [1, 3, 7, 50])
def test_columnar_and_row_by_row_loading_give_the_same_result(
    tmp_path: Path, chunk_rows: int
) -> None:
    by_columns, taken = BulkLoad._by_columns, []

    def noting(*arguments: Any) -> object:
        taken.append(made := by_columns(*arguments))
        return made

    with (
        patch("kotoba_server.importer.reading._BUFFER_BYTES", 64),
        patch.object(text_files, "_BLOCK_CHARACTERS", 64),
    ):
        with patch.object(BulkLoad, "_by_columns", noting):
            quickly = loaded(tmp_path / "quickly", chunk_rows)
        with patch.object(BulkLoad, "_by_columns", return_value=None):
            assert loaded(tmp_path / "slowly", chunk_rows) == quickly
    assert any(taken)
    assert not all(taken)


def test_import_ids_are_recorded_atomically(tmp_path: Path) -> None:
    with closing(Ledger(tmp_path / "state")) as ledger:
        assert ledger.names.enter_all(Names("p", ["a", "b"]), 1, [2, 3], [b"A", b"B"])
        for names in (["c", "b"], ["c", "c"]):
            assert not ledger.names.enter_all(Names("p", names), 1, [4, 5], [b"C", b"D"])
        assert ledger.names.digests(Names("p", ["b", "c", "a"])) == [b"B", None, b"A"]
        assert ledger.names.digests(Names("q", ["a"])) == [None]
