# Written by `make clients` from _async/liveness.py; do not edit.

"""Reads without a timeout, which last as long as their server is alive.

Only the server knows how long a Cypher statement may take: the timeout of ``IN TRANSACTIONS``
starts again for each batch. A client that gave up early would stop the statement halfway. So a
connection that has gone quiet probes ``/livez`` on another connection, and fails only when the
server has answered neither for :data:`FROZEN_S`.
"""

from collections.abc import Callable
from http import HTTPStatus
from math import inf
from time import monotonic
from typing import Final, TypeAlias

from kotoba_client._sync.world import Event, wait_for

__all__ = ["FROZEN_S", "Liveness"]

QUIET_S: Final = 1.0
"""Silence on a connection after which its server is probed."""
FROZEN_S: Final = 6.0
"""Time without any sign of life after which a server counts as frozen."""

Probe: TypeAlias = Callable[[str, str, float], int | None]
"""Sends a GET to a server's URL and a path, with a timeout. Returns the status, if any."""


class Liveness:
    """Probes servers on behalf of all connections of one transport."""

    def __init__(self, probe: Probe) -> None:
        self._probe = probe
        self._answered_at: dict[str, float] = {}
        self._probing: dict[str, Event] = {}

    def read[T](self, url: str, read: Callable[[float], T | None]) -> T:
        """Repeat ``read``, which returns None at its timeout. Raises TimeoutError if frozen."""
        frozen_at = inf  # set only by a failed probe, since this process may itself be paused
        while (received := read(QUIET_S)) is None:
            if (now := monotonic()) >= frozen_at:
                raise TimeoutError(f"no sign of life for {FROZEN_S:g} s")
            is_alive = self._is_alive(url)
            frozen_at = inf if is_alive else min(frozen_at, now + FROZEN_S - QUIET_S)
        return received

    def _is_alive(self, url: str) -> bool:
        """Probe ``url``, unless another connection is doing so, or has just had an answer."""
        recent, probe_s = monotonic() - QUIET_S, FROZEN_S - 2 * QUIET_S
        if self._answered_at.get(url, -inf) > recent:
            return True
        if (probed := self._probing.setdefault(url, own := Event())) is not own:
            wait_for(probed, probe_s)
            return self._answered_at.get(url, -inf) > recent
        try:
            status = self._probe(url, "/livez", probe_s)
            if status is None or status >= HTTPStatus.INTERNAL_SERVER_ERROR:  # from a proxy
                return False
            self._answered_at[url] = monotonic()
            return True
        finally:
            del self._probing[url]
            own.set()
