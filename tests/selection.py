"""Test selection for ``make check``: the quick tests that changed files can affect.

``python -m tests.selection BASE`` prints their paths, for the changes since the commit ``BASE``.
"""

import subprocess
import sys
from collections.abc import Iterable
from typing import Final

from tests.documents import ROOT

__all__ = ["AFFECTED", "EVERYTHING", "selected"]

EVERYTHING: Final = "tests"

_CONVENTIONS: Final = ("tests/documentation", "tests/surface", "tests/test_*.py")
"""These read documents and source files, so every selection has them."""

_QUERIES: Final = (
    "tests/app/bolt",
    "tests/cluster_core/algorithms",
    "tests/cluster_core/coordinator",
    "tests/cluster_core/cypher",
    "tests/cluster_core/search",
)
_SERVER: Final = ("tests/app", "tests/clients")

AFFECTED: Final = {
    "app/kotoba_server/importer/": ("tests/app/cli", "tests/app/importer"),
    "app/": _SERVER,
    "benchmarks/": ("tests/benchmarks",),
    "clients/": _SERVER,
    "cluster_core/algorithms/": _QUERIES,
    "cluster_core/cypher/": _QUERIES,
    "cluster_core/search/": (*_QUERIES, "tests/app/test_search.py"),
    "docs/": (),
    "helm/": ("tests/kubernetes",),
    "monitoring/": ("tests/monitoring",),
}
"""The tests for a folder, by the first entry that matches. Any other file affects all tests."""


def selected(changed: Iterable[str]) -> list[str]:
    patterns = {*_CONVENTIONS, *(tests for path in changed for tests in _affected(path))}
    if EVERYTHING in patterns:
        return [EVERYTHING]
    found = {path for pattern in patterns for path in ROOT.glob(pattern)}
    outermost = (path for path in found if found.isdisjoint(path.parents))
    return sorted(path.relative_to(ROOT).as_posix() for path in outermost)


def _affected(path: str) -> tuple[str, ...]:
    if path.endswith(".md"):
        return ()
    if path.startswith("tests/") and _is_test(path):
        return tuple(_with_importers(path))
    tests = next((tests for it, tests in AFFECTED.items() if path.startswith(it)), (EVERYTHING,))
    if path.startswith("app/"):
        return (*tests, *_mentioning("kotoba_server", "tests/cluster_core/**/test_*.py"))
    return tests


def _is_test(path: str) -> bool:
    return path.rpartition("/")[2].startswith("test_")


def _with_importers(path: str) -> list[str]:
    """Return a test file and those that import it, directly or not."""
    found = [path]
    for file in found:  # it grows meanwhile
        if not _is_test(file):
            return [EVERYTHING]
        module = file.removesuffix(".py").replace("/", ".")
        found += [it for it in _mentioning(module, "tests") if it not in found]
    return found


def _mentioning(text: str, paths: str) -> list[str]:
    return _git("grep", "--untracked", "--files-with-matches", "--fixed-strings", text, "--", paths)


def _git(*arguments: str) -> list[str]:
    done = subprocess.run(
        ["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )
    if done.stderr and done.returncode:
        sys.exit(done.stderr)
    return done.stdout.splitlines()


if __name__ == "__main__":
    untracked = _git("ls-files", "--others", "--exclude-standard")
    print(*selected(untracked + _git("diff", "--name-only", "--no-renames", sys.argv[1], "--")))
