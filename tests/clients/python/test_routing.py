"""Tests request routing and the retry policy of the Python client."""

import random

import pytest

from cluster_core.common.types import partition_of as database_partition_of
from cluster_core.graph.model.cid import cid_text
from kotoba_client.errors import (
    Conflict,
    NotFound,
    NotLeader,
    ProblemError,
    Timeout,
    Unavailable,
    Unreachable,
    error_of,
)
from kotoba_client.models import Leader, Problem
from kotoba_client.routing import Attempts, Cluster, Request, partition_of, pause_s
from tests.clients.python.statuses import STATUS
from tests.seeds import reported_seed

A, B, C = (f"http://{name}:8080" for name in "abc")
CID = cid_text(bytes(range(32)))
WRITE = Request(
    method="POST",
    path="/v1/operations",
    idempotency_key="k",
    repeatable=True,
    cid=CID,
    forwarded=True,
)
CREATION = Request(
    method="POST", path="/v1/operations", idempotency_key="k", repeatable=True, forwarded=True
)
GONE = Unreachable(A, OSError("gone"))
ONCE = Request(method="POST", path="/v1/keys")


def problem(
    kind: type[ProblemError], leader: str | None = None, *, retry_after_s: float = 0.0
) -> ProblemError:
    named = None if leader is None else Leader(node_id="x", address=leader)
    return error_of(
        Problem(type="", title="", status=0, detail="why", code=kind.code, leader=named),
        retry_after_s,
    )


def known_cluster(*addresses: str) -> Cluster:
    cluster = Cluster(addresses)
    cluster.partition_count = 64
    return cluster


def test_the_client_computes_the_same_partition_as_the_database() -> None:
    chance = random.Random(reported_seed())
    for _ in range(100):
        digest = chance.randbytes(32)
        assert partition_of(cid_text(digest), 64) == database_partition_of(digest, 64)


def test_servers_are_tried_round_robin_and_unresponsive_ones_last() -> None:
    cluster = Cluster(["a:8080", "b:8080", "https://c:8080/"])
    assert {cluster.any(0) for _ in range(3)} == {A, B, "https://c:8080"}
    cluster.was_silent(A, now=10)
    assert A not in {cluster.any(10.5) for _ in range(3)}
    assert A in {cluster.any(11) for _ in range(3)}


def test_discovered_servers_are_tried_when_all_seeds_are_unresponsive() -> None:
    cluster = Cluster(["a:8080"])
    cluster.name("b:8080")
    assert cluster.any(0) == A
    cluster.was_silent(A, now=0)
    assert cluster.any(0) == B
    cluster.was_silent(B, now=0)
    assert {cluster.any(0) for _ in range(2)} == {A, B}


def test_bulk_work_is_spread_over_all_servers() -> None:
    cluster = Cluster(["a:8080"])
    cluster.name("b:8080")
    assert {cluster.any(0, everywhere=True) for _ in range(2)} == {A, B}
    assert {cluster.any(0) for _ in range(2)} == {A}


def test_a_redirect_is_followed_at_once_and_the_leader_remembered() -> None:
    cluster = known_cluster("a:8080")
    attempts = Attempts(cluster, WRITE, 30, now=0)
    place = attempts.place(0)
    assert (place.url, place.forward) == (A, False)
    assert attempts.refused(problem(NotLeader, "b:8080"), now=0) == 0
    assert attempts.place(0).url == B
    attempts.answered(0)
    assert Attempts(cluster, WRITE, 30, now=1).place(1).url == B


def test_a_redirect_loop_backs_off() -> None:
    attempts = Attempts(known_cluster("a:8080"), WRITE, 30, now=0)
    attempts.place(0)
    assert attempts.refused(problem(NotLeader, "b:8080"), now=0) == 0
    attempts.place(0)
    assert attempts.refused(problem(NotLeader, "a:8080"), now=0) > 0


def test_writes_for_an_unreachable_leader_are_forwarded_for_a_while() -> None:
    cluster = known_cluster("a:8080")
    attempts = Attempts(cluster, WRITE, 30, now=0)
    attempts.place(0)
    attempts.refused(problem(NotLeader, "10.0.0.1:8080"), now=0)
    assert attempts.place(0).url == "http://10.0.0.1:8080"
    assert attempts.unanswered(GONE, 2, sent=False) == 0
    place = attempts.place(2)
    assert (place.url, place.forward) == (A, True)
    place = Attempts(cluster, WRITE, 30, now=500).place(500)
    assert (place.url, place.forward) == (A, True)


