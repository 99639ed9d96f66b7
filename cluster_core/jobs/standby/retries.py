"""Retry loop of standby replication: repeats a step, and reports an error once it lasts."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.scheduling.supervision import report_failure
from cluster_core.errors import KotobaError

__all__ = ["RETRY_S", "repeat"]

log = logging.getLogger("kotoba.standby")

RETRY_S: Final = 0.2
PASSING_S: Final = 2.0
"""An error is reported once it has lasted this long, and is then retried less often."""

REPORTED_RETRY_S: Final = 0.7


async def repeat(
    is_due: Callable[[], bool],
    step: Callable[[], Awaitable[object]],
    report: Callable[[str], Awaitable[None]],
) -> None:
    """Run ``step`` for as long as it ``is_due``."""
    lasts_at: float | None = None
    while is_due():
        try:
            await step()
            lasts_at = None
        except KotobaError as error:
            lasts_at = lasts_at or within(PASSING_S)
            if has_lasted := now() >= lasts_at:
                with suppress(KotobaError):
                    await report(error.detail)
            await asyncio.sleep(REPORTED_RETRY_S if has_lasted else RETRY_S)
        except Exception:
            report_failure(log, "standby replication failed and will be retried")
            await asyncio.sleep(PASSING_S)
