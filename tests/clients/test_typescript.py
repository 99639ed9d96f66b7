"""Tests the TypeScript client as a packed and installed package.

Covers its own test suite, its README, and exactly-once behaviour while servers are killed.
"""

import json
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.documents import ROOT, blocks_of

SOURCE: Final = ROOT / "clients" / "typescript"
COMMANDS: Final = ROOT / ".venv" / "clients" / "bin"
SHOWN_PORTS: Final = (8080, 8081, 8082)
START_S: Final = 60.0
PROGRAM_S: Final = 120.0

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project with the package installed, and all examples and tests compiled into ``out``."""
    assert (COMMANDS.parent / ".ready").exists(), "run: make clients"
    folder = tmp_path_factory.mktemp("project")
    (folder / "package.json").write_text('{"type": "module"}')
    install(pack(tmp_path_factory.mktemp("package")), folder / "node_modules")
    (folder / "readme.ts").write_text("".join(blocks_of(SOURCE / "README.md", "ts")))
    for program in (*(SOURCE / "examples").glob("*.ts"), *(SOURCE / "test").glob("*.ts")):
        shutil.copy(program, folder)
    compiler = SOURCE / "node_modules" / "typescript" / "bin" / "tsc"
    options = ("--strict", "--module", "nodenext", "--target", "es2022", "--lib", "es2022")
    run("node", compiler, *options, "--outDir", "out", *sorted(folder.glob("*.ts")), cwd=folder)
    return folder


def pack(folder: Path) -> Path:
    """Build the npm archive in ``folder``."""
    for name in ("package.json", "tsconfig.json", "README.md"):
        shutil.copy(SOURCE / name, folder)
    shutil.copytree(SOURCE / "src", folder / "src")
    (folder / "node_modules").symlink_to(SOURCE / "node_modules")
    run("npm", "pack", "--silent", cwd=folder)
    [archive] = folder.glob("*.tgz")
    return archive


def install(archive: Path, modules: Path) -> None:
    modules.mkdir()
    with tarfile.open(archive) as packed:
        packed.extractall(modules)
    (modules / "package").rename(modules / "kotoba-client")
    for name in ("@types", "undici-types", "ws"):
        (modules / name).symlink_to(SOURCE / "node_modules" / name)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(3, folder=tmp_path_factory.mktemp("cluster")) as nodes:
        nodes.wait_settled(START_S)
        yield nodes


@pytest.mark.slow
def test_the_typescript_client_tests_pass(project: Path) -> None:
    run("node", "--test", *sorted((project / "out").glob("*.test.js")), cwd=project)


@pytest.mark.slow
def test_the_typescript_files_are_formatted() -> None:
    prettier = SOURCE / "node_modules" / "prettier" / "bin" / "prettier.cjs"
    run("node", prettier, "--check", ".", cwd=SOURCE)


@pytest.mark.slow
def test_the_package_contains_the_required_files(project: Path) -> None:
    package = project / "node_modules" / "kotoba-client"
    described = json.loads((package / "package.json").read_text())
    assert "dependencies" not in described
    assert {path.name for path in package.iterdir()} == {"dist", "src", "package.json", "README.md"}
    code = "".join(path.read_text() for path in (package / "dist").glob("*.js"))
    imported = re.findall(r'^(?:import|export) [^;]*\bfrom "([^"]+)";', code, re.MULTILINE)
    assert imported
    assert all(module.startswith("./") for module in imported), "a browser has no other"


@pytest.mark.slow
def test_the_readme_example_prints_the_documented_output(
    project: Path, cluster: LocalCluster
) -> None:
    program = (project / "out" / "readme.js").read_text()
    for shown, node in zip(SHOWN_PORTS, cluster.nodes.values(), strict=True):
        program = program.replace(f"127.0.0.1:{shown}", node.address)
    (project / "out" / "here.js").write_text(program)
    printed = run("node", "out/here.js", cwd=project)
    assert printed == "".join(blocks_of(SOURCE / "README.md", "text"))


@pytest.mark.slow
def test_nothing_is_missed_or_duplicated_while_servers_are_killed(
    project: Path, cluster: LocalCluster
) -> None:
    addresses = [node.address for node in cluster.nodes.values()]
    with subprocess.Popen(
        [COMMANDS / "node", "out/exactly-once.js", *addresses],
        cwd=project,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,  # communicate() would not see what was read ahead
    ) as program:
        assert program.stdout is not None
        assert program.stdout.readline(), "it is at work before the first node is killed"
        for node_id in cluster.nodes:  # includes whichever server the program uses
            cluster.kill(node_id)
            cluster.start(node_id)
            cluster.wait_ready(START_S, node_id)
        said = program.communicate(timeout=PROGRAM_S)[0].decode()
    lines = said.splitlines()
    assert program.returncode == 0, said
    for what in ("changes", "merged nodes", "nodes in pages"):
        assert re.search(rf"^[1-9]\d* {what},", said, re.MULTILINE), said
    assert all(line.endswith(" 0 missed, 0 doubled") for line in lines), said


@pytest.mark.slow
def test_a_backup_is_made_and_restored(project: Path, tmp_path: Path) -> None:
    options = {"partition_count": 4, "backup_targets": tmp_path}
    with LocalCluster(1, options=options) as old, LocalCluster(1, options=options) as new:
        old.wait_ready(START_S)
        new.wait_ready(START_S)
        run("node", "out/restored.js", *old.urls, *new.urls, tmp_path, cwd=project)


def run(command: str, *arguments: str | Path, cwd: Path) -> str:
    """Run a command, assert success, and return its output."""
    done = subprocess.run(
        [COMMANDS / command, *arguments],
        cwd=cwd,
        env={**os.environ, "PATH": f"{COMMANDS}{os.pathsep}{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