def test_placement_of_creations_is_left_to_the_servers() -> None:
    assert Attempts(known_cluster("a:8080"), CREATION, 30, now=0).place(0).forward


def test_an_unavailable_server_is_skipped() -> None:
    attempts = Attempts(known_cluster("a:8080", "b:8080"), CREATION, 30, now=0)
    first = attempts.place(0).url
    assert attempts.refused(problem(Unavailable, retry_after_s=1.0), now=0) == 0
    second = attempts.place(0).url
    assert {first, second} == {A, B}
    assert attempts.refused(problem(Unavailable, retry_after_s=1.0), now=0) == 1.0


def test_retry_after_is_honored_until_the_deadline() -> None:
    attempts = Attempts(known_cluster("a:8080"), WRITE, 10, now=0)
    attempts.place(0)
    assert attempts.refused(problem(Conflict, retry_after_s=3.0), now=0) == 3.0
    attempts.place(3)
    with pytest.raises(Conflict) as caught:
        attempts.refused(problem(Conflict, retry_after_s=3.0), now=8)
    assert caught.value.retry_with is None, "it was certainly not executed"


def test_an_unknown_outcome_says_how_to_resolve_it() -> None:
    attempts = Attempts(known_cluster("a:8080"), WRITE, 10, now=0)
    assert attempts.place(0).answer_s == 5
    attempts.refused(problem(Timeout), now=5)
    assert attempts.place(5).answer_s == 5, "no more than is left"
    with pytest.raises(Unreachable) as caught:
        attempts.unanswered(GONE, 10, sent=False)
    assert caught.value.retry_with == "k"


def test_the_timeout_grows_for_a_slow_server() -> None:
    attempts = Attempts(known_cluster("a:8080"), WRITE, 60, now=0)
    assert attempts.place(0).answer_s == 5
    attempts.refused(problem(Timeout), now=5)
    assert attempts.place(5).answer_s == 10


def test_a_non_idempotent_request_is_retried_only_if_it_was_not_executed() -> None:
    attempts = Attempts(known_cluster("a:8080", "b:8080"), ONCE, 30, now=0)
    attempts.place(0)
    assert attempts.unanswered(GONE, 0, sent=False) == 0
    attempts.place(0)
    with pytest.raises(Unreachable):
        attempts.unanswered(GONE, 0, sent=True)


def test_a_permanent_error_is_not_retried() -> None:
    attempts = Attempts(known_cluster("a:8080"), WRITE, 30, now=0)
    attempts.place(0)
    with pytest.raises(NotFound):
        attempts.refused(problem(NotFound), now=0)


def test_concurrent_failures_count_once_against_a_server() -> None:
    cluster = Cluster(["a:8080"])
    for _ in range(100):
        cluster.was_silent(A, now=0)
    assert cluster.answers(A, now=1)


def test_backoff_handles_a_server_that_is_down_for_days() -> None:
    cluster = Cluster(["a:8080"])
    for minute in range(3_000):
        assert cluster.answers(A, now=60 * minute)
        cluster.was_silent(A, now=60 * minute)
    assert pause_s(3_000) <= 2


def test_an_invalid_cid_is_sent_to_any_server_for_rejection() -> None:
    assert known_cluster("a:8080").leader("ann@example.org") is None


@pytest.mark.parametrize(
    ("whose", "timeout_s", "expected_s"),
    [("server", 30, 90), ("client", 2, 2), ("client", 900, 900), ("client", 9_000, 3_600)],
)
def test_the_first_attempt_of_a_statement_gets_the_whole_timeout(whose, timeout_s, expected_s):
    cluster = Cluster(["a:1"])
    cluster.learn(STATUS | {"cypher_timeout_ms": 90_000})
    request = Request(method="POST", path="/v1/cypher", statement_timeout=whose)
    assert Attempts(cluster, request, timeout_s, 0).place(0).answer_s == expected_s


def test_a_statement_fails_over_once_after_a_long_silence():
    request = Request(method="POST", path="/v1/cypher", repeatable=True, statement_timeout="server")
    attempts = Attempts(Cluster(["a:1", "b:1"]), request, 30, 0)
    silence = Unreachable(first := attempts.place(0).url, TimeoutError())
    assert attempts.unanswered(silence, 61, sent=True) == 0
    assert attempts.place(61).url != first
    with pytest.raises(Unreachable):
        attempts.unanswered(silence, 122, sent=True)
