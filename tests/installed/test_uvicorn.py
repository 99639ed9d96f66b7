"""Runs the HTTP protocol tests against the oldest and the newest uvicorn that is allowed.

``kotoba_server.http`` subclasses uvicorn's protocols and uses their private attributes, which any
release may change. Each version is installed into a temporary folder that shadows the pinned one.
"""

from __future__ import annotations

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

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

PROTOCOL_TESTS: Final = [
    "tests/app/http",
    "tests/app/peers/test_transport.py",  # the peer stream takes its body from the protocol
    "tests/app/bolt/test_connection.py",  # Bolt registers with uvicorn's server state
]


def allowed_versions() -> SpecifierSet:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = map(Requirement, project["dependencies"])
    return next(one.specifier for one in requirements if one.name == "uvicorn")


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


@pytest.mark.parametrize("end", ["oldest", "newest"])
def test_the_protocol_tests_pass_at_each_end_of_the_allowed_range(end: str, tmp_path: Path) -> None:
    allowed = allowed_versions()
    (oldest,) = (one.version for one in allowed if one.operator == ">=")
    # Given a range, pip takes the newest published version in it.
    wanted = f"uvicorn=={oldest}" if end == "oldest" else f"uvicorn{allowed}"
    python("-m", "pip", "install", "--no-deps", "--target", str(tmp_path), wanted)

    report = "import uvicorn; print(uvicorn.__version__, uvicorn.__file__)"
    version, file = python("-c", report, first_on_path=tmp_path).split(maxsplit=1)
    print(f"uvicorn {version}")
    assert version in allowed
    assert Path(file).is_relative_to(tmp_path)
    if version == importlib.metadata.version("uvicorn"):
        pytest.skip(f"make test and make test-slow run these tests with uvicorn {version}")

    python("-m", "pytest", "-q", "--tb=short", *PROTOCOL_TESTS, first_on_path=tmp_path)
