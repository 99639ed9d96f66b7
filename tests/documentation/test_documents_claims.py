"""Tests that every command in the documentation, and every example in a guide, is run by a test.

A test that runs all commands of its blocks claims the blocks as a whole. A test that picks commands
states their count, so that a new command fails here: add it to the test, then update the count.

In a guide, a program or a block of Cypher counts as one command, which only a claim of its language
covers. A block that no test can run follows a line such as ``<!-- needs: Kubernetes -->``.
"""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pytest

from tests.documents import (
    DOCUMENTS,
    GUIDES,
    PLAIN_CYPHER_GUIDES,
    ROOT,
    blocks_of,
    commands_of,
    lines_typed,
)

_PART: Final = re.compile(
    r"^## ([^\n]+)|^(?: *<!-- needs: (\w[^\n]*) -->\n)? *```(\w*)[^\n]*\n(.*?)^ *```$",
    re.MULTILINE | re.DOTALL,
)
PYTHON: Final = ".venv/bin/python "
MAKE: Final = "make "
SHOWN: Final = {"csv", "json", "text"}
"""Languages of the blocks that show output or the contents of a file."""
PROGRAMS: Final = {"", "cypher", "go", "java", "py", "python", "ts"}
"""Languages of the other blocks that are not shell commands."""


@dataclass(frozen=True, slots=True)
class Claim:
    """States that ``test`` runs the commands of ``document`` that match these filters."""

    document: str
    test: str
    under: str | None = None
    language: str | None = None
    begin: tuple[str, ...] = ("",)
    count: int | None = None


@dataclass(frozen=True, slots=True)
class Typed:
    document: str
    under: str
    language: str
    text: str
    needs: str
    """The outside service that the block is marked with, if any."""

    def is_of(self, claim: Claim) -> bool:
        return (
            claim.document == self.document
            and claim.under in (None, self.under)
            and (
                claim.language == self.language or not (claim.language or self.language in PROGRAMS)
            )
            and self.text.startswith(claim.begin)
        )


_PIP: Final = "installed/test_pip.py"
_SYSTEMD: Final = "installed/test_systemd.py"
_CONTAINERS: Final = "installed/test_containers.py"
_ROUND_TRIP: Final = "app/cli/test_neo4j_round_trip.py"
_BOLT_IMPORT: Final = "app/cli/test_bolt_import.py"
_PODS: Final = "installed/test_pods.py"
_HTTP: Final = "documentation/test_http_api_document.py"
_USAGE: Final = "documentation/test_usage_documents.py"
_CLUSTER: Final = "documentation/test_cluster_documents.py"
_FOLDERS: Final = "documentation/test_folders_document.py"
_LOAD_CSV: Final = "cluster_core/cypher/runtime/test_load_csv.py"
_PLUGINS: Final = "documentation/test_plugins_document.py"
_RETRIEVAL: Final = "libraries/test_retrieval_document.py"
_TIME_TRAVEL: Final = "documentation/test_time_travel_document.py"
_TUTORIAL: Final = "documentation/test_tutorial_documents.py"

