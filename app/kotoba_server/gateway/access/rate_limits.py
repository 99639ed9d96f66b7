"""Rate limits and concurrency limits for each API key and user. Each server enforces its own."""

from collections.abc import Iterator
from contextlib import contextmanager
from math import ceil
from time import monotonic
from typing import Final, NamedTuple

from cluster_core.common.config import LimitConfig
from cluster_core.common.security.principals import Principal
from kotoba_server.gateway.problems import RateLimited

__all__ = ["KeyUsage", "RateLimits"]

IDEMPOTENCY_S: Final = 3_600
"""The longest time for which an idempotency record is kept."""
USAGES_MIN: Final = 4_096
"""Beyond this many, idle entries are dropped: an identity provider may have any number of users."""


class RateLimits:
    """Tracks the usage of every API key and user that this server has seen."""

    def __init__(self, limits: LimitConfig) -> None:
        self._limits = limits
        self._usages: dict[str, KeyUsage] = {}
        self._sweep_at = USAGES_MIN

    def usage_of(self, identity: Principal) -> KeyUsage:
        usage = self._usages.get(owner := identity.uid or identity.id)
        if usage is None:
            if len(self._usages) >= self._sweep_at:
                self._usages = {key: kept for key, kept in self._usages.items() if not kept.is_idle}
                self._sweep_at = max(USAGES_MIN, 2 * len(self._usages))
            limits = self._limits
            usage = self._usages[owner] = KeyUsage(
                requests=TokenBucket("key_requests_per_s_max", limits.key_requests_per_s_max, 1),
                bytes=TokenBucket("key_bytes_per_s_max", limits.key_bytes_per_s_max, 1),
                idempotency_records=TokenBucket(
                    "key_idempotency_max", limits.key_idempotency_max, IDEMPOTENCY_S
                ),
                reads=ConcurrencyLimit("key_reads_max", limits.key_reads_max),
                subscribers=ConcurrencyLimit("key_subscribers_max", limits.key_subscribers_max),
            )
        return usage


class TokenBucket:
    """A token bucket that allows ``limit`` tokens in ``seconds``, on average and in a burst.

    A request may take more tokens than are left. Later requests are refused until the debt is paid.
    """

    __slots__ = ("_at", "_left", "_limit", "_name", "_per_s")

    def __init__(self, name: str, limit: int, seconds: float) -> None:
        self._name = name
        self._limit = limit
        self._per_s = limit / seconds
        self._left = float(limit)
        self._at = monotonic()

    def take(self, amount: int = 1) -> None:
        """Take ``amount`` tokens. If the bucket is empty, take none and raise RateLimited."""
        now = monotonic()
        left = min(self._limit, self._left + (now - self._at) * self._per_s)
        self._at = now
        self._left = left
        if left < 1:
            raise _limited(self._name, self._limit, ceil((1 - left) / self._per_s))
        self._left = left - amount

    @property
    def is_idle(self) -> bool:
        return self._left + (monotonic() - self._at) * self._per_s >= self._limit

    def spend(self, amount: int) -> None:
        """Charge for work that is already done; never refuses."""
        self._left -= amount


class ConcurrencyLimit:
    """A counting semaphore that raises RateLimited instead of waiting."""

    __slots__ = ("_limit", "_name", "_taken", "_waiting")

    def __init__(self, name: str, limit: int) -> None:
        self._name = name
        self._limit = limit
        self._taken = self._waiting = 0

    @property
    def is_idle(self) -> bool:
        return not self._taken

    def require_free(self) -> None:
        if self._taken - self._waiting >= self._limit:
            raise _limited(self._name, self._limit, 1)

    def enter(self) -> None:
        self.require_free()
        self._taken += 1

    def note_lock_wait(self, is_waiting: bool) -> None:
        """A request that waits for a lock does not count, or it could keep out the commit that it
        waits for. The server limits the number of waiters."""
        self._waiting += 1 if is_waiting else -1

    def leave(self) -> None:
        assert self._taken > 0
        self._taken -= 1

    @contextmanager
    def held(self) -> Iterator[None]:
        self.enter()
        try:
            yield
        finally:
            self.leave()


class KeyUsage(NamedTuple):
    """The limits of one API key or user on this server."""

    requests: TokenBucket
    bytes: TokenBucket
    idempotency_records: TokenBucket
    reads: ConcurrencyLimit
    subscribers: ConcurrencyLimit

    @property
    def is_idle(self) -> bool:
        """True if a new entry would behave the same."""
        buckets = (self.requests, self.bytes, self.idempotency_records)
        holds_nothing = self.reads.is_idle and self.subscribers.is_idle
        return holds_nothing and all(bucket.is_idle for bucket in buckets)


def _limited(name: str, limit: int, retry_after_s: int) -> RateLimited:
    error = RateLimited(
        f"This API key or user has reached a limit of this server: {limit} ({name})"
    )
    error.extra.update(limit=limit, name=name)
    error.retry_after_s = max(1, retry_after_s)
    return error
