"""Tests of backup chains: selection for a point in time, and expiry."""

from collections.abc import Iterable

import pytest

from cluster_core.errors import InvalidRequest, NotFound
from cluster_core.jobs.archive.chains import chain_to, expired, of_cluster
from cluster_core.jobs.archive.manifests import Manifest
from tests.cluster_core.jobs.archive.examples import listed

ALL = [listed(*span) for span in ((None, 10), (10, 20), (20, 30), (None, 30), (30, 40))]


def spans(backups: Iterable[Manifest]) -> list[tuple[int | None, int]]:
    return [(one.span.after, one.span.upto) for one in backups]


def test_a_restore_point_uses_the_shortest_chain() -> None:
    assert spans(chain_to(ALL).backups) == [(None, 30), (30, 40)]
    assert spans(chain_to(ALL, 30).backups) == [(None, 30)]
    assert spans(chain_to(ALL, 21).backups) == [(None, 10), (10, 20), (20, 30)]


@pytest.mark.parametrize(("moment", "told"), [(9, "the first moment"), (41, "the last moment")])
def test_a_time_that_no_backup_covers_is_refused(moment: int, told: str) -> None:
    with pytest.raises(NotFound, match=told):
        chain_to(ALL, moment)


def test_an_increment_without_its_base_is_an_error() -> None:
    with pytest.raises(NotFound, match=r"lacks a backup that it builds on.*0\.00010"):
        chain_to([ALL[0], ALL[2]])


def test_the_cluster_must_be_named_when_there_are_several() -> None:
    both = [*ALL, listed(None, 50, "c2")]
    with pytest.raises(InvalidRequest, match=r"c1 .* c2 "):
        of_cluster(both, None)
    assert of_cluster(both, "c1") == ALL


def test_expiry_keeps_required_bases_and_the_newest_restore_point() -> None:
    assert expired(ALL, 25) == []
    assert spans(expired(ALL, 31)) == [(20, 30), (10, 20), (None, 10)]
    assert expired(ALL, 99) == expired(ALL, 31)
