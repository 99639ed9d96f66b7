"""``--map`` on the JSON objects that wrap properties."""

import json

import pytest

from kotoba_server.command_errors import CommandFailed
from tests.app.importer.planned import rows_of
from tests.app.importer.wrapped_files import IMPORTS, PAGE, graph_with, wrapped

WRAPPERS = ("metadata", "properties", "data", "attributes")


def properties_of(folder, files, *columns):
    return [row.properties for row in rows_of(folder, files, [*files], columns=columns)]


@pytest.mark.parametrize("name", IMPORTS)
def test_a_mapping_applies_to_a_wrapper_or_to_its_keys(tmp_path, name):
    case = IMPORTS[name]
    assert properties_of(tmp_path, case.files, *case.columns) == case.properties


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_a_wrapper_can_be_ignored(tmp_path, wrapper):
    files = wrapped(wrapper, n=1)
    assert properties_of(tmp_path, files, f"{wrapper}=:IGNORE", "n=m") == graph_with(m=1)


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_the_wrapper_of_keyed_nodes_can_be_ignored(tmp_path, wrapper):
    edge = {"source": "a", "target": "b", "type": "NEXT"}
    graph = {"nodes": {"a": {wrapper: PAGE}, "b": {wrapper: PAGE}}, "edges": [edge]}
    found = properties_of(tmp_path, {"g.json": json.dumps(graph)}, f"{wrapper}=:IGNORE")
    assert found[:2] == graph_with()[:2]


@pytest.mark.parametrize("wrapper", WRAPPERS)
@pytest.mark.parametrize("column", ["absent", "page"])
def test_a_mapping_beside_an_ignored_wrapper_must_still_match(tmp_path, wrapper, column):
    with pytest.raises(CommandFailed, match=f"there is no column '{column}'"):
        properties_of(tmp_path, wrapped(wrapper), f"{wrapper}=:IGNORE", f"{column}=p")


def test_a_wrapper_of_the_ids_and_ends_cannot_be_ignored(tmp_path):
    edges = [{"data": {"source": "a", "target": "a", "type": "SELF"}}]
    files = {"g.json": json.dumps({"elements": {"nodes": [{"data": {"id": "a"}}], "edges": edges}})}
    with pytest.raises(CommandFailed, match="there is no column 'data'"):
        properties_of(tmp_path, files, "data=:IGNORE")


@pytest.mark.parametrize("wrapper", ["data", "attributes"])
def test_a_wrapper_cannot_be_renamed_since_no_property_is_an_object(tmp_path, wrapper):
    with pytest.raises(CommandFailed, match=f"there is no column '{wrapper}'"):
        properties_of(tmp_path, wrapped(wrapper), f"{wrapper}=other")
