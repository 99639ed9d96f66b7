"""Tests of the advice that the command line adds to a server's error."""

import pytest

from kotoba_client.errors import Problem, ProblemError
from kotoba_server.connection import single_request


@pytest.mark.parametrize(
    ("detail", "advises_key"),
    [
        ("This request requires the role admin; your API key has the role reader", True),
        ("This request is closed to user 'ann', who may read only a part of a database", False),
    ],
)
def test_only_the_holder_of_a_key_is_advised_to_get_another(detail, advises_key, monkeypatch):
    monkeypatch.setattr(single_request, "credentials", dict)
    problem = Problem(type="", title="", status=403, detail=detail, code="forbidden")
    assert ("keys create" in single_request.failure_line(ProblemError(problem))) == advises_key
