"""Tests that data folders written by earlier versions can still be read."""

from pathlib import Path

import pytest

from cluster_core.common.ports import DATA
from cluster_core.common.versioning.data_format import FORMAT_VERSION
from cluster_core.replication.locking.intents import decode_intent
from cluster_core.replication.locking.segments import is_segment
from cluster_core.storage import RocksEngine, keys
from tests.formats.folder import KEPT, as_text, opened, read_all, unpack

FORMATS = [f"format-{number}" for number in range(2, FORMAT_VERSION + 1)]
"""The formats that this version opens. Dropping one requires a way out: export and import."""

TABLES = (
    keys.ENTITY + keys.OUT + keys.IN + keys.VERSION + keys.LABEL + keys.PROPERTY + keys.INDEX
) + (keys.UNIQUE + keys.CHANGE + keys.DEDUPE + keys.ANSWER + keys.INTENT + keys.RECORD + keys.STATE)


@pytest.mark.slow
@pytest.mark.parametrize("name", FORMATS)
async def test_the_whole_stored_folder_is_readable(tmp_path: Path, name: str) -> None:
    async with opened(unpack(name, tmp_path)) as node:
        found = as_text(await read_all(node))
    assert found == (KEPT / f"{name}.txt").read_text(), (
        "this version reads something else than the one that wrote it: undo that, or count up "
        "FORMAT_VERSION (docs/internals/formats.md)"
    )


@pytest.mark.slow
@pytest.mark.parametrize(("number", "warnings"), [(6, 1), (8, 1), (9, 0), (FORMAT_VERSION, 0)])
async def test_a_folder_that_loses_its_level_says_so_once(tmp_path, caplog, number, warnings):
    folder = unpack(f"format-{number}", tmp_path)
    for _ in range(2):
        async with opened(folder) as node:
            await node.execute_cypher("CREATE DATABASE own IF NOT EXISTS")
            result = await node.execute_cypher("CALL dbms.components() YIELD edition")
            assert result.rows == [["enterprise"]]
    assert caplog.text.count("NEO4J_DATABASE=neo4j for LightRAG") == warnings


def test_a_fixture_of_the_current_format_has_data_in_each_table(tmp_path: Path) -> None:
    engine = RocksEngine(unpack(f"format-{FORMAT_VERSION}", tmp_path))
    tables = {key[2:3] for key, _ in engine.scan(DATA, b"", b"\xff" * 9)}
    engine.close()
    assert tables >= {bytes((letter,)) for letter in TABLES}


def test_a_fixture_of_the_current_format_has_each_kind_of_segment(tmp_path: Path) -> None:
    engine = RocksEngine(unpack(f"format-{FORMAT_VERSION}", tmp_path))
    pairs = list(engine.scan(DATA, b"", b"\xff" * 9))
    engine.close()
    intents = [decode_intent(value) for key, value in pairs if key[2:3] == keys.INTENT]
    segments = [one for one in intents if is_segment(one.transaction)]
    assert any(one.read_set and one.read_set.usage for one in segments)
    assert any(one.writes for one in segments)
    assert len({one.detach for one in segments if one.detach}) == 2
