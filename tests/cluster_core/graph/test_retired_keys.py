"""Tests of claims on a unique key while its constraint is being dropped."""

from types import SimpleNamespace

import pytest

from cluster_core.errors import AlreadyExists, Conflict
from cluster_core.graph.evaluation.key_ownership import evaluate_ownership
from cluster_core.graph.evaluation.parts import ChangeKey
from cluster_core.graph.indexes.definitions import IndexState


@pytest.mark.parametrize(
    ("state", "error"), [(IndexState.READY, AlreadyExists), (IndexState.DROPPING, Conflict)]
)
def test_a_possibly_stale_owner_is_not_reported_as_a_violation(state, error):
    index = SimpleNamespace(
        state=state, still_enforced=state is IndexState.DROPPING, label="Person", unique=("email",)
    )
    view = SimpleNamespace(group=1, definition=lambda _: index, newest=lambda _: (1, b"o" * 32))
    with pytest.raises(error):
        evaluate_ownership(ChangeKey(bytes(20), (), b"t" * 32), view)
