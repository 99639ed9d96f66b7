"""Tests the documented Go and Java examples with clients made by openapi-generator."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import ROOT, Shell, blocks_of, commands_of
from tests.prerequisites import missing, require

CLIENTS: Final = ROOT / "clients"
DOCUMENT: Final = CLIENTS / "other-languages.md"
SHOWN_PORT: Final = "8080"
START_S: Final = 60.0
GENERATE_S: Final = 500.0

GO_LIBRARIES: Final = Path("/usr/share/gocode")
JAVA_ANNOTATIONS: Final = Path("/usr/share/java/jakarta-annotation-api.jar")
"""The paths of Debian's packages."""

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(autouse=True)
def short_lived_jvm(monkeypatch: pytest.MonkeyPatch) -> None:
    """The optimizing compiler and the parallel collector only cost time in a run of seconds."""
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")


@pytest.fixture(scope="module")
def generator() -> Path:
    """The generator's jar. It has every dependency of the Java client except the annotations."""
    found = find_spec("openapi_generator_cli")
    assert found, "make test-full installs openapi-generator"
    require("java")
    return Path(found.origin).with_name("openapi-generator.jar")


@pytest.fixture(scope="module")
def port(generator: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with LocalCluster(1, folder=tmp_path_factory.mktemp("cluster")) as one:
        one.wait_ready(START_S)
        (node,) = one.nodes.values()
        yield node.address.rpartition(":")[2]


def test_the_go_example_prints_the_documented_output(
    generator: Path, port: str, tmp_path: Path
) -> None:
    if shutil.which("go") is None or not (GO_LIBRARIES / "src/gopkg.in/validator.v2").exists():
        missing("go")
    program = tmp_path / "src" / "example"
    generate("go", program.parent)
    shown = example("go", 0, port, program / "main.go")
    paths = {"GO111MODULE": "off", "GOPATH": f"{tmp_path}:{GO_LIBRARIES}"}
    assert run("go", "run", "example", **paths) == shown


def test_the_java_example_prints_the_documented_output(
    generator: Path, port: str, tmp_path: Path
) -> None:
    if shutil.which("javac") is None or not JAVA_ANNOTATIONS.exists():
        missing("java")
    generate("java", tmp_path)
    program = tmp_path / "Example.java"
    shown = example("java", 1, port, program)
    classes = tmp_path / "classes"
    libraries = {"CLASSPATH": f"{classes}:{generator}:{JAVA_ANNOTATIONS}"}
    sources = tmp_path / "example" / "src" / "main" / "java"
    run("javac", "-nowarn", "-d", classes, "-sourcepath", sources, program, **libraries)
    assert run("java", "Example", **libraries) == shown


def generate(language: str, folder: Path) -> None:
    """Run the documented command in ``folder``, which stands in for the repository."""
    folder.mkdir(exist_ok=True)
    for name in ("clients", "openapi"):
        (folder / name).symlink_to(ROOT / name)
    (block,) = blocks_of(DOCUMENT, "console")
    (command,) = (one.text for one in commands_of(block) if f"/{language}.yaml" in one.text)
    with Shell(folder, {}) as shell:
        shell.do(command, GENERATE_S)


def example(language: str, place: int, port: str, path: Path) -> str:
    """Write the example for ``language`` to ``path`` and return its documented output."""
    [program] = blocks_of(DOCUMENT, language)
    path.write_text(program.replace(SHOWN_PORT, port))
    return blocks_of(DOCUMENT, "text")[place]


def run(*command: str | Path, **environment: str) -> str:
    done = subprocess.run(
        command, env={**os.environ, **environment}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
