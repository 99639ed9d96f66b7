"""Tests the output of ``kotoba standby``."""

import pytest

from cluster_core.jobs.ingest.notes import policy_command
from kotoba_server.cli.commands import standby


def test_the_command_for_an_ended_policy_is_printed_intact(monkeypatch, capsys):
    command = policy_command("shop", "[red] :smile: sessions" * 9, 1_000)
    status = dict.fromkeys(("source", "cluster", "unplanned", "problem"))
    status |= {"state": "open", "databases": [], "expiry_commands": [command]}
    monkeypatch.setattr(standby, "request", lambda *_: status)
    standby.show("", as_json=False)
    assert command.removeprefix("kotoba") in capsys.readouterr().out


@pytest.mark.parametrize(("state", "words"), [("copying", "would get"), ("open", "and gets")])
def test_credentials_that_only_the_standby_has_are_listed(monkeypatch, capsys, state, words):
    status = dict.fromkeys(("source", "cluster", "unplanned", "problem", "expiry_commands"))
    status |= {"state": state, "databases": [], "rows_copied": 0, "own_credentials": ["user ada"]}
    monkeypatch.setattr(standby, "request", lambda *_: status)
    standby.show("", as_json=False)
    printed = capsys.readouterr().out
    assert words in printed
    assert printed.endswith("\n  user ada\n")
