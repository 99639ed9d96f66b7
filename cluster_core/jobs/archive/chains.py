"""Backup chains for point-in-time restore: a full backup followed by contiguous increments.

A chain can restore the timestamp of its full backup and every later one up to its end. The parts
of one database (``manifests.py``) form chains in the same way. A database that reuses a name begins
with a full part, so it never continues the chain of its predecessor.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from cluster_core.common.hlc import format_timestamp, last_of_ms, rfc3339, wall_of
from cluster_core.common.types import Timestamp
from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.jobs.archive.manifests import Manifest, Span
from cluster_core.jobs.archive.rows import added

__all__ = [
    "Chain",
    "chain_to",
    "expired",
    "links",
    "of_cluster",
    "of_database",
    "stretches",
    "sums_of",
]

_NAMES_MAX: Final = 10
"""The most names that an error lists."""


class Chain(NamedTuple):
    """The backups needed to restore ``as_of``, in order. Later rows of the last one are skipped."""

    backups: tuple[Manifest, ...]
    as_of: Timestamp

    def databases(self) -> list[str]:
        """Return the databases that were backed up as of ``as_of``.

        Raises NotFound if one may have existed then, but its changes up to then were not saved.
        """
        last = self.backups[-1]
        covered = dict.fromkeys(
            part.database for part in last.contents if _has(part.span, self.as_of)
        )
        before = self.backups[-2] if self.as_of < last.span.upto else None
        if before and (missing := [name for name in before.databases if name not in covered]):
            raise NotFound(
                f"no backup has the database `{missing[0]}` as of {rfc3339(self.as_of)}, since it "
                f"was dropped, reloaded or left out between {_text(before.span.upto)} and "
                f"{_text(last.span.upto)}: choose one of those moments, or one database at a time"
            )
        return list(covered)

    def of(self, database: str) -> Chain:
        """Return the chain of one database's parts. Raises NotFound."""
        return chain_to(of_database(self.backups, database), self.as_of)


def of_cluster(backups: Iterable[Manifest], cluster: str | None) -> list[Manifest]:
    """Select the backups of one cluster by its id or a prefix of it.

    ``cluster`` is required if there are several. Raises NotFound and InvalidRequest.
    """
    found = [one for one in backups if one.span.cluster.startswith(cluster or "")]
    if not found:
        raise NotFound("there is no backup" + (f" of cluster {cluster[:64]}" if cluster else ""))
    newest = {one.span.cluster: one.span.upto for one in sorted(found, key=_order)}
    if len(newest) > 1:
        told = ", ".join(f"{name} (until {rfc3339(upto)})" for name, upto in newest.items())
        why = f"must name one of the clusters in this target: {told}"
        raise InvalidRequest(f"cluster {why}", errors=[{"where": "cluster", "why": why}])
    return found


def of_database(backups: Sequence[Manifest], database: str) -> list[Manifest]:
    """Select the parts of one database. Raises NotFound."""
    parts = [part for backup in backups for part in backup.contents if part.database == database]
    if not parts:
        names = max(backups, key=_order).databases
        listed = ", ".join(names[:_NAMES_MAX]) + (" and more" if names[_NAMES_MAX:] else "")
        raise NotFound(f"no backup has a database `{database[:63]}`; the newest has {listed}")
    return parts


def links(backups: Iterable[Manifest]) -> dict[Span, Manifest | None]:
    """Map each restorable backup to its base, or to None if it is a full backup.

    An increment without its base is omitted. If a full backup and an increment end at the same
    time, the next increment builds on the full one.
    """
    ends: dict[tuple[str, Timestamp], Manifest] = {}
    found: dict[Span, Manifest | None] = {}
    for backup in sorted(backups, key=_order):
        span = backup.span
        base = None if span.after is None else ends.get((span.cluster, span.after))
        if span.after is None or (base and _may_follow(backup, base)):
            found[span] = base
            ends[span.cluster, span.upto] = backup
    return found


