"""Tests the Bolt session state machine."""

import asyncio

import pytest
from msgspec.structs import replace

from cluster_core.common.resources.memory import MemoryBudget
from cluster_core.common.resources.tenants import Owner, Tenant, owned_by
from cluster_core.cypher.statements import CypherResult
from cluster_core.errors import TooLarge
from kotoba_server.bolt.framing import Version, Violation
from kotoba_server.bolt.messages import (
    Begin,
    Commit,
    Greeting,
    Hello,
    Logoff,
    Logon,
    Options,
    Pull,
    Request,
    Reset,
    RowRange,
    Run,
    Token,
)
from kotoba_server.bolt.results import OpenResult
from kotoba_server.bolt.session import Session, State

OPEN_RESULTS_MAX = 8
RUN, BEGIN, PULL = Run("", {}, Options()), Begin(Options()), Pull(RowRange(-1))
GREETING = (Hello(Greeting()), Logon(Token()))
RESULT = CypherResult(columns=["n"], rows=[[1], [2], [3]], access="read", timestamp=1)


def after(*requests: Request, minor: int = 8) -> Session:
    session = Session(Version(5, minor), OPEN_RESULTS_MAX)
    for request in requests:
        assert session.admits(request)
        if isinstance(request, Run):
            session.open(OpenResult(RESULT))
        if isinstance(request, Pull):
            result = session.result(request.wanted.qid)
            result.take(request.wanted.n)
            if result.is_exhausted:
                session.close(request.wanted.qid)
        session.succeed(request)
    return session


@pytest.mark.parametrize("early", [RUN, BEGIN, PULL, Reset(), Commit(), Logoff()])
def test_requests_before_authentication_are_refused(early: Request) -> None:
    for session in after(), after(GREETING[0]), after(*GREETING, Logoff()):
        session.interrupt()
        with pytest.raises(Violation):
            session.admits(early)
        session.fail()
        assert session.state is State.DEFUNCT


def test_hello_carries_the_credentials_in_the_first_version() -> None:
    assert after(GREETING[0], minor=0).state is State.READY


def test_an_auto_commit_statement_ends_with_its_last_row() -> None:
    assert after(*GREETING, RUN, Pull(RowRange(2))).state is State.STREAMING
    assert after(*GREETING, RUN, Pull(RowRange(2)), Pull(RowRange(1))).state is State.READY


def test_a_commit_after_a_failure_is_ignored() -> None:
    session = after(*GREETING, BEGIN)
    session.fail()
    assert not session.admits(Commit())
    assert session.admits(Reset())
    session.succeed(Reset())
    assert session.state is State.READY


def test_a_reset_overtakes_queued_requests() -> None:
    session = after(*GREETING, BEGIN, RUN)
    session.interrupt()
    assert not session.admits(Commit())
    assert session.admits(Reset())
    session.succeed(Reset())
    assert session.admits(RUN)


def test_open_results_per_transaction_are_bounded() -> None:
    session = after(*GREETING, BEGIN, *[RUN] * OPEN_RESULTS_MAX)
    with pytest.raises(TooLarge):
        session.admits(RUN)
    result = session.result(0)
    assert (result.take(1), result.is_exhausted) == ([[1]], False)
    assert (result.take(5), result.is_exhausted) == ([[2], [3]], True)
    session.close(0)
    with pytest.raises(Violation):
        session.result(0)
    assert session.admits(RUN)


def open_results(session: Session, budget: MemoryBudget, count: int) -> None:
    for _ in range(count):
        session.reserve(budget, Tenant("shop", "ada"))
        session.open(OpenResult(replace(RESULT, size_bytes=50_000)))


async def test_small_open_results_are_bounded_by_memory() -> None:
    session, budget = after(*GREETING, BEGIN), MemoryBudget(64 << 20)
    open_results(session, budget, 100)
    held = budget.used_bytes["results"]
    for qid in range(50):
        session.close(qid)
    assert 50 * 50_000 < budget.used_bytes["results"] < held
    with pytest.raises(TooLarge, match="memory"):
        open_results(session, budget, 1_000)
    session.fail()
    assert budget.used_bytes["results"] == 0


async def test_small_open_results_give_way_to_another_tenant() -> None:
    session, budget = after(*GREETING, BEGIN), MemoryBudget(64 << 20)
    open_results(session, budget, 200)
    with owned_by(Owner(Tenant("blog", "bob"))):
        await asyncio.create_task(budget.admit("statements", 4 << 20, patience_s=0))
    assert (session.result(0).is_preempted, budget.used_bytes["results"]) == (True, 0)
