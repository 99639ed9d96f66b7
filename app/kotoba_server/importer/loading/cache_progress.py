"""Progress polling for the first build of the column cache, after a bulk load or a restore."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api
from kotoba_server.importer.loading.restore_progress import PATH
from kotoba_server.importer.progress import Meter

__all__ = ["show_cache_build", "watch_cache_build"]

POLL_S: Final = 0.1
POLL_S_MAX: Final = 2.0
START_POLLS_MAX: Final = 25
"""The wait ends if the build has not begun after so many polls, about half a minute."""
_PATIENCE_S: Final = 10.0


async def watch_cache_build(api: Api, meter: Meter) -> None:
    """End a bulk load. Its data is complete, so nothing that happens here fails the import."""
    await show_cache_build(partial(_percent, api), meter)


async def show_cache_build(poll: Callable[[], Awaitable[float | None]], meter: Meter) -> bool:
    """Show what ``poll`` returns until that is None. Return False if the build never begins."""
    if (percent := await poll()) is None:
        return True
    meter.note("the data is loaded and the database is open; building the column cache")
    meter.begin("column cache", 100.0, unit="%")
    meter.advance(percent, int(percent), free=True)
    pause_s, polls_left = POLL_S, START_POLLS_MAX
    while percent is not None and polls_left:
        meter.advance(percent, max(int(percent) - meter.rows, 0))
        polls_left -= not percent
        await asyncio.sleep(pause_s)
        pause_s, percent = min(1.2 * pause_s, POLL_S_MAX), await poll()
    return percent is None


async def _percent(api: Api) -> float | None:
    try:
        response = await api.request("GET", PATH, patience_s=_PATIENCE_S)
    except CommandFailed:
        return None
    percent: float | None = response.json().get("cache_percent")  # absent up to release 0.6.0
    return percent