def chain_to(backups: Sequence[Manifest], as_of: Timestamp | None = None) -> Chain:
    """Return the shortest chain that covers ``as_of`` among the backups of one cluster.

    The default is the end of the newest backup, with no fallback to an older one. Raises NotFound.
    """
    linked = links(backups)
    moment = max(one.span.upto for one in backups) if as_of is None else _meant(as_of, backups)
    having = sorted((one for one in backups if _has(one.span, moment)), key=_order, reverse=True)
    last = next((one for one in _full_first(having) if one.span in linked), None)
    if last is None:
        raise NotFound(_why_not(moment, having, list(linked)))
    chain = [last]
    while (base := linked[chain[-1].span]) is not None:
        chain.append(base)
    return Chain(tuple(reversed(chain)), moment)


def stretches(backups: Sequence[Manifest]) -> list[list[Manifest]]:
    """Group each full backup with the increments that build on it."""
    linked = links(backups)
    found: dict[Span, list[Manifest]] = {}
    for backup in sorted((one for one in backups if one.span in linked), key=_order):
        base = linked[backup.span]
        stretch = found[backup.span] = [] if base is None else found[base.span]
        stretch.append(backup)
    return [stretch for span, stretch in found.items() if span.after is None]


def sums_of(backups: Sequence[Manifest]) -> tuple[int, ...]:
    """Return the checksum of each partition at the end of a chain."""
    return tuple(added(*sums) for sums in zip(*(one.sums for one in backups), strict=True))


def expired(backups: Sequence[Manifest], before: Timestamp) -> list[Manifest]:
    """Return the backups that are not needed to restore any time from ``before`` on, newest first.

    Deleting them in this order never leaves an increment without its base. The newest restorable
    time of each cluster is always kept.
    """
    linked = links(backups)
    newest = {span.cluster: span for span in linked}
    needed = {one.span for one in backups if one.span.upto >= before} | set(newest.values())
    for backup in sorted(backups, key=_order, reverse=True):
        base = linked.get(backup.span)
        if backup.span in needed and base is not None:
            needed.add(base.span)
    return sorted((one for one in backups if one.span not in needed), key=_order, reverse=True)


def _may_follow(increment: Manifest, base: Manifest) -> bool:
    """The partition counts of backups with parts are compared in the chain of each database."""
    return bool(increment.parts or base.parts) or increment.partition_count == base.partition_count


def _order(backup: Manifest) -> tuple[Timestamp, bool]:
    return backup.span.upto, backup.span.after is None


def _meant(moment: Timestamp, backups: Sequence[Manifest]) -> Timestamp:
    """Resolve a time that a user gave with millisecond precision.

    Such a time means the end of its millisecond. If no backup covers that, use the end of a backup
    within the same millisecond, since that is what the user was shown.
    """
    if moment != last_of_ms(wall_of(moment)) or any(_has(one.span, moment) for one in backups):
        return moment
    ends = (one.span.upto for one in backups)
    return max((end for end in ends if wall_of(end) == wall_of(moment)), default=moment)


def _full_first(backups: list[Manifest]) -> list[Manifest]:
    return sorted(backups, key=lambda one: one.span.after is not None)


def _has(span: Span, moment: Timestamp) -> bool:
    return moment == span.upto or (span.after is not None and span.after < moment < span.upto)


def _why_not(moment: Timestamp, having: list[Manifest], whole: list[Span]) -> str:
    why = f"no backup covers {rfc3339(moment)}"
    if having:
        why = f"the increment that covers {rfc3339(moment)} lacks a backup that it builds on"
    earlier = [span.upto for span in whole if span.upto < moment]
    later = [span.upto for span in whole if span.upto > moment]
    if earlier:
        return f"{why}; the last moment before it that can be restored is {_text(max(earlier))}"
    if later:
        return f"{why}; the first moment that can be restored is {_text(min(later))}"
    return why


def _text(moment: Timestamp) -> str:
    return f"{format_timestamp(moment)} ({rfc3339(moment)})"
