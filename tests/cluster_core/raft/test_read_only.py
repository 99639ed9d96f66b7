"""Tests of ReadIndex rounds."""

from cluster_core.raft.read_only import ReadRounds, ReadState


def test_reads_that_wait_share_one_round() -> None:
    rounds = ReadRounds()
    rounds.add(71)
    rounds.add(72)
    assert rounds.open(5) == 1
    assert not rounds.waiting
    assert rounds.confirm(1) == [ReadState(71, 5), ReadState(72, 5)]
    assert not rounds.unconfirmed


def test_a_round_confirms_earlier_rounds_but_not_later_ones() -> None:
    rounds = ReadRounds()
    for context, index in ((1, 10), (2, 11), (3, 12)):
        rounds.add(context)
        rounds.open(index)
    assert rounds.confirm(2) == [ReadState(1, 10), ReadState(2, 11)]
    assert rounds.confirm(2) == []
    assert rounds.unconfirmed


def test_abandoned_reads_are_reported_and_their_round_is_never_reused() -> None:
    rounds = ReadRounds()
    rounds.add(1)
    rounds.open(4)
    rounds.add(2)
    assert rounds.abandon() == [1, 2]
    assert rounds.confirm(9) == []
    rounds.add(3)
    assert rounds.open(4) == 2
