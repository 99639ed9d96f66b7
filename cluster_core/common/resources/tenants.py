"""Tenant isolation: no user or database can use up a limit that all of them share.

A *tenant* is one user of one database. Up to a limit, requests are served in order of arrival, so
a lone tenant can use all of it. Beyond the limit lies a reserve of half its size, which is handed
out by a dynamic threshold, like the shared buffer of a switch: a tenant may hold no more than stays
free. Whoever has filled the limit thus gets nothing of the reserve, the next tenant gets half of
it, the one after that a quarter, and so on.

Physical memory has no such reserve. It is taken back instead (``memory.py``).
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, NamedTuple

import msgspec

from cluster_core.common.reports.activity import DATABASE
from cluster_core.errors import Overloaded

__all__ = [
    "OWNER",
    "Owner",
    "Shortage",
    "Shortages",
    "Slots",
    "Tenant",
    "dominant",
    "fits_reserve",
    "owned_by",
]

REPORTED_S: Final = 300.0
"""How long a shortage stays an issue."""
_GROUP_FACTOR: Final = 8
"""All tenants of one database, or of one user, may hold this many times what stays free."""
_DOMINANCE: Final = 2
"""A database or user gives way to one that needs less than half as much, so no two take turns."""


class Tenant(NamedTuple):
    database: str = DATABASE
    user: str = ""
    """The name of a user or an API key. It is empty in a cluster without credentials."""


class Owner(NamedTuple):
    """The work that holds a resource."""

    tenant: Tenant = Tenant()
    preempt: Callable[[], bool] | None = None
    """Aborts the work with a transient error, or returns False if it is too late for that."""
    holds_claims: Callable[[], bool] | None = None
    """Returns True if other transactions may have to wait for the work."""


OWNER: Final = ContextVar("owner", default=Owner())  # noqa: B039 (it is immutable)
"""The owner of what the running task reserves."""


@contextmanager
def owned_by(owner: Owner) -> Iterator[None]:
    token = OWNER.set(owner)
    try:
        yield
    finally:
        OWNER.reset(token)


def fits_reserve(holdings: Mapping[Tenant, int], tenant: Tenant, more: int, limit: int) -> bool:
    """Return True if ``tenant`` may take ``more``, although the total then exceeds ``limit``."""
    free = limit + max(limit // 2, 2) - sum(holdings.values()) - more
    of_database = sum(held for other, held in holdings.items() if other.database == tenant.database)
    of_user = sum(held for other, held in holdings.items() if other.user == tenant.user != "")
    return (
        holdings.get(tenant, 0) + more <= free
        and max(of_database, of_user) + more <= _GROUP_FACTOR * free
    )


def dominant(holdings: Mapping[Tenant, int], tenant: Tenant, more: int) -> frozenset[Tenant]:
    """Return the tenants of the database, or else the user, that must give way to ``tenant``."""
    for field, own in enumerate(tenant):
        totals = Counter({own: more})
        for other, held in holdings.items():
            totals[other[field]] += held
        ((largest, held),) = totals.most_common(1)
        if own and largest and held > _DOMINANCE * totals[own]:
            return frozenset(other for other in holdings if other[field] == largest)
    return frozenset()


class Shortage(msgspec.Struct, array_like=True, frozen=True):
    """A limit that was reached, and the tenant that held the most of it."""

    setting: str
    resource: str
    database: str
    user: str
    percent: int


class Shortages:
    """The latest shortage of each resource on one server."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[float, Shortage]] = {}

    def note(self, setting: str, resource: str, holdings: Mapping[Tenant, int]) -> None:
        if total := sum(holdings.values()):
            holder = max(holdings, key=holdings.__getitem__)
            shortage = Shortage(setting, resource, *holder, 100 * holdings[holder] // total)
            self._latest[resource] = asyncio.get_running_loop().time(), shortage

    def recent(self) -> list[Shortage]:
        since = asyncio.get_running_loop().time() - REPORTED_S
        return [shortage for at, shortage in self._latest.values() if at > since]


class Slots:
    """A limit on concurrency, with a reserve. ``state`` completes "256 statements are …"."""

    def __init__(
        self, setting: str, limit: int, resource: str, state: str, shortages: Shortages
    ) -> None:
        self.used = 0
        self._setting = setting
        self._limit = limit
        self._resource = resource
        self._state = state
        self._shortages = shortages
        self._holdings: dict[Tenant, int] = {}

    def acquire(self, tenant: Tenant, count: int = 1) -> None:
        """Take ``count`` slots, or raise Overloaded. A lone request may exceed the limit."""
        if self.used + count > self._limit and self.used:
            name, limit = self._setting, self._limit
            self._shortages.note(name, f"slots for {self._resource}", self._holdings)
            if not fits_reserve(self._holdings, tenant, count, limit):
                detail = f"{limit} {self._resource} are {self._state} on this server ({name})"
                raise Overloaded(detail, limit=limit, name=name)
        self.used += count
        self._holdings[tenant] = self._holdings.get(tenant, 0) + count

    def try_acquire(self, tenant: Tenant) -> bool:
        try:
            self.acquire(tenant)
        except Overloaded:
            return False
        return True

    def keep(self, tenant: Tenant, count: int = 1) -> None:
        """Take slots for work that has been admitted already."""
        self.release(tenant, -count)

    def release(self, tenant: Tenant, count: int = 1) -> None:
        self.used -= count
        if held := self._holdings.pop(tenant, 0) - count:
            self._holdings[tenant] = held
