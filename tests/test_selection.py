"""Tests of the selection that ``make check`` runs."""

import pytest

from tests.documents import ROOT
from tests.selection import AFFECTED, EVERYTHING, selected


def test_the_table_names_existing_paths():
    paths = {*AFFECTED, *(path for tests in AFFECTED.values() for path in tests)}
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize("path", ["cluster_core/raft/node.py", "tests/conftest.py", "new.toml"])
def test_a_file_outside_the_table_selects_everything(path):
    assert selected(["README.md", path]) == [EVERYTHING]


def test_a_document_selects_only_the_conventions():
    paths = selected(["docs/index.md", "tests/simulation/README.md"])
    assert paths == selected([])
    assert {"tests/documentation", "tests/test_release.py"} <= set(paths)


def test_each_test_is_selected_once():
    paths = set(selected(["app/kotoba_server/logs.py", "cluster_core/cypher/values.py"]))
    assert {"tests/app", "tests/cluster_core/cypher"} <= paths
    assert not {"tests/app/bolt", "tests/cluster_core/raft"} & paths


def test_a_test_file_selects_itself_and_those_that_import_it():
    folder = "tests/cluster_core/cypher/runtime"
    paths = set(selected([f"{folder}/test_shared_values.py", f"{folder}/test_deleted_since.py"]))
    assert {f"{folder}/test_shared_values.py", f"{folder}/test_batched_writes.py"} <= paths
    assert f"{folder}/test_deleted_since.py" not in paths


def test_a_test_file_selects_those_that_import_it_indirectly():
    paths = selected(["tests/app/gateway/test_access.py"])
    assert any(path.endswith("/test_large_parameters.py") for path in paths)


def test_the_server_selects_the_tests_of_the_core_that_use_it():
    paths = selected(["app/kotoba_server/cli/server.py"])
    assert "tests/cluster_core/server/test_diagnostics.py" in paths
