"""Progress polling for the column cache and the search indexes, after a bulk load or a restore."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from typing import Final

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.importer.loading.restore_progress import PATH
from kotoba_server.importer.progress import Meter

__all__ = ["show_cache_build", "show_search_build", "watch_cache_build", "watch_search_build"]

POLL_S: Final = 0.1
POLL_S_MAX: Final = 2.0
START_POLLS_MAX: Final = 25
"""The wait ends if the build has not begun after so many polls, about half a minute."""
_PATIENCE_S: Final = 10.0


async def watch_cache_build(api: Api, meter: Meter) -> None:
    """End a bulk load. Its data is complete, so nothing that happens here fails the import."""
    await show_cache_build(partial(_percent, api, "cache_percent"), meter)


async def watch_search_build(api: Api, meter: Meter) -> None:
    """Like :func:`watch_cache_build`, for the vector and full-text indexes."""
    await show_search_build(partial(_percent, api, "search_percent"), meter)


async def show_cache_build(poll: Callable[[], Awaitable[float | None]], meter: Meter) -> bool:
    """Show what ``poll`` returns until that is None. Return False if the build never begins."""
    return await _show_build("column cache", poll, meter, START_POLLS_MAX)


async def show_search_build(poll: Callable[[], Awaitable[float | None]], meter: Meter) -> None:
    """Show what ``poll`` returns until that is None. A running build may long report 0 %."""
    await _show_build("search indexes", poll, meter, inf)


async def _show_build(
    name: str, poll: Callable[[], Awaitable[float | None]], meter: Meter, start_polls_max: float
) -> bool:
    if (percent := await poll()) is None:
        return True
    meter.note(f"the data is loaded and the database is open; building the {name}")
    meter.begin(name, 100.0, unit="%")
    meter.advance(percent, int(percent), free=True)
    pause_s, polls_left = POLL_S, start_polls_max
    while percent is not None and polls_left:
        meter.advance(percent, max(int(percent) - meter.rows, 0))
        polls_left -= not percent
        await asyncio.sleep(pause_s)
        pause_s, percent = min(1.2 * pause_s, POLL_S_MAX), await poll()
    return percent is None


async def _percent(api: Api, field: str) -> float | None:
    try:
        response = await api.request("GET", PATH, patience_s=_PATIENCE_S)
    except CommandFailed:
        return None
    percent: float | None = response.json()[field]
    return percent
