"""Tests of the writes that an import with ``--update`` makes."""

import re
from pathlib import Path

import pytest

from kotoba_server.cli.commands.bulk_import import import_files
from kotoba_server.command_errors import CommandFailed
from kotoba_server.importer.options import ImportOptions
from tests.app.importer.fake_node import FakeNode

Folder = Path
ROWS = 10


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kotoba_client.routing.PAUSE_S", 0.001)


@pytest.fixture
def folder(tmp_path: Path, node: FakeNode) -> Folder:
    write_people(tmp_path)
    edges = (f"p{n},p{(n + 1) % ROWS},{n}\n" for n in range(ROWS))
    (tmp_path / "knows.csv").write_text(":START_ID,:END_ID,n:int\n" + "".join(edges))
    node.indexes = [unique("Person", "id")]
    return tmp_path


def write_people(folder: Folder, **ages: object) -> None:
    rows = (f"p{n},Person {n},{ages.get(f'p{n}', n)}\n" for n in range(ROWS))
    (folder / "people.csv").write_text("id:ID,name,age:int\n" + "".join(rows))


def unique(label: str, *names: str, state: str = "ready") -> dict[str, object]:
    return {
        "label": label,
        "properties": [*names],
        "unique": True,
        "for_relationships": False,
        "state": state,
        "twins": [],
        "partitions_done": 4,
        "partition_count": 4,
    }


def update(
    node: FakeNode,
    folder: Folder,
    *,
    edges: bool = False,
    errors_max: int = 100,
    patience_s: float = 5.0,
    **more: object,
) -> int:
    options = ImportOptions(
        nodes=[f"Person={folder / 'people.csv'}"],
        edges=[f"KNOWS={folder / 'knows.csv'}"] if edges else [],
        update=True,
        chunk_rows=3,
        connections=1,
        errors_max=errors_max,
        patience_s=patience_s,
        **more,  # type: ignore[arg-type]
    )
    return import_files(node.url, options)


def counts_in(text: str, name: str) -> list[int]:
    """Of one file: rows, created, changed, unchanged, failed."""
    (line,) = (line for line in text.splitlines() if line.startswith(name))
    return [int(count) for count in re.findall(r" (\d+)", line)]


@pytest.mark.slow
def test_only_what_the_file_changed_is_written(
    node: FakeNode, folder: Folder, capsys: pytest.CaptureFixture[str]
) -> None:
    assert update(node, folder, edges=True) == 0
    told = capsys.readouterr().out
    assert counts_in(told, "people.csv") == [10, 10, 0, 0, 0]
    assert counts_in(told, "knows.csv") == [10, 10, 0, 0, 0]
    before = node.clock

    write_people(folder, p3=99)
    assert update(node, folder, edges=True) == 0
    told = capsys.readouterr().out
    assert counts_in(told, "people.csv") == [10, 0, 1, 9, 0]
    assert counts_in(told, "knows.csv") == [10, 0, 0, 10, 0]
    assert node.clock == before + 1
    assert node.keys == [], "merges need no Idempotency-Keys"


@pytest.mark.slow
def test_an_empty_field_removes_the_property_and_a_missing_column_does_not(
    node: FakeNode, folder: Folder
) -> None:
    update(node, folder)
    write_people(folder, p3="")
    update(node, folder)
    people = {one.content["name"]: one.content for one in node.merged.values()}
    assert people["Person 3"] == {"name": "Person 3"}
    (folder / "people.csv").write_text("id:ID,name\np4,Dora\n")
    update(node, folder)
    assert {"name": "Dora", "age": 4} in [one.content for one in node.merged.values()]


@pytest.mark.slow
def test_the_same_command_resumes_after_an_interruption_and_restarts_after_the_end(
    node: FakeNode, folder: Folder, capsys: pytest.CaptureFixture[str]
) -> None:
    node.failing = lambda one: "internal" if one["key"]["id"] == "p7" else None
    with pytest.raises(CommandFailed, match="run the same command to resume"):
        update(node, folder, errors_max=0)
    assert len(node.merged) == 8
    asked: list[str] = []
    node.failing = lambda one: asked.append(one["key"]["id"])
    assert update(node, folder) == 3, "the row that failed before is told once more"
    assert asked == ["p9"]
    assert counts_in(capsys.readouterr().out, "people.csv") == [10, 9, 0, 0, 1]
    assert update(node, folder) == 0
    assert counts_in(capsys.readouterr().out, "people.csv") == [10, 1, 0, 9, 0]
    assert sorted(path.name for path in folder.iterdir()) == ["knows.csv", "people.csv"]


