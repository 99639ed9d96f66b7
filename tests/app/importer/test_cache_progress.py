"""Tests of a bulk load's wait for the column cache, which must always end without an error."""

from unittest.mock import AsyncMock, Mock

import pytest

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import GaveUp
from kotoba_server.importer import progress
from kotoba_server.importer.loading import cache_progress
from kotoba_server.importer.loading.cache_progress import (
    START_POLLS_MAX,
    watch_cache_build,
    watch_search_build,
)


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(cache_progress, "POLL_S", 0)
    monkeypatch.setattr(progress, "_LINE_EVERY_S", 0)


def status(percent):
    return Mock(json=lambda: {"cache_percent": percent})


async def polls(*responses):
    api = Mock(request=AsyncMock(side_effect=responses))
    await watch_cache_build(api, progress.Meter(None))
    return api.request.call_count


async def test_the_build_is_shown_until_it_ends(capsys):
    assert await polls(*map(status, [0, 40.5, *[99] * 50, None])) == 53
    lines = [line.split(",")[0] for line in capsys.readouterr().err.splitlines()]
    assert lines[1:3] == ["column cache: 40 %", "column cache: 99 %"]


@pytest.mark.parametrize(
    "response",
    [status(None), CommandFailed("forbidden"), GaveUp("no answer")],
    ids=["no build", "refused", "server down"],
)
async def test_the_wait_ends_quietly_without_a_report(response, capsys):
    assert await polls(response) == 1
    assert not capsys.readouterr().err
    assert await polls(status(10), response) == 2


async def test_a_build_that_never_begins_is_not_awaited():
    assert await polls(*[status(0)] * 99) == 1 + START_POLLS_MAX


async def test_search_indexes_are_awaited_although_they_long_report_nothing(capsys):
    percents = [*[0] * 2 * START_POLLS_MAX, 50, None]
    responses = [Mock(json=Mock(return_value={"search_percent": it})) for it in percents]
    api = Mock(request=AsyncMock(side_effect=responses))
    await watch_search_build(api, progress.Meter(None))
    assert api.request.call_count == len(percents)
    assert "search indexes: 50 %" in capsys.readouterr().err


async def test_the_time_left_ignores_what_was_built_before_the_watch(monkeypatch, capsys):
    monkeypatch.setattr(progress, "time", clock := Mock(monotonic=lambda: 0.0))
    percents = iter([50, 60, None])

    async def every_minute(*_, **__):
        now = clock.monotonic() + 60
        clock.monotonic = lambda: now
        return status(next(percents))

    await watch_cache_build(Mock(request=every_minute), progress.Meter(None))
    assert capsys.readouterr().err.splitlines()[-1] == "column cache: 60 %, 4:00 left"
