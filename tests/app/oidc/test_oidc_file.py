"""Tests the reader of ``--oidc-file``, with the example of docs/operate/single-sign-on.md."""

import re

import pytest

from kotoba_server.cli.commands.dev import dev
from kotoba_server.command_errors import CommandFailed
from kotoba_server.daemon.serve import serve
from kotoba_server.settings.oidc import fingerprint, read_oidc_file
from tests.documents import ROOT

PAGE = (ROOT / "docs/operate/single-sign-on.md").read_text()
EXAMPLE = re.search(r"```text\n(dbms.*?)```", PAGE, re.DOTALL)[1]
CORP = "dbms.security.oidc.corp."


@pytest.fixture
def saved(tmp_path):
    def save(text, encoding="utf-8"):
        (path := tmp_path / "oidc.conf").write_bytes(text.encode(encoding))
        return path

    return save


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r", " \t\n  "])
def test_the_example_is_read_as_any_editor_saves_it(saved, encoding, line_end):
    (provider,) = read_oidc_file(saved(EXAMPLE.replace("\n", line_end), encoding))
    assert (provider.id, provider.display_name) == ("corp", "Company login")
    assert (provider.audience, provider.username_claim) == (("kotoba",), "email")
    assert provider.params["scope"] == "openid profile email"
    assert provider.roles_by_group == {"Data Science": {"reader", "analyst"}, "dba": {"admin"}}


@pytest.mark.parametrize(
    ("written", "group"),
    [
        ('"cn=a,dc=b;c"', "cn=a,dc=b;c"),
        ("'cn=a'", "cn=a"),
        ("/Owner's team", "/Owner's team"),
        (r"CORP\\team", r"CORP\team"),
        (r"B\u00fcro \ud83d\ude00", "Büro 😀"),
    ],
)
def test_a_group_keeps_its_name_and_its_roles_add_up(saved, written, group):
    text = EXAMPLE.replace("dba = admin", f"{written} = admin; {written}=editor;")
    assert read_oidc_file(saved(text))[0].roles_by_group[group] == {"admin", "editor"}


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("# Other", "dbms.security.require_local_user=true\n#", "7: dbms.security.require_local"),
        ("claims.username", "claims.user", f"{CORP}claims.user is not supported"),
        (f"{CORP}audience", "#", f"{CORP}audience is missing"),
        (f"{CORP}well", "#", f"{CORP}well_known_discovery_uri is missing"),
        (f"{CORP}claims.groups", "#", f"{CORP}claims.groups is missing"),
        ("claims.username", "audience", "audience is already set in line 3"),
        ("https://", "http://", "must be an https:// URL"),
        ("https://", "http://127.0.0.1.", "must be an https:// URL"),
        ("https://", "https://name:secret@", "without credentials"),
        ("display_name=Company login", "auth_flow=implicit", "auth_flow must be pkce"),
        ("well_known_discovery_uri", "issuer", "set jwks_uri, auth_endpoint, token_endpoint"),
        ("well_known_discovery_uri", "jwks_uri", "without it, set issuer"),
        ("# Other", f"{CORP}token_endpoint=http://a.example\n#", "must be an https:// URL"),
        ("# Other", f"{CORP}auth_endpoint=javascript:a\n#", "must be an https:// URL"),
        ("# Other", f"{CORP}jwks_file=keys\n#", "must be an absolute path"),
        ("# Other", f"{CORP}jwks_file=/a\n{CORP}jwks_uri=https://a.example\n#", "does not go with"),
        ("=groups", "=groups # ours", "or a comment"),
        ("=groups", "=$.realm.roles", "JSONPath"),
        ("mapping=\\", "mapping=", "line 9 is neither key=value nor a comment"),
        ("=groups", "=", "groups has no value"),
        ("analyst;", "analyst", "lacks a semicolon"),
        ("Data Science", "Data\xa0Science", "invisible character"),
        ("Company login", '"Company login"', "without quotes"),
        ("dba", "dba,ops", "quotes"),
        ('"Data Science"', "“Data Science”", "quotes"),
        ("dba", r"CORP\team", "invalid escape"),
        ("profile email", "profile;\\", "runs into the next setting"),
        pytest.param(EXAMPLE, "", "well_known_discovery_uri is missing", id="empty"),
    ],
)
def test_a_faulty_file_is_refused_with_its_cause(saved, old, new, message):
    with pytest.raises(ValueError, match=re.escape(message)):
        read_oidc_file(saved(EXAMPLE.replace(old, new)))


def test_the_commands_exit_with_code_2(saved, monkeypatch):
    monkeypatch.delenv("KOTOBA_AUTH", raising=False)
    for start, message in (
        (lambda: serve({"oidc_file": saved("a=b")}), "line 1: a is not supported"),
        (lambda: dev(1, 0, None, oidc_file=saved("a=b")), "line 1: a is not supported"),
        (lambda: dev(1, 0, None, oidc_file=saved(EXAMPLE)), "KOTOBA_AUTH"),
    ):
        with pytest.raises(CommandFailed, match=f"--oidc-file.*{message}") as failure:
            start()
        assert failure.value.exit_code == 2


def test_only_the_meaning_of_a_file_affects_its_fingerprint(saved):
    first, same, other = (
        fingerprint(read_oidc_file(saved(EXAMPLE.replace("reader, analyst", roles))))
        for roles in ("reader, analyst", "analyst,reader", "reader")
    )
    assert first == same != other


def test_a_file_keeps_the_fingerprint_that_0_7_0_gave_it(saved):
    shortest = f"{CORP}well_known_discovery_uri=https://a.example\n{CORP}audience=b,a\n"
    assert fingerprint(read_oidc_file(saved(EXAMPLE))) == "aad41c4db43c397a"
    assert fingerprint(read_oidc_file(saved(shortest))) == "f38cf3e8272bebce"
    assert (
        fingerprint(read_oidc_file(saved(f"{shortest}{CORP}claims.audience=azp")))
        != "f38cf3e8272bebce"
    )
