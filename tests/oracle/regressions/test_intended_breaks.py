"""Tests that only a break which the changelog announces is accepted."""

import pytest

from tests.oracle.regressions import intended_breaks
from tests.oracle.regressions.__main__ import main
from tests.oracle.regressions.intended_breaks import Break, unannounced
from tests.oracle.regressions.operations import compare

OLD = Break("RETURN old()", "old")


@pytest.fixture
def one_break(monkeypatch):
    monkeypatch.setattr(intended_breaks, "BREAKS", (OLD,))


def test_the_changelog_announces_each_intended_break():
    assert unannounced() == []


@pytest.mark.parametrize(
    ("current", "earlier", "expected"),
    [
        ("### Removed\n| `old` | `new` |", "", []),
        ("Removes old.", "", [OLD]),
        ("Removes `older`.", "", [OLD]),
        ("", "Removes `old`.", [OLD]),
    ],
)
def test_only_the_name_in_the_current_section_counts(one_break, current, earlier, expected):
    assert unannounced(f"# Changelog\n## 2.0.0\n{current}\n## 1.0.0\n{earlier}\n") == expected


def test_the_command_refuses_an_unannounced_break(monkeypatch, capsys):
    monkeypatch.setattr(intended_breaks, "BREAKS", (Break("RETURN 1", "in no changelog"),))
    assert main([]) == 1
    assert "`in no changelog`" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("old", "other", "kinds"),
    [("error", 2, []), ("error", 3, ["statements"]), (1, 2, ["statements"])],
)
def test_a_probe_must_change_if_and_only_if_it_is_listed(one_break, old, other, kinds):
    before = {"statements": {OLD.subject: 1, "RETURN other()": 2}}
    findings = compare(before, {"statements": {OLD.subject: old, "RETURN other()": other}})
    assert [*findings.confirmed] == kinds
    assert findings.intended[OLD] == (old != 1)
