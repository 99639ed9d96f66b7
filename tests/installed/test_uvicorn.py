"""Runs the HTTP protocol tests against uvicorn at both ends of the allowed range.

``kotoba_server.http`` subclasses uvicorn's protocols and uses their private attributes, which any
release may change. Each version is installed into a temporary folder that shadows the pinned one.
"""

import importlib.metadata
import os
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Final

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from tests.documents import ROOT
from tests.seeds import IS_FRESH

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

PROTOCOL_TESTS: Final = [
    "tests/app/http",
    "tests/app/peers/test_transport.py",  # the peer stream takes its body from the protocol
    "tests/app/bolt/test_connection.py",  # Bolt registers with uvicorn's server state
]
NEWEST: Final = "0.58.0"
"""The newest version that was tested. ``KOTOBA_TEST_SEED=now`` takes the newest published one."""


def allowed_versions() -> SpecifierSet:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = map(Requirement, project["dependencies"])
    return next(one.specifier for one in requirements if one.name == "uvicorn")


def ends_of_the_range() -> list[str]:
    """Return both ends of the range, except the installed version, which all other tests use."""
    allowed = allowed_versions()
    (oldest,) = (bound.version for bound in allowed if bound.operator == ">=")
    ends = [f"=={oldest}", str(allowed) if IS_FRESH else f"=={NEWEST}"]
    installed = SpecifierSet(f"=={importlib.metadata.version('uvicorn')}")
    return [f"uvicorn{end}" for end in ends if SpecifierSet(end) != installed]


def python(*arguments: str, first_on_path: Path | None = None) -> str:
    environment = {k: v for k, v in os.environ.items() if not k.startswith("PYTEST_")}
    environment.pop("PIP_CONSTRAINT", None)  # constraints.txt pins one version
    if first_on_path is not None:
        paths = [str(first_on_path), environment.get("PYTHONPATH", "")]
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("wanted", ends_of_the_range())
def test_the_protocol_tests_pass_at_each_end_of_the_range(wanted: str, tmp_path: Path) -> None:
    python("-m", "pip", "install", "--no-deps", "--target", str(tmp_path), wanted)

    report = "import uvicorn; print(uvicorn.__version__, uvicorn.__file__)"
    version, file = python("-c", report, first_on_path=tmp_path).split(maxsplit=1)
    print(f"uvicorn {version}")
    assert version in allowed_versions()
    assert Path(file).is_relative_to(tmp_path)

    python("-m", "pytest", "-q", "--tb=short", *PROTOCOL_TESTS, first_on_path=tmp_path)