@pytest.mark.slow
def test_leftover_state_of_another_file_is_discarded(node: FakeNode, folder: Folder) -> None:
    node.failing = lambda one: "internal" if one["key"]["id"] == "p7" else None
    with pytest.raises(CommandFailed):
        update(node, folder, errors_max=0)
    node.failing = lambda one: None
    write_people(folder, p0=99)
    assert update(node, folder) == 0
    assert {"name": "Person 0", "age": 99} in [one.content for one in node.merged.values()]


@pytest.mark.slow
def test_a_batch_is_resent_when_its_response_is_lost(
    node: FakeNode, folder: Folder, capsys: pytest.CaptureFixture[str]
) -> None:
    update(node, folder)
    write_people(folder, p3=99)
    node.trouble = [None, None, None, None, (504, "timeout"), (503, "no_leader")]
    node.executed_before_trouble = True
    capsys.readouterr()
    assert update(node, folder) == 0
    assert counts_in(capsys.readouterr().out, "people.csv") == [10, 0, 1, 9, 0]


@pytest.mark.usefixtures("request_clock")
def test_an_update_waits_for_an_index_build(
    node: FakeNode,
    folder: Folder,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("kotoba_server.importer.loading.unique_keys._TOLD_AFTER_S", 0.0)
    node.indexes = [{**unique("Person", "id", state="building"), "partitions_done": 1}]
    with pytest.raises(CommandFailed, match=r"Person.id is building, 1 of 4 partitions"):
        update(node, folder, patience_s=3)
    assert "waiting for the cluster: the unique index on Person.id" in capsys.readouterr().err
    assert not node.merged


@pytest.mark.slow
def test_a_missing_unique_index_is_reported_with_the_command_to_create_it(
    node: FakeNode, folder: Folder
) -> None:
    node.indexes = []
    with pytest.raises(CommandFailed, match=r"if that is id, add --node-key Person=id"):
        update(node, folder)
    assert update(node, folder, node_keys=["Person=id"]) == 0
    assert [index["properties"] for index in node.indexes] == [["id"]]
    assert update(node, folder) == 0


def test_no_index_is_declared_for_a_misspelled_name(node: FakeNode, folder: Folder) -> None:
    node.indexes = []
    with pytest.raises(CommandFailed, match=r"people.csv: line 2 has no emial"):
        update(node, folder, node_keys=["Person=emial"])
    assert node.indexes == []


def test_node_key_selects_among_several_unique_indexes(node: FakeNode, folder: Folder) -> None:
    node.indexes.append(unique("Person", "age", "name"))
    told = r"several unique indexes; add --node-key Person=id or --node-key Person=age,name"
    with pytest.raises(CommandFailed, match=told):
        update(node, folder)
    assert update(node, folder, node_keys=["Person=name,age:int"]) == 0
    assert len(node.indexes) == 2


def test_duplicate_keys_are_reported_before_anything_is_written(
    node: FakeNode, folder: Folder
) -> None:
    node.indexes = [{**unique("Person", "id", state="conflicted"), "twins": [["bafy1", "bafy2"]]}]
    told = r"the same value \(bafy1 and bafy2\).*: kotoba indexes drop --unique Person id"
    with pytest.raises(CommandFailed, match=told):
        update(node, folder)
    assert not node.merged


@pytest.mark.parametrize("key", ["Person", "=id", "Person=", "Person=:ID", "Person=id:polygon"])
def test_an_invalid_key_is_refused(node: FakeNode, folder: Folder, key: str) -> None:
    with pytest.raises(CommandFailed, match="--node-key"):
        update(node, folder, node_keys=[key])


def test_a_changed_file_without_update_suggests_the_command(node: FakeNode, folder: Folder) -> None:
    options = ImportOptions(nodes=[f"Person={folder / 'people.csv'}"], edges=[])
    assert import_files(node.url, options) == 0
    write_people(folder, p3=99)
    with pytest.raises(CommandFailed, match=r"changed since its import.* Add --update"):
        import_files(node.url, options)
    assert len(node.entities) == ROWS


def test_the_states_of_imports_and_updates_are_not_mixed_up(node: FakeNode, folder: Folder) -> None:
    plain = ImportOptions(nodes=[f"Person={folder / 'people.csv'}"], edges=[], state=folder / "s")
    assert import_files(node.url, plain) == 0
    with pytest.raises(CommandFailed, match="belongs to an import without --update"):
        update(node, folder, state=folder / "s")
    node.failing = lambda one: "internal"
    with pytest.raises(CommandFailed):
        update(node, folder, state=folder / "t", errors_max=0)
    other = ImportOptions(nodes=[f"Person={folder / 'people.csv'}"], edges=[], state=folder / "t")
    with pytest.raises(CommandFailed, match="belongs to an import with --update"):
        import_files(node.url, other)
