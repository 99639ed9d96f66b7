"""Tests that the public API still has everything that a recorded release offered.

Additions pass, unless they are required. That includes a new field of a response: the clients'
models are generated from its schema, and must also read an earlier release's responses, so give it
a default in ``gateway/schemas/``.

For a rename, add a row to ``cluster_core/compat/aliases.py``.
"""

from pathlib import Path

import pytest

import kotoba_plugin
from cluster_core.compat.aliases import CLI_WORDS, SETTINGS
from tests.surface.describe import PUBLIC_MODULES, SEPARATOR, describe, from_text, to_text

RELEASES = {path.stem: from_text(path.read_text()) for path in Path(__file__).parent.glob("*.txt")}

_INDEX_FIELDS = ("properties", "twins", "unique")
_ADDED_AFTER_FIRST_RELEASE = {
    "DELETE /v1/indexes/{}/{} > response 200 application/json >": _INDEX_FIELDS,
    "GET /v1/indexes > response 200 application/json > {} > indexes > [] >": _INDEX_FIELDS,
    "POST /v1/indexes > response 200 application/json >": _INDEX_FIELDS,
    "POST /v1/indexes > response 201 application/json >": _INDEX_FIELDS,
    "GET /v1/status > response 200 application/json >": ("cautions", "follow", "mode"),
}
DELIBERATE = {
    "333d3b2": (
        "route > POST /v1/query > response 200 application/json > {} > rows > [] > {} > via: may",
        "python > app.internal.transport > HttpTransport > asgi > async",
        "python > app.internal.transport > HttpTransport > identify > ",
        "python > app.internal.transport > HttpTransport > set_peers > ",
        "python > app.main > Gateway > (",
        # These work, but a forwarded method has its signature only on an instance.
        "python > cluster_core.cluster > KotobaCluster > on_",
        # This release had no clients, and cannot share a cluster with a later one.
        *(
            f"route > {response} {{}} > {field}: newly always"
            for response, fields in _ADDED_AFTER_FIRST_RELEASE.items()
            for field in fields
        ),
    ),
}
"""Accepted differences, by the start of their descriptions. See CHANGELOG.md."""
_BACKUP_PROGRESS = tuple(
    f"route > {response} {{}} > backups > [] > {{}} > progress: newly always"
    for response in (
        "DELETE /v1/backups/{} > response 200 application/json >",
        "GET /v1/backups > response 200 application/json > {} > jobs > [] >",
        "POST /v1/backups > response 202 application/json >",
    )
)
"""0.8.0 has published the field as required. The Python client gives it a default of its own."""
for _release in RELEASES.keys() - {"333d3b2", "56c57f4"}:
    DELIBERATE[_release] = (*DELIBERATE.get(_release, ()), *_BACKUP_PROGRESS)


def current_name(key):
    """Translate old flags, subcommands and settings as the command line does."""
    kind, *parts = key.split(SEPARATOR)
    if kind == "setting":
        parts = [SETTINGS.get(part, part) for part in parts]
    elif kind == "command":
        words = CLI_WORDS | {a.replace("_", "-"): b.replace("_", "-") for a, b in SETTINGS.items()}
        for index, part in enumerate(parts):
            word = part.lstrip("-")
            parts[index] = part.removesuffix(word) + words.get(word, word)
    return SEPARATOR.join([kind, *parts])


def breaks(recorded, current):
    """Return the changes that can break a program written for ``recorded``."""
    found = []
    recorded = {key if key in current else current_name(key): one for key, one in recorded.items()}
    for key, value in recorded.items():
        parent = key.rpartition(SEPARATOR)[0]
        if key not in current:
            if value != "possible" and (not parent or parent in current):
                found.append(f"{key}: removed")
        elif value == "always" != current[key]:
            found.append(f"{key}: may be absent")
    for key, value in current.items():
        is_new = value != recorded.get(key) and key.rpartition(SEPARATOR)[0] in recorded
        if is_new and value in ("required", "possible", "always"):
            found.append(f"{key}: newly {value}")
    return sorted(found)


@pytest.fixture(scope="module")
def current():
    keys = (key.split(SEPARATOR) for surface in RELEASES.values() for key in surface)
    recorded = {parts[1] for parts in keys if parts[0] == "python" and len(parts) == 2}
    return describe(recorded.union(PUBLIC_MODULES))


@pytest.mark.slow
@pytest.mark.parametrize("release", sorted(RELEASES))
def test_nothing_of_a_release_is_removed_or_newly_required(release, current):
    found = breaks(RELEASES[release], current)
    deliberate = DELIBERATE.get(release, ())
    assert [one for one in found if not one.startswith(deliberate)] == []
    assert all(any(one.startswith(start) for one in found) for start in deliberate)


def test_the_plugin_api_is_recorded_and_stays_small(current):
    assert current["python > kotoba_plugin > Transaction > run > (statement)"] == "required"
    names = "Link Node Path Point Relationship Temporal Transaction function procedure"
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
    assert breaks(recorded, changed) == expected
