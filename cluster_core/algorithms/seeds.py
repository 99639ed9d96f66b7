"""Seeds: the ids that an earlier run gave to groups of nodes. A node without a seed has -1."""

from typing import Final

import numpy as np

from cluster_core.algorithms.graph import firsts
from cluster_core.columns.primitives.arrays import Array

__all__ = ["SEED_BYTES", "SEED_MAX", "inherited_ids", "initial_groups", "initial_labels"]

SEED_MAX: Final = 1 << 62
"""Leaves room for new ids."""
SEED_BYTES: Final = 128
"""Bounds the memory of these functions for each node."""


def initial_groups(seeds: Array) -> Array:
    """Return consecutively numbered groups, in which a node without a seed is alone."""
    distinct = np.where(seeds < 0, -1 - np.arange(len(seeds)), seeds)
    return np.unique(distinct, return_inverse=True)[1].astype(np.int32)


def initial_labels(seeds: Array) -> tuple[Array, Array]:
    """Return sorted ids, and the place of each node's. A node without a seed gets a higher id."""
    ids = np.where(seeds < 0, seeds.max(initial=-1) + 1 + np.arange(len(seeds)), seeds)
    return np.unique(ids, return_inverse=True)


def inherited_ids(groups: Array, seeds: Array) -> Array:
    """Give distinct ids to ``groups``, which are named after their lowest members.

    A seed passes to the group with most of its nodes, and a group takes the lowest such seed. The
    other groups get ids above all seeds.
    """
    count, is_seeded = len(groups), seeds >= 0
    distinct, ranks = np.unique(seeds[is_seeded], return_inverse=True)
    pairs, sizes = np.unique(ranks * count + groups[is_seeded], return_counts=True)
    pairs = pairs.take(np.lexsort([-sizes, pairs // count]))
    heirs = pairs[firsts(pairs // count)] % count
    ids: Array = seeds.max(initial=-1) + 1 + np.arange(count)
    np.minimum.at(ids, heirs, distinct)
    return ids.take(groups)
