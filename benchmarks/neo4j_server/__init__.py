"""A local Neo4j Community server: the first peer of the benchmarks, and the oracle of tests.

Neo4j is under the GPL. Maven downloads it into its own repository, and it runs as a separate
process that listens on loopback only and reports no usage.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Timer
from typing import Final, NamedTuple

from benchmarks.harness.command import say
from kotoba_server.daemon.dev_cluster import HOST, free_run

__all__ = [
    "HEAP",
    "LTS",
    "NEWEST",
    "QUICK_START",
    "Neo4jMissing",
    "Neo4jServer",
    "class_path_of",
    "neo4j_server",
]

LTS: Final = "5.26.30"
NEWEST: Final = "2026.08.1"
HEAP: Final = ("-Xms4g", "-Xmx4g")
QUICK_START: Final = ("-Xmx3g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
"""JVM options for tests. They save compilation at the cost of speed, so no benchmark uses them."""

_HERE: Final = Path(__file__).parent
_CLASS_PATH_GOAL: Final = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath"
_WITHOUT_FLEET: Final = {
    "dbms.fleet_manager.enabled": "false",
    "server.fleet_discovery.enabled": "false",
}
"""Newer releases can report to a fleet manager, and broadcast to the local network."""
_START_S: Final = 300.0
_STOP_S: Final = 60.0


class Neo4jMissing(RuntimeError):
    """The machine lacks Maven or a suitable JDK."""


class Neo4jServer(NamedTuple):
    address: str
    pid: int

    @property
    def url(self) -> str:
        return f"bolt://{self.address}"


@contextmanager
def neo4j_server(
    home: Path,
    version: str = LTS,
    *,
    settings: Mapping[str, object] | None = None,
    jvm_options: Sequence[str] = HEAP,
    http_address: str | None = None,
    with_apoc: bool = False,
) -> Iterator[Neo4jServer]:
    """Run a server without authentication. Data that is already in ``home`` is kept.

    APOC Core is available for the 5.26 series alone.
    """
    home = home.absolute()
    home.mkdir(parents=True, exist_ok=True)
    address = f"{HOST}:{free_run(1)}"
    http = {"server.http.enabled": "true", "server.http.listen_address": http_address}
    configuration = {
        "server.bolt.enabled": "true",
        "server.bolt.listen_address": address,
        "server.bolt.advertised_address": address,
        "server.memory.pagecache.size": "2g",
        "dbms.security.auth_enabled": "false",
        "dbms.usage_report.enabled": "false",
        **({} if version.startswith("5.") else _WITHOUT_FLEET),
        **(http if http_address else {}),
        **({"dbms.security.procedures.unrestricted": "apoc.*"} if with_apoc else {}),
        **(settings or {}),
    }
    (home / "neo4j.conf").write_text("".join(f"{k}={v}\n" for k, v in configuration.items()))
    java = _java(17 if version.startswith("5.") else 21)
    options = ("--add-opens=java.base/java.nio=ALL-UNNAMED", *jvm_options)
    class_path = class_path_of(version, with_apoc=with_apoc)
    if with_apoc:
        _install_apoc(class_path, home / "plugins")
        class_path = _without_hadoop(class_path)
    command = [java, *options, "-cp", class_path, str(_HERE / "Server.java"), str(home)]
    command += ["http"] if http_address else []
    log, pipe = home / "stderr.log", subprocess.PIPE
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors) as process,
    ):
        try:
            if not _becomes_ready(process):
                raise RuntimeError(f"Neo4j {version} did not start:\n{log.read_text()[-4000:]}")
            yield Neo4jServer(address, process.pid)
        finally:
            with suppress(subprocess.TimeoutExpired):
                process.communicate(timeout=_STOP_S)
            process.kill()


def _becomes_ready(process: subprocess.Popen[bytes]) -> bool:
    assert process.stdout is not None
    watchdog = Timer(_START_S, process.kill)
    watchdog.start()
    try:
        return any(line.strip() == b"ready" for line in process.stdout)
    finally:
        watchdog.cancel()


def _java(release_min: int) -> str:
    """Return the launcher of the first JDK that is new enough."""
    homes = [Path(home)] if (home := os.environ.get("JAVA_HOME")) else []
    if compiler := shutil.which("javac"):
        homes.append(Path(compiler).resolve().parents[1])
    for jdk in [*homes, *sorted(Path("/usr/lib/jvm").glob("*"))]:
        with suppress(OSError):
            release = re.search(r'JAVA_VERSION="(\d+)', (jdk / "release").read_text())
            if release and int(release[1]) >= release_min and (jdk / "bin/javac").exists():
                return str(jdk / "bin/java")
    raise Neo4jMissing(f"Neo4j needs a JDK {release_min} or newer; set JAVA_HOME to one")


def _install_apoc(class_path: str, plugins: Path) -> None:
    """Neo4j loads classes from the class path, but looks for procedures only in ``plugins``."""
    plugins.mkdir(exist_ok=True)
    for jar in map(Path, class_path.split(os.pathsep)):
        if jar.name.startswith("apoc-"):
            shutil.copy(jar, plugins)


def _without_hadoop(class_path: str) -> str:
    """APOC reads no file if it finds Hadoop, of which Neo4j has only the part for its importer."""
    jars = class_path.split(os.pathsep)
    return os.pathsep.join(jar for jar in jars if not Path(jar).name.startswith("hadoop-"))


def class_path_of(version: str, *, with_apoc: bool = False) -> str:
    """Return the libraries of a release, which Maven downloads on first use."""
    name = f"neo4j-{version}-apoc" if with_apoc else f"neo4j-{version}"
    listing = _HERE.parents[1] / ".venv/cache" / f"{name}.classpath"
    if listing.exists() and all(Path(j).is_file() for j in listing.read_text().split(os.pathsep)):
        return listing.read_text()
    if shutil.which("mvn") is None:
        raise Neo4jMissing("Maven downloads Neo4j, and mvn is not on the PATH")
    say(f"downloading Neo4j {version} (once)")
    properties = (f"-Dneo4j.version={version}", f"-Dmdep.outputFile={listing}")
    command = ["mvn", "--quiet", "--batch-mode", *properties, _CLASS_PATH_GOAL]
    command += ["-Papoc"] if with_apoc else []
    maven = subprocess.run(command, cwd=_HERE, capture_output=True, text=True, check=False)
    if maven.returncode:
        raise RuntimeError(f"Maven cannot download Neo4j {version}:\n{maven.stdout[:2000]}")
    return listing.read_text()
