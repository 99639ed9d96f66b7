"""The history of an element's writes, against a replay of them in the order of their rows."""

import random

import pytest

from cluster_core.cypher.write_order.write_history import WriteHistory


def removals(start, writes):
    present, count = set(start), 0
    for _, written, replaces in sorted(writes, key=lambda write: write[0]):
        kept = set() if replaces else present - written.keys()
        after = kept | {name for name, is_present in written.items() if is_present}
        present, count = after, count + len(present - after)
    return count


@pytest.mark.parametrize("share_of_removals", [0, 0.1, 0.5])
def test_a_write_adds_the_removals_that_a_replay_gains(share_of_removals):
    chance = random.Random(0)
    for _ in range(300):
        start, writes = chance.sample("abc", chance.randrange(4)), []
        history = WriteHistory(start)
        for _ in range(6):
            indexes, replaces = [chance.randrange(4)], chance.random() < share_of_removals / 2
            written = {
                name: chance.random() >= share_of_removals for name in chance.sample("abc", 2)
            }
            before = removals(start, writes)
            writes.append((indexes, written, replaces))
            if chance.random() < 0.5:
                gained = history.added_removals(indexes, written, replaces=replaces)
                assert gained == removals(start, writes) - before, (start, writes)
            history.add(indexes, written, replaces=replaces)
