"""Tests of stored intents and their index."""

import pytest

from cluster_core.graph.evaluation.parts import LockKind
from cluster_core.replication.locking.intents import (
    WIDE_HOLDERS_MAX,
    WIDE_LOCKS_MIN,
    Intent,
    IntentIndex,
    StoredIntent,
    decode_stored_intent,
    encode_intent,
)


def test_both_forms_of_an_intent_have_the_same_fields() -> None:
    assert StoredIntent.__struct_fields__ == Intent.__struct_fields__


@pytest.mark.parametrize("width", [1, WIDE_LOCKS_MIN])
def test_a_read_finds_the_intent_on_its_entity(width: int) -> None:
    index, intents = IntentIndex(), []
    for number in range(WIDE_HOLDERS_MAX + 2):
        locks = [(b"%4d%4d" % (number, n), LockKind.WRITE) for n in range(width)]
        intents.append(Intent(b"%d" % number, 1, 10, 1, locks, [(b"k", b"v")], [], []))
        index.add(decode_stored_intent(encode_intent(intents[-1])), 0.0)
    assert index.all() == intents
    for intent in intents:
        names = [bytes(32), intent.locks[-1][0] + bytes(24)]
        assert index.undecided(9, names) is None
        assert index.undecided(10, names).transaction == intent.transaction
        index.remove(intent.transaction, 0)
        assert index.undecided(10, names) is None


@pytest.mark.parametrize("width", [1, WIDE_LOCKS_MIN])
def test_a_record_read_waits_only_for_locks_above_shared(width: int) -> None:
    index, changed, ends = IntentIndex(), b"changed!", [b"%8d" % n for n in range(width)]
    locks = [(changed, LockKind.WRITE), *((end, LockKind.SHARED) for end in (changed, *ends))]
    index.add(decode_stored_intent(encode_intent(Intent(b"t", 1, 10, 1, locks, [], [], []))), 0.0)
    assert index.undecided(10, ends) is None
    assert index.undecided(10, [*ends, changed]).transaction == b"t"
