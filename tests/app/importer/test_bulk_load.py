"""Tests that the columnar and row-by-row paths of a bulk load produce the same result."""

import json
from collections.abc import Sequence
from contextlib import closing
from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest

from cluster_core.graph.model.blocks import digest_of
from cluster_core.jobs.archive.column_pages import decode_columns, is_column_page
from cluster_core.jobs.archive.segments import decode_firsts
from kotoba_server.importer.formats import text_files
from kotoba_server.importer.ledger import Counts, Ledger, names
from kotoba_server.importer.ledger.name_table import NameTable
from kotoba_server.importer.loading.bulk_load import BulkLoad
from kotoba_server.importer.loading.key_claims import KeyClaims
from kotoba_server.importer.model.rows import Names, NodeRow
from kotoba_server.importer.model.sources import Source
from kotoba_server.importer.reading import Reading

AT = 1 << 60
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


ROOMY = {"body_bytes_max": 16 << 20}
TIGHT = {"body_bytes_max": 1 << 20}


def blocks_in(packed: bytes) -> list[bytes]:
    if not is_column_page(packed):
        return sorted(decode_firsts(packed, AT).blocks)
    page = decode_columns(packed, AT)
    edges = list(map(page.block, range(len(page.labels))))
    assert page.ids == b"".join(digest_of(block)[:8] for block in edges)
    return sorted(page.blocks + edges)


def loaded(folder: Path, chunk_rows: int, status: dict[str, Any]) -> list[object]:
    """The blocks, errors and sums of all files."""
    made: list[object] = []
    folder.mkdir()
    with closing(Ledger(folder / "state")) as ledger:
        first = BulkLoad(Mock(status=status), ledger, Mock())
        first._as_of = AT
        for name, text in FILES.items():
            (path := folder / name).write_text(text)
            kind: Any = "edges" if "edges" in name else "nodes"
            format_: Any = path.suffix[1:]
            file = ledger.files.open(name.encode(), name, chunk_rows).file
            with closing(Reading(Source(path=path, kind=kind, format=format_))) as reading:
                for number, chunk in enumerate(reading.chunks(chunk_rows, 1 << 20)):
                    pages, arrived = first._segments_of(file, name, chunk)
                    ledger.chunks.finish(file, number, Counts(), arrived.nodes, [])
                    assert all(is_column_page(it) == (status is ROOMY) for it in pages)
                    made += (list(map(blocks_in, pages)), arrived.errors, arrived.total)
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
            quickly = loaded(tmp_path / "quickly", chunk_rows, ROOMY)
        assert loaded(tmp_path / "in segments", chunk_rows, TIGHT) == quickly
        with patch.object(BulkLoad, "_by_columns", return_value=None):
            assert loaded(tmp_path / "slowly", chunk_rows, ROOMY) == quickly
    assert any(taken)
    assert not all(taken)


@pytest.mark.parametrize(
    ("status", "rows", "connections"),
    [(ROOMY, 20_000, 16), (TIGHT, 5_000, 64)],
)
def test_long_pages_go_only_to_a_cluster_that_accepts_them(
    status: dict[str, Any], rows: int, connections: int
) -> None:
    load = BulkLoad(Mock(status=status), Mock(), Mock())
    assert (load.chunk_rows, load.connections(load.chunk_rows)) == (rows, connections)
    assert load.connections(1) == 64


@pytest.mark.parametrize(("memory_bytes", "cached"), [(0, 3), (5 * 8 * 64, 5)])
def test_a_bulk_load_caches_more_names_on_a_larger_machine(
    tmp_path: Path, memory_bytes: int, cached: int
) -> None:
    with (
        closing(Ledger(tmp_path / "state")) as ledger,
        patch.multiple(names, _RECENT_MAX=1, _PACKED_MIN=3),
        patch.object(names, "_packed_max", names._packed_max.__wrapped__),
        patch("kotoba_server.settings.memory.usable_memory_bytes", return_value=memory_bytes),
    ):
        ledger.begin_bulk_load()
        for line, name in enumerate("abcdefg"):
            assert ledger.names.enter_all(Names("p", [name]), 1, [line], [name.encode() * 32])
        assert ledger.names.digests(Names("p", ["a", "g"])) == [b"a" * 32, b"g" * 32]
        assert len(ledger.names._packed["p"]) == cached


def test_a_name_table_equals_a_dictionary() -> None:
    forms = ("{}", "{}\0", "é{}", "{:015}", "{:016}", "{:040}")
    known = ["", *(form.format(number) for number in range(500) for form in forms)]
    table, expected = NameTable(), {}
    for begin in range(0, len(known) + 300, 300):
        added = {name: digest_of(name.encode()) for name in known[begin : begin + 310]}
        table.add(list(added), added.values())
        expected |= added
        assert table.get(known) == list(map(expected.get, known))


UNIQUE = [{"unique": True, "label": "A", "properties": key} for key in (["k"], ["k", "absent"])]


def test_nodes_with_unique_keys_go_by_columns_unless_a_row_fails(tmp_path) -> None:
    chunks = [
        ([("a", "A", 1), ("b", "A", "1"), ("c", "B", 1), ("d", "A", None), ("e", "A", None)], []),
        ([("f", "A", 2), ("g", "A", 1.0)], [11]),
        ([("h", "A", [3]), ("i", "A", [3])], [21]),
        ([("a", "A", 4), ("j", "A", 5)], [30]),
        ([("k", "A", 4)], []),  # the row with a duplicate name has not kept its key
    ]
    with closing(Ledger(tmp_path / "state")) as ledger:
        load = BulkLoad(Mock(status=ROOMY), ledger, Mock())
        load._claims = KeyClaims(UNIQUE)
        file = ledger.files.open(b"nodes", "nodes", 10).file
        for is_repeated, (number, (cells, failed)) in product((False, True), enumerate(chunks)):
            rows: Any = [
                NodeRow(line, ("", name), [label], {"k": key})
                for line, (name, label, key) in enumerate(cells, 10 * number)
            ]
            with patch.object(load, "_row_by_row", wraps=load._row_by_row) as row_by_row:
                _, arrived = load._segments_of(file, "key", [rows])
            assert [error.line for error in arrived.errors] == failed
            assert row_by_row.called == (is_repeated or bool(failed))


def test_claims_follow_the_order_of_their_values() -> None:
    claims = [KeyClaims(UNIQUE).of_row(["A"], {"k": key}) for key in range(50)]
    assert claims == sorted(claims)


def test_import_ids_are_recorded_atomically(tmp_path: Path) -> None:
    with closing(Ledger(tmp_path / "state")) as ledger:
        assert ledger.names.enter_all(Names("p", ["a", "b"]), 1, [2, 3], [b"A", b"B"])
        for taken in (["c", "b"], ["c", "c"]):
            assert not ledger.names.enter_all(Names("p", taken), 1, [4, 5], [b"C", b"D"])
        assert ledger.names.digests(Names("p", ["b", "c", "a"])) == [b"B", None, b"A"]
        assert ledger.names.digests(Names("q", ["a"])) == [None]