CLAIMS: Final = (
    Claim("README.md", _PIP, begin=("make run", ". .venv/"), count=2),
    Claim("README.md", _USAGE, begin=(".venv/bin/kotoba ",), count=1),
    Claim("README.md", _USAGE, under="Import and query", count=3),
    Claim("docs/use/folders.md", _FOLDERS),
    Claim("docs/use/file-formats.md", _USAGE),
    Claim("docs/use/retrieval.md", _RETRIEVAL),
    Claim("docs/use/plugins.md", _PLUGINS),
    Claim("clients/other-languages.md", _PIP, begin=("pip ",), count=1),
    Claim("clients/other-languages.md", "clients/test_other_languages.py", count=2),
    Claim("clients/python/README.md", _PIP, count=1),
    Claim("clients/typescript/README.md", _PIP, count=4),
    Claim("docs/start/quickstart.md", _PIP, under="Install"),
    Claim("docs/start/quickstart.md", _PIP, under="Run the demo", count=1),
    Claim("docs/start/quickstart.md", _CLUSTER, "Survive a server failure", "console"),
    Claim("docs/start/tutorial.md", _TUTORIAL),
    Claim("docs/operate/checklist.md", _TUTORIAL),
    Claim("docs/start/data-model.md", "documentation/test_bulk_document.py", count=1),
    Claim("docs/use/csv.md", "app/cli/test_import_dry_run.py", count=1),
    Claim("docs/start/neo4j.md", "app/cli/test_throwaway.py", under="Run your tests", count=2),
    Claim("docs/start/neo4j.md", _BOLT_IMPORT, begin=("kotoba import --from ",), count=1),
    Claim("docs/use/import-export.md", _BOLT_IMPORT, under="Copy a running database", count=1),
    Claim("docs/use/import-export.md", "documentation/test_bulk_document.py", count=9),
    Claim("docs/use/cypher.md", _USAGE, language="console"),
    Claim("docs/operate/aliases.md", "documentation/test_aliases_document.py", language="console"),
    Claim("docs/use/databases.md", "documentation/test_databases_document.py", language="console"),
    Claim("docs/use/export.md", _ROUND_TRIP, under="Go back to Neo4j", count=6),
    Claim("docs/use/export.md", "documentation/test_bulk_document.py", count=6),
    Claim("docs/operate/backup.md", "documentation/test_restore_document.py", language="console"),
    Claim("docs/operate/backup.md", "documentation/test_restore_document.py", count=4),
    Claim("docs/operate/cluster.md", _CLUSTER, language="console"),
    Claim("docs/operate/damage.md", "process/test_damaged_files.py", count=1),
    Claim("docs/operate/deployment.md", "test_production.py", under="Use more cores", count=2),
    Claim("docs/operate/deployment.md", "process/test_repartitioning.py", language="console"),
    Claim("docs/operate/deployment.md", "libraries/test_nginx.py", language="nginx"),
    Claim("docs/operate/deployment.md", _SYSTEMD, count=13),
    Claim("docs/operate/disaster-recovery.md", "process/test_recover.py", count=10),
    Claim("docs/operate/docker.md", _CONTAINERS, count=17),
    Claim("docs/operate/kubernetes.md", _PODS, under="Log queries", count=1),
    Claim("docs/operate/kubernetes.md", "kubernetes/test_operations.py"),
    Claim("docs/operate/kubernetes-clients.md", _PODS, under="Pace a restart"),
    Claim("docs/operate/kubernetes-clients.md", _PODS, under="Use a public certificate"),
    Claim("docs/operate/kubernetes-clients.md", "kubernetes/test_operations.py", count=1),
    Claim("docs/operate/kubernetes-data.md", _PODS, count=8),
    Claim("docs/operate/monitoring.md", _SYSTEMD, begin=("timedatectl ",), count=1),
    Claim("docs/operate/monitoring.md", "documentation/test_alerts_document.py", count=11),
    Claim("docs/operate/clones.md", "documentation/test_clones_document.py", language="console"),
    Claim("docs/operate/restore.md", "documentation/test_restore_document.py", language="console"),
    Claim("docs/operate/restore.md", "documentation/test_restore_document.py", count=6),
    Claim("docs/operate/security.md", "documentation/test_users_document.py", language="console"),
    Claim("docs/operate/standby.md", "documentation/test_standby_document.py", language="console"),
    Claim("docs/operate/standby.md", "documentation/test_standby_document.py", count=1),
    Claim("docs/operate/tls.md", "documentation/test_tls_document.py", count=7),
    Claim("docs/operate/upgrades.md", _SYSTEMD, count=5),
    Claim("docs/operate/users.md", "documentation/test_users_document.py", language="console"),
    # The programs of the guides, and the Cypher that needs more than an empty database.
    Claim("docs/start/tutorial.md", _TUTORIAL, language="py", count=1),
    Claim("docs/use/clients.md", "clients/test_clients.py", language="python"),
    Claim("docs/use/drivers.md", _USAGE, language="python"),
    Claim("docs/use/embedding.md", _USAGE, language="python"),
    Claim("docs/use/embedding.md", "app/test_pytest_plugin.py", language="py", count=1),
    Claim("docs/use/expiry.md", "documentation/test_expiry_document.py", None, "cypher", count=4),
    Claim("docs/use/folders.md", _FOLDERS, language="python", count=2),
    Claim("docs/use/folders.md", "installed/test_other_libraries.py", language="py", count=1),
    Claim("docs/use/gds.md", "libraries/test_libraries.py", language="python", count=1),
    Claim("docs/use/load-csv.md", _LOAD_CSV, language="cypher", count=1),
    Claim("docs/use/plugins.md", _PLUGINS, language="cypher", count=4),
    Claim("docs/use/plugins.md", _PLUGINS, language="py", count=6),
    Claim("docs/use/retrieval.md", _RETRIEVAL, language="python", count=2),
    Claim("docs/use/search.md", _USAGE, language="python", count=2),
    Claim("docs/use/time-travel.md", _TIME_TRAVEL, language="python", count=1),
    Claim("docs/use/transactions.md", _USAGE, language="python", count=1),
    Claim("docs/use/transactions.md", "libraries/test_java_and_go.py", language="java", count=1),
    Claim("docs/operate/checklist.md", _TUTORIAL, language="py", count=1),
    Claim("docs/operate/monitoring.md", _USAGE, language="python", count=1),
    # The reference.
    Claim("docs/reference/http-api.md", _HTTP, language="console"),
    Claim("docs/reference/http-json.md", _HTTP, language="console"),
    Claim("docs/reference/http-neo4j.md", _HTTP, language="console"),
    Claim("docs/reference/http-cluster.md", _HTTP, language="console"),
)
"""A command belongs to the first claim that matches."""

