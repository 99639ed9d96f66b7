"""Tests that advice and warnings concern the cluster, user and database of the command."""

from unittest.mock import AsyncMock

import msgspec
import pytest

from cluster_core.catalog.credentials import Accounts, User
from cluster_core.common.reports.status import RestoreNote
from cluster_core.common.security.passwords import hash_password
from cluster_core.jobs.ingest.job import IngestJob
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.cli.commands import restore
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.credentials import use_credentials
from kotoba_server.connection.database import use_database

SAME = "kotoba --url http://127.0.0.1:9090 --user ada"


@pytest.fixture
def kotoba(capsys, respx_mock):
    def output(line, code=0):
        target = ["--url", "http://ada:secret@127.0.0.1:9090", "-d", "shop"]
        assert run(client_app, "kotoba", [*target, *line.split()]) == code
        return capsys.readouterr()

    yield output
    use_database(None)
    use_credentials({})


@pytest.mark.parametrize(
    ("advice", "shown"),
    [
        ("kotoba members remove node2 --force", f"{SAME} members remove node2 --force"),
        ("kotoba restore --give-up", f"{SAME} --database shop restore --give-up"),
        ("kotoba --database crm restore", f"{SAME} --database crm restore"),
        ("kotoba standby stop --empty", f"{SAME} standby stop --empty"),
        ("kotoba transactions", f"{SAME} transactions"),
        ("kotoba standby stop at the primary", "kotoba standby stop at the primary"),
    ],
)
def test_the_advice_of_a_server_gets_the_options_but_no_password(kotoba, respx_mock, advice, shown):
    issue = {"severity": "warning", "summary": "", "action": "", "command": advice}
    respx_mock.get(path__regex="/issues$").respond(json={"issues": [issue]})
    respx_mock.get(path__regex="/indexes$").respond(
        404, json={"code": "not_found", "detail": advice}
    )
    assert shown in kotoba("issues").out
    assert shown in kotoba("indexes list", code=1).err


def test_the_advice_to_empty_a_database_names_its_cluster(kotoba):
    refusal = kotoba("import --from bolt://127.0.0.1 --again", code=2).err
    assert f"{SAME} --database shop delete --all" in refusal


def test_an_option_that_has_no_effect_is_reported(kotoba, tmp_path):
    warnings = kotoba(f"--user bob backups {tmp_path} --expire 1d").err
    assert "--user and --key-file are ignored" in warnings
    assert "--database does not limit --expire" in warnings


@pytest.mark.parametrize("option", ["", "--without-keys"])
def test_a_restore_that_would_open_secured_data_unasked_is_given_up(
    kotoba, respx_mock, monkeypatch, option
):
    monkeypatch.setattr(restore, "_watched", lambda _, status: status)
    status = IngestJob(1, state="done", is_unprotected=True).status()
    respx_mock.route().respond(json=msgspec.to_builtins(status))
    kotoba(f"restore /backups --json {option}", code=0 if option else 1)
    first, *rest = (call.request for call in respx_mock.calls)
    assert (b"without_keys" in first.content) == bool(option)
    assert [request.method for request in rest] == ([] if option else ["DELETE"])


@pytest.mark.parametrize("line", ["restore", "restore /backups", "restore --watch"])
@pytest.mark.parametrize("field", ["cache_percent", "search_percent"])
def test_a_restore_names_the_command_that_watches_its_builds(
    kotoba, respx_mock, monkeypatch, line, field
):
    monkeypatch.setattr(restore, "_watched", lambda _, status: status)
    status = msgspec.to_builtins(IngestJob(1, cluster="c1", state="done").status())
    respx_mock.route().respond(json=status | {field: 40.5})
    assert f"40 % built; {SAME} --database shop restore --watch-cache" in kotoba(line).err


@pytest.mark.parametrize(
    ("end", "code"), [(True, 0), (False, 1), (KeyboardInterrupt, 130), (CommandFailed("gone"), 1)]
)
def test_a_watch_of_the_cache_succeeds_only_at_its_end(kotoba, respx_mock, monkeypatch, end, code):
    monkeypatch.setattr(restore, "_watched", lambda _, status: status)
    monkeypatch.setattr(restore, "show_cache_build", AsyncMock(side_effect=[end]))
    status = msgspec.to_builtins(IngestJob(1, state="done").status())
    respx_mock.route().respond(json=status | {"cache_percent": 0.0})
    output = kotoba("restore --watch-cache", code)
    assert output.out.startswith("opened") == ("no build" in output.err) == (code == 0)


def test_a_restore_that_revokes_its_own_credentials_succeeds_with_its_notes(kotoba, respx_mock):
    note = RestoreNote("ada is suspended", "kotoba cypher 'RETURN 1'")
    users = Accounts((User("ada", hash_password("ada's password", bytes(16), 1)),))
    status = IngestJob(1, cluster="c1", accounts=users, notes=(note,)).status()
    respx_mock.post().respond(json=msgspec.to_builtins(status))
    respx_mock.get().respond(401, json={"code": "unauthorized", "detail": "suspended"})
    output = kotoba("restore /backups")
    assert "refuses these credentials" in output.err
    assert "log in with --user or --key-file" in " ".join(output.out.split())
    assert f"note: ada is suspended\n  {SAME} cypher 'RETURN 1'\n" in output.out
