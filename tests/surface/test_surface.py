"""Tests that the changelog lists each break of the previous release's public surface.

Additions pass, unless they are required. That includes a new field of a response: the clients'
models are generated from its schema, and must also read the previous release's responses, so give
it a default in ``gateway/schemas/``. ``breaks.py`` says how the changelog lists a break.
"""

from pathlib import Path

import pytest

import kotoba_plugin
from cluster_core.common.release import VERSION
from tests.documents import ROOT
from tests.previous_release import PREVIOUS
from tests.surface.breaks import breaks, unlisted_breaks
from tests.surface.describe import SEPARATOR, describe, from_text, to_text

RECORD = Path(__file__).with_name(f"{PREVIOUS}.txt")
CHANGELOG = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")

FLAG = "command > kotoba > restore > --force"
SHARED_FLAG = "command > kotoba > status > --json"
ARGUMENT = "python > cluster_core > KotobaCluster > get_node > (timeout_ms)"
FIELD = "route > GET /v1/nodes/{} > response 200 application/json > {} > labels"
SMALL = (
    *(FLAG, SHARED_FLAG, ARGUMENT, f"{FIELD} > type string"),
    "command > kotoba > restore > --json",
    "python > cluster_core > KotobaCluster > get_edge > (timeout_ms)",
    "route > POST /v1/query > request application/json > {} > labels",
    "metric > kotoba_hits counter",
    "procedure > db.labels",
    "setting > tick_ms",
)
"""The leaves of a small surface."""


@pytest.fixture(scope="module")
def recorded():
    return from_text(RECORD.read_text())


@pytest.fixture(scope="module")
def current():
    return describe()


def without(surface, key):
    return {
        other: value
        for other, value in surface.items()
        if not (other + SEPARATOR).startswith(key + SEPARATOR)
    }


def unlisted_in_small(removed, section, older=""):
    paths = [key.split(SEPARATOR) for key in SMALL]
    surface = {SEPARATOR.join(path[: n + 1]): "" for path in paths for n in range(len(path))}
    changelog = f"# Changelog\n\n## 2.0.0\n\n{section}\n\n## 1.0.0\n\n{older}\n"
    return unlisted_breaks(surface, without(surface, removed), changelog, "2.0.0")


def test_only_the_previous_release_is_recorded():
    assert list(RECORD.parent.glob("*.txt")) == [RECORD]


@pytest.mark.slow
def test_the_changelog_lists_each_break(recorded, current):
    assert unlisted_breaks(recorded, current, CHANGELOG, VERSION) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "key",
    [
        "command > kotoba > restore",
        "command > kotoba-cluster > --failure-timeout-ms",
        "metric > kotoba_replicas gauge",
        "python > cluster_core > KotobaCluster > declare_index",
        "python > cluster_core > KotobaCluster > create_key > (name)",
        "route > GET /v1/status",
        "setting > isolation",
    ],
)
def test_the_real_changelog_does_not_excuse_another_removal(recorded, current, key):
    found = unlisted_breaks(recorded, without(current, key), CHANGELOG, VERSION)
    assert f"{key}: removed" in found


@pytest.mark.parametrize(
    ("removed", "section"),
    [
        (FLAG, "### Removed\n| `--force` | Nothing |"),
        (FLAG, "### Removed\n- The flag\n  `kotoba restore --force`"),
        (SHARED_FLAG, "### Removed\n| `kotoba status --json` | Nothing |"),
        (ARGUMENT, "### Removed\n| `KotobaCluster.get_node(timeout_ms=)` | Nothing |"),
        (FIELD, "### Removed\n| `labels` of `GET /v1/nodes/{cid}` | Nothing |"),
        (f"{FIELD} > type string", "### Changed\n- `labels` in `/v1/nodes/{cid}` is a list."),
        ("metric > kotoba_hits counter", "### Removed\n| `kotoba_hits_total` | Nothing |"),
        ("procedure > db.labels", "### Removed\n| `db.labels()` | Nothing |"),
        ("setting > tick_ms", "### Removed\n| `--tick-ms`, `KOTOBA_TICK_MS` | Nothing |"),
    ],
)
def test_a_listed_break_passes_only_in_the_current_section(removed, section):
    assert unlisted_in_small(removed, section) == []
    assert unlisted_in_small(removed, "", older=section) == [f"{removed}: removed"]


@pytest.mark.parametrize(
    ("removed", "section"),
    [
        (FLAG, "### Removed\n| --force | Nothing |"),
        (FLAG, "### Removed\n| `--force-all` | Nothing |"),
        (FLAG, "### Removed\n| `--insist` | `--force` |"),
        (FLAG, "### Changed\n- `--force` is faster."),
        (FLAG, "### Added\n- `--force`"),
        (SHARED_FLAG, "### Removed\n| `--json` | Nothing |"),
        (SHARED_FLAG, "### Removed\n| `kotoba restore --json` | |\n| `kotoba status --all` | |"),
        ("command > kotoba > restore", "### Removed\n| `kotoba restore --force` | Nothing |"),
        (ARGUMENT, "### Removed\n| `get_edge(timeout_ms=)` | Nothing |"),
        (FIELD, "### Removed\n| `labels` of `POST /v1/query` | Nothing |"),
        ("route > POST /v1/query", "### Removed\n| `labels` of `POST /v1/query` | Nothing |"),
        ("setting > tick_ms", "### Removed\n| `--tick-ms` | Nothing |"),
    ],
)
def test_a_mere_mention_does_not_list_a_break(removed, section):
    assert unlisted_in_small(removed, section) == [f"{removed}: removed"]


def test_the_plugin_api_is_recorded_and_stays_small(current):
    assert current["python > kotoba_plugin > Transaction > run > (statement)"] == "required"
    names = "Link Node Path Point Relationship Temporal Transaction Uuid Vector function procedure"
    assert kotoba_plugin.__all__ == names.split()


def test_a_record_reads_back_unchanged(current):
    assert from_text(to_text(current)) == current


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"g": "", "g > (x)": "required", "f > (c)": ""}, []),
        ({"f > (a)": None}, ["f > (a): removed"]),
        ({"f > (a)": "required"}, ["f > (a): newly required"]),
        ({"f > (c)": "required"}, ["f > (c): newly required"]),
        ({"f > (b)": ""}, []),
        ({"f > out > type null": "possible"}, ["f > out > type null: newly possible"]),
        ({"f > out": ""}, ["f > out: may be absent"]),
        ({"f > more": "always"}, ["f > more: newly always"]),
        ({"f > more": "", "f > more > inner": "always"}, []),
    ],
)
def test_removals_and_new_requirements_are_breaks_and_additions_are_not(change, expected):
    recorded = {"f": "", "f > (a)": "", "f > (b)": "required", "f > out": "always"}
    changed = {key: value for key, value in (recorded | change).items() if value is not None}
    assert list(map(str, breaks(recorded, changed))) == expected
