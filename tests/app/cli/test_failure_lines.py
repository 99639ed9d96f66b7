"""Tests of the advice that the command line adds to a server's error."""

import ssl

import httpx
import pytest

from kotoba_client.errors import Problem, ProblemError, Unreachable
from kotoba_server.connection import single_request


@pytest.mark.parametrize(
    ("credentials", "advises_key"),
    [
        ({"api_key": "k" * 32}, True),
        ({"api_key": "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"}, False),
        ({"user": "ann", "password": "a password"}, False),
    ],
    ids=["key", "token", "password"],
)
def test_only_the_holder_of_a_key_is_advised_to_get_another(credentials, advises_key, monkeypatch):
    monkeypatch.setattr(single_request, "credentials", lambda: credentials)
    problem = Problem(type="", title="", status=403, detail="Permission denied", code="forbidden")
    assert ("keys create" in single_request.failure_line(ProblemError(problem))) == advises_key


def test_an_untrusted_certificate_is_known_by_the_cause_of_the_error():
    error = httpx.ConnectError("")
    error.__cause__ = ssl.SSLCertVerificationError()
    error.__cause__.verify_message = "certificate has expired"
    line = single_request.failure_line(Unreachable("https://localhost", error))
    assert "is not trusted: certificate has expired; --tls-ca" in line