TOO_LONG: Final = {
    "check": "make test includes its tests",
    "sim": "make sim-ci plays a few seeds with the same program",
    "sim-mutants": "make test-all tests every mutant, and tests/simulation/README.md runs one",
}
"""Make targets that neither a test nor a script in ``.ci/`` runs, and what covers them instead."""


def typed_of(document: Path, page: str) -> Iterator[Typed]:
    """Yield the commands of ``page``, the text of ``document``, that need a claim or a mark."""
    under = ""
    for heading, needs, language, block in _PART.findall(page):
        under = heading or under
        if heading or language in SHOWN:
            continue
        if language == "console":
            texts = [command.text for command in commands_of(block)]
        elif language in PROGRAMS:
            is_run = document in PLAIN_CYPHER_GUIDES and block in blocks_of(document, "cypher")
            texts = [block] if document in GUIDES and not is_run else []
        else:
            texts = lines_typed(block)
        for text in texts:
            yield Typed(str(document.relative_to(ROOT)), under, language, text, needs)


TYPED: Final = [
    typed for document in DOCUMENTS for typed in typed_of(document, document.read_text())
]


def claim_of(typed: Typed) -> Claim | None:
    return next((claim for claim in CLAIMS if typed.is_of(claim)), None)


def is_covered(typed: Typed) -> bool:
    return bool(typed.needs or claim_of(typed))


def unclaimed(*begin: str) -> set[str]:
    left = (typed.text for typed in TYPED if not is_covered(typed) and typed.text.startswith(begin))
    return {text.partition("  #")[0].strip() for text in left}


def test_every_documented_command_is_assigned_to_a_test() -> None:
    assert unclaimed("") == unclaimed(MAKE, PYTHON), "have a test type it, and say so in CLAIMS"


@pytest.mark.parametrize("language", ["", "cypher", "python", "ruby", "sh", 'ts title="a.ts"'])
@pytest.mark.parametrize(
    ("mark", "is_enough"),
    [("", False), ("<!-- needs: -->\n", False), ("<!-- needs: S3 -->\n", True)],
)
def test_a_new_example_needs_a_claim_or_the_name_of_a_service(
    language: str, mark: str, is_enough: bool
) -> None:
    page = f"{mark}```{language}\nexample\n```\n"
    (typed,) = typed_of(ROOT / "docs/use/dashboard.md", page)
    assert is_covered(typed) == is_enough


def test_the_claim_of_a_whole_guide_covers_no_program() -> None:
    (typed,) = typed_of(ROOT / "docs/use/folders.md", "```java\nexample\n```\n")
    assert not is_covered(typed)


@pytest.mark.parametrize("claim", CLAIMS, ids=lambda claim: f"{claim.document}-{claim.test}")
def test_each_test_assignment_matches_commands_in_its_document(claim: Claim) -> None:
    claimed = [one.text for one in TYPED if claim_of(one) is claim]
    assert claimed
    assert claim.count in (None, len(claimed)), f"does {claim.test} type all of {claimed}?"
    name = "README" if claim.document == "README.md" else Path(claim.document).name
    assert name in (ROOT / "tests" / claim.test).read_text()


def test_documented_make_targets_run_in_ci_or_are_listed_as_too_slow() -> None:
    targets = {word for text in unclaimed(MAKE) for word in text.split()[1:] if "=" not in word}
    scripts = "".join((ROOT / ".ci" / name).read_text() for name in ("run", "run-all"))
    by_ci = " ".join(re.findall(r"^step make (.+)", scripts, re.MULTILINE)).split()
    set_up = ".venv/.ready"  # a prerequisite of all the others
    assert targets - {*by_ci, set_up} == TOO_LONG.keys()
    makefile = (ROOT / "Makefile").read_text()
    assert TOO_LONG.keys() <= set(re.findall(r"^([\w-]+):", makefile, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("text", sorted(unclaimed(PYTHON)))
def test_documented_developer_commands_succeed(text: str) -> None:
    command = [sys.executable, *shlex.split(text)[1:]]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
