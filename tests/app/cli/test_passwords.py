"""Tests how ``kotoba`` obtains, sends and changes a password, against a fake server."""

import getpass
import json
import warnings
from base64 import b64decode

import httpx
import pytest

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.client_settings import ClientSettings
from kotoba_server.connection.connect import connect
from kotoba_server.connection.credentials import credentials, use_credentials

KEY = "0123456789abcdef" * 4


@pytest.fixture(autouse=True)
def typed(monkeypatch):
    """The answers to hidden prompts. Once they are used up, there is no terminal."""
    answers = []

    def ask(prompt):
        if not answers:
            warnings.warn("no terminal", getpass.GetPassWarning, stacklevel=1)
            pytest.fail("a password would be read from standard input")
        return answers.pop(0)

    monkeypatch.setattr(getpass, "getpass", ask)
    yield answers
    use_credentials({})
    assert not answers


def kotoba(*arguments):
    return run(client_app, "kotoba", [*arguments])


def sender_of(request):
    kind, text = request.headers["authorization"].split()
    return b64decode(text).decode() if kind == "Basic" else text


def test_a_password_comes_from_a_prompt_a_variable_or_a_file(
    respx_mock, monkeypatch, tmp_path, typed
):
    route = respx_mock.get(path="/v1/indexes").respond(json={"indexes": []})
    file = tmp_path / "password"
    file.write_bytes(" fichiér \r\n".encode())
    typed.append("typed")
    assert kotoba("indexes", "list", "-u", "ada") == 0
    monkeypatch.setenv("KOTOBA_USER", "bob")
    monkeypatch.setenv("KOTOBA_PASSWORD", "ことば")
    assert kotoba("indexes", "list") == 0
    assert kotoba("--password-file", str(file), "indexes", "list") == 0
    monkeypatch.setenv("KOTOBA_API_KEY", KEY)
    assert kotoba("indexes", "list") == 0
    assert kotoba("--username=ada", "indexes", "list") == 0
    senders = [sender_of(call.request) for call in route.calls]
    assert senders == ["ada:typed", "bob:ことば", "bob: fichiér ", KEY, "ada:ことば"]
    assert "ことば" not in repr(ClientSettings.load({}))


def test_help_and_completion_ask_for_no_password():
    assert kotoba("--user", "ada", "status", "--help") == 0
    assert kotoba("--user", "ada", "completion", "bash") == 0
    connect({"user": "ada"}, may_prompt=False)
    assert credentials() == {}


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ("-u ada", "no terminal"),
        ("-u ada -p hunter22", "KOTOBA_PASSWORD"),
        ("-u ada --password=hunter22", "KOTOBA_PASSWORD"),
        ("-u ada:hunter22", "only the name"),
        ("-u ada --password-file /", "cannot read /"),
        ("--password-file /", "needs --user"),
        ("--url bolt://ada:hunter22@127.0.0.1:7687", "not 'bolt://127.0.0.1:7687'"),
    ],
)
def test_a_mistake_is_explained_without_the_password(arguments, advice, capsys, respx_mock):
    assert kotoba("status", *arguments.split()) == 2
    error = capsys.readouterr().err
    assert advice in error
    assert "hunter22" not in error


def test_a_password_in_the_url_is_sent_but_not_shown(respx_mock, capsys):
    route = respx_mock.get().mock(side_effect=httpx.ConnectError)
    assert kotoba("--url", "http://ada:hunter%402@127.0.0.1:8080", "status") == 1
    assert sender_of(route.calls[0].request) == "ada:hunter@2"
    assert "cannot reach http://127.0.0.1:8080" in capsys.readouterr().err


@pytest.fixture
def expired(respx_mock):
    """A server at which the password ``old`` must be changed, to 8 characters or more."""

    def answer(request):
        if sender_of(request) == "ada:long enough":
            return httpx.Response(200, json={"indexes": []})
        if sender_of(request) != "ada:old":
            return httpx.Response(401, json={"code": "unauthorized", "detail": "Wrong"})
        if b"ALTER CURRENT USER" not in request.content:
            return httpx.Response(403, json={"code": "password_change_required", "detail": "No"})
        if len(json.loads(request.content)["parameters"]["new"]) < 8:
            return httpx.Response(422, json={"code": "invalid_request", "detail": "Too short"})
        return httpx.Response(200, json={})

    respx_mock.route().mock(side_effect=answer)


def test_the_prompt_opens_only_after_a_required_change(expired, typed, monkeypatch, capsys):
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr(
        "kotoba_server.cli.shell.prompt.converse",
        lambda runner, url: len(runner._node.request("GET", "/v1/indexes")["indexes"]),
    )
    typed.append("wrong")
    assert kotoba("cypher", "-u", "ada") == 1
    typed += ["old", "one", "another", "short", "short", "long enough", "long enough"]
    assert kotoba("cypher", "-u", "ada") == 0
    assert capsys.readouterr().err.splitlines() == [
        "kotoba: unauthorized: Wrong",
        "The password must be changed.",
        "kotoba: the passwords differ",
        "kotoba: Too short",
        "The password is changed.",
    ]


def test_other_commands_say_how_to_change_the_password(expired, typed, capsys):
    typed += ["old", "old", "long enough", "long enough"]
    assert kotoba("cypher", "-u", "ada", "RETURN 1") == 1
    assert "--change-password" in capsys.readouterr().err
    assert kotoba("cypher", "-u", "ada", "--change-password") == 0
    assert kotoba("cypher", "--change-password") == 2
