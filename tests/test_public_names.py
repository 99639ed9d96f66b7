"""Tests that the public Python names exist, are typed and are imported lazily."""

import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

import cluster_core
import kotoba_server
from tests.documents import ROOT


@pytest.mark.parametrize(
    "package", [cluster_core, kotoba_server], ids=lambda package: package.__name__
)
def test_public_names_are_exported(package: ModuleType) -> None:
    for name in package.__all__:
        assert getattr(package, name).__name__ == name
    assert Path(package.__file__).with_name("py.typed").exists()
    with pytest.raises(AttributeError, match="has no attribute 'Nothing'"):
        _ = package.Nothing


def test_the_command_line_does_not_import_the_whole_server() -> None:
    program = (
        "import kotoba_server.cli.commands.client, sys; "
        "print('cluster_core.cluster' in sys.modules)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], check=False, capture_output=True, text=True, cwd=ROOT
    )
    assert done.stdout == "False\n", done.stderr
