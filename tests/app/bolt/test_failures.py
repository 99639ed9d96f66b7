"""The metadata of FAILURE messages."""

from cluster_core.errors import OutcomeUnknown
from kotoba_server.bolt.failures import failure_of


def test_an_unknown_outcome_advises_no_http_header():
    error = OutcomeUnknown("not decided in time; retry with the same Idempotency-Key")
    message = failure_of(error, (5, 0), commits=True)["message"]
    assert message == "It is not known whether this was committed: not decided in time"
