"""Tests of choosing the surviving replica that continues a group."""

from itertools import groupby

import pytest
from msgspec.structs import replace

from cluster_core.jobs.disaster_recovery.inspection import GroupInspection, ReplicaInspection
from cluster_core.jobs.disaster_recovery.survivors import Loss, SurvivingGroup
from cluster_core.raft import Configuration


def replica(id: int, log: str, *, applied: int = 0, differs: bool = False) -> ReplicaInspection:
    """``log`` has the term of each of its entries."""
    terms = [0, *map(int, log)]
    begins = [next(places) for _, places in groupby(range(len(terms)), key=terms.__getitem__)]
    return ReplicaInspection(
        id=id,
        term=terms[-1],
        terms=tuple((index, terms[index]) for index in begins),
        last=len(log),
        applied=applied,
        written_at=len(log),
        configuration=Configuration.of([1, 2, 3]),
        differs=differs,
    )


def group(**replicas: ReplicaInspection) -> SurvivingGroup:
    return SurvivingGroup(
        {
            name: GroupInspection(highest=one.id, replica=one, indexes=())
            for name, one in replicas.items()
        }
    )


def test_the_replica_with_the_most_up_to_date_log_is_chosen() -> None:
    assert group(a=replica(1, "111"), b=replica(2, "1111")).heirs() == ["b"]
    assert group(a=replica(1, "1111"), b=replica(2, "12")).heirs() == ["b"]
    assert group(a=replica(1, "12"), b=replica(2, "12")).heirs() == ["a", "b"]


def test_a_replica_lacking_entries_that_another_applied_is_not_chosen() -> None:
    """The leader of term 4 has committed the second entry by one of its own, which went to the
    lost; ``a`` has an entry of term 3 that nobody else ever had (Raft, figure 8)."""
    older, newer = replica(1, "13"), replica(2, "12", applied=2)
    assert group(a=older, b=newer).heirs() == ["b"]


def test_truncated_entries_do_not_count_as_missing() -> None:
    short = replica(1, "11111")
    begun = ReplicaInspection(
        id=2,
        term=1,
        terms=((4, 1),),
        last=6,
        applied=6,
        written_at=0,
        configuration=short.configuration,
        differs=False,
    )
    behind = replica(3, "11", applied=2)
    assert group(a=short, b=begun).heirs() == ["b"]
    assert begun.has(2, 1)
    assert group(b=begun, c=behind).heirs() == ["b"]


def test_a_divergent_replica_is_the_last_resort() -> None:
    doubtful = replica(1, "111", applied=2, differs=True)
    assert group(a=doubtful, b=replica(2, "11")).heirs() == ["b"]
    assert group(a=doubtful, b=replica(2, "1")).heirs() == ["a"]


def test_an_empty_replica_is_not_a_candidate() -> None:
    empty = group(a=replica(1, ""))
    assert empty.heirs() == []
    assert empty.loss(None) == "everything"
    assert empty.written_at(None) == 0


@pytest.mark.parametrize(
    ("ids", "loss"), [((1, 2), "nothing"), ((1,), "last writes"), ((1, 9), "last writes")]
)
def test_a_majority_of_the_replicas_has_all_that_was_acknowledged(
    ids: tuple[int, ...], loss: Loss
) -> None:
    """Of ids, not of nodes: 9 was let go by the group, or has not joined it yet."""
    found = group(**{f"node{one}": replica(one, "11") for one in ids})
    assert found.loss("node1") == loss


def test_ids_and_terms_continue_above_all_that_were_seen() -> None:
    found = SurvivingGroup(
        {
            "a": GroupInspection(highest=7, replica=replica(2, "13"), indexes=()),
            "b": GroupInspection(highest=4, replica=None, indexes=()),
        }
    )
    assert (found.next_id, found.next_term) == (8, 4)


def test_a_salvaged_replica_does_not_count_towards_a_majority():
    intact, salvaged = replica(1, "11"), replace(replica(2, "111"), salvaged="prefix")
    assert group(a=intact, b=salvaged).heirs() == ["b"]
    assert group(a=intact, b=salvaged).loss("b") == "last writes"


def test_a_replica_with_gaps_is_the_last_resort():
    intact, with_gaps = replica(1, "1"), replace(replica(2, "111", applied=3), salvaged="gaps")
    assert group(a=intact, b=with_gaps).heirs() == ["a"]
    assert group(b=with_gaps).heirs() == ["b"]
    assert group(b=with_gaps).loss("b") == "damaged parts"
