"""Tests how the Python client sends and changes a password, against mock servers."""

import json
from base64 import b64encode

import httpx
import pytest

from kotoba_client import Client, Forbidden, PasswordChangeRequired, Request, Unreachable
from tests.clients.python.statuses import STATUS

CID = "bafyreigdmqpykrgxyaxtlafqpqhzrb7qy2rh75nldvfd4tucqmqqme5yje"
DONE = {"cid": CID, "version": CID, "partition": 0, "timestamp": "1.00000"}
PASSWORD = " ことば:sécret "


def basic(password):
    return "Basic " + b64encode(f"zoë:{password}".encode()).decode()


def test_a_password_goes_to_the_given_servers_and_to_a_leader_that_they_name(respx_mock):
    respx_mock.route(host="a").mock(side_effect=httpx.ConnectError)
    respx_mock.get(path="/v1/status").respond(json=STATUS)
    leader = {"node_id": "c", "address": "c:1"}
    respx_mock.post(host="b").respond(307, json={"code": "not_leader", "leader": leader})
    written = respx_mock.post(host="c").respond(json=DONE)
    with Client("a:1", "b:1", user="zoë", password=PASSWORD) as db:
        db.update_node(CID, {"n": 1})
    assert written.called
    assert {call.request.headers["authorization"] for call in respx_mock.calls} == {basic(PASSWORD)}
    assert not any(call.request.url.userinfo for call in respx_mock.calls)


def test_a_required_change_is_possible_although_discovery_is_refused(respx_mock):
    def answer(request):
        if request.headers["authorization"] == basic("new"):
            return httpx.Response(200, json=STATUS)
        if b"ALTER CURRENT USER" in request.content:
            assert json.loads(request.content)["parameters"] == {"old": PASSWORD, "new": "new"}
            return httpx.Response(200, json={})
        return httpx.Response(403, json={"code": "password_change_required"})

    respx_mock.route().mock(side_effect=answer)
    with Client("a:1", user="zoë", password=PASSWORD) as db:
        view = db.using(timeout_s=5)
        with pytest.raises(PasswordChangeRequired) as refusal:
            db.cypher("RETURN 1")
        assert isinstance(refusal.value, Forbidden)
        db.change_password("new")
        assert view.request("GET", "/v1/status") == STATUS


def test_a_change_whose_outcome_is_unknown_is_not_repeated(respx_mock):
    respx_mock.get(path="/v1/status").respond(json=STATUS)
    change = respx_mock.post(path="/v1/cypher").mock(side_effect=httpx.ReadError)
    with Client("a:1", "b:1", user="zoë", password=PASSWORD) as db, pytest.raises(Unreachable):
        db.change_password("new")
    assert change.call_count == 1


@pytest.mark.parametrize(
    "given",
    [
        {"user": "ada"},
        {"password": "hunter22"},
        {"user": "ada", "password": "hunter22", "api_key": "k"},
        {"user": "ada:hunter22", "password": ""},
        {"user": "ada", "password": "hunter22\udcff"},
    ],
)
def test_unusable_credentials_are_refused_without_being_shown(given):
    with pytest.raises(ValueError, match="user") as refusal:
        Client("a:1", **given)
    assert "hunter22" not in repr(refusal.value)


def test_a_password_is_in_no_repr_or_error():
    assert "hunter22" not in repr(Request(method="POST", path="/", body={"new": "hunter22"}))
    error = Unreachable("http://ada:hunter22@a:1", OSError())
    assert "hunter22" not in f"{error!r} {error.url}"
