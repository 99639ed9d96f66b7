"""Runs this tree's clients against the previous release's server, and the other way round.

The programs ``client_calls.py`` and ``client_calls.mjs`` must call every public method of a client.
"""

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest

from cluster_core.common.release import VERSION
from tests.clients.test_typescript import COMMANDS, SOURCE, run
from tests.documents import ROOT
from tests.fuzz.runs import KEY
from tests.oracle.runs import kotoba_cluster
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS, PREVIOUS_REPORTS, CommitMissing, extract, python_path

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(600)]

CALLS = Path(__file__).with_name("client_calls")
PAIRS = [(VERSION, PREVIOUS_REPORTS), (PREVIOUS_REPORTS, VERSION)]


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    paths = ("clients/python/kotoba_client", "clients/typescript")
    try:
        return {
            VERSION: ROOT,
            PREVIOUS_REPORTS: extract(PREVIOUS, tmp_path_factory.mktemp(PREVIOUS), paths),
        }
    except CommitMissing as error:
        missing("git-history", str(error))


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    return tmp_path_factory.mktemp("backups")


@pytest.fixture(scope="module")
def url_of(tmp_path_factory, backups):
    """Starts the server of a release on first use."""
    (key_file := tmp_path_factory.mktemp("key") / "key").write_text(KEY)
    options = {"admin_key_file": key_file, "backup_targets": backups}
    with ExitStack() as servers:

        @cache
        def start(release):
            commit = None if release == VERSION else PREVIOUS
            return servers.enter_context(kotoba_cluster(commit, **options)).urls[0]

        yield start


def compiled(source, folder):
    """Compile a TypeScript client without checking its types, and return its entry point."""
    package, compiler = source / "clients/typescript", SOURCE / "node_modules/typescript/bin/tsc"
    run("node", compiler, "--project", package, "--noCheck", "--outDir", folder, cwd=folder)
    shutil.copy(package / "package.json", folder)
    return folder / "index.js"


@pytest.mark.parametrize("kind", ["sync", "async", "typescript"])
@pytest.mark.parametrize(("client", "server"), PAIRS)
def test_every_method_of_a_client_works_with_the_other_release(
    sources, url_of, backups, tmp_path, client, server, kind
):
    name = f"{kind}-{client.replace('.', '')}"
    (target := backups / f"{name}-{server}").mkdir()
    if kind == "typescript":
        home = tmp_path
        program = [COMMANDS / "node", CALLS.with_suffix(".mjs"), compiled(sources[client], home)]
    else:
        home = sources[client]
        program = ["env", python_path(home), sys.executable, "-P", CALLS.with_suffix(".py"), kind]
    command = [*program, url_of(server), KEY, name, target]
    report = json.loads(subprocess.check_output(command, cwd=tmp_path))
    assert Path(report["file"]).is_relative_to(home)
    assert report["errors"] == {}
    assert report["uncalled"] == [], f"call these methods in {CALLS.name}"


LARGE_RESULTS = """
import sys
from kotoba_client import Client, KotobaError
with Client(sys.argv[1], api_key=sys.argv[2]) as db:
    read = "UNWIND range(1, 4000) AS i RETURN i, $text"
    assert [row["i"] for row in db.cypher(read, {"text": "x" * 10_000})] == [*range(1, 4001)]
    write = "UNWIND range(1, 1500) AS i CREATE (:Once) RETURN i"
    assert len(db.cypher(write, idempotency_key="once")) == 1500
    try:
        db.cypher(write, idempotency_key="once")
    except KotobaError as error:
        print(error)
    assert db.find_nodes("Once").count() == 1500
"""


@pytest.mark.parametrize(("client", "server"), PAIRS)
def test_a_client_of_the_other_release_loses_no_rows(sources, url_of, client, server):
    program = ["env", python_path(sources[client]), sys.executable, "-P", "-c", LARGE_RESULTS]
    assert b"was committed" in subprocess.check_output([*program, url_of(server), KEY])
