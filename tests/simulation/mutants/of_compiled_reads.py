"""Mutants of the read set of a compiled read."""

from functools import partial
from typing import Any

import pytest

from cluster_core.cypher.runtime.compiled import reader
from cluster_core.cypher.runtime.compiled.expressions import ExpressionGenerator
from tests.simulation.mutants.hunt import Mutant
from tests.simulation.schedules.column_cache import play_cached
from tests.simulation.schedules.compiled_reads import write_after_a_compiled_read

__all__ = ["MUTANTS"]


def logs_no_compiled_seek(patch: pytest.MonkeyPatch) -> None:
    """The key of a compiled read is not in the read set."""
    patch.setattr(reader, "log_search", lambda *_: None)


def logs_no_compiled_entities(patch: pytest.MonkeyPatch) -> None:
    """The entities whose properties a compiled read has read are not in the read set."""
    entities = reader.Reader.entities

    def unlogged(self: reader.Reader, table: Any, numbers: Any) -> Any:
        self.view.reads.entities = lambda *_: None
        return entities(self, table, numbers)

    patch.setattr(reader.Reader, "entities", unlogged)


def compiles_as_if_untracked(patch: pytest.MonkeyPatch) -> None:
    """A transaction that may write reads whole columns, even where ``CASE`` skips a row."""
    initialize = ExpressionGenerator.__init__

    def untracked(self: ExpressionGenerator, *, is_tracked: bool) -> None:
        initialize(self, is_tracked=False)

    patch.setattr(ExpressionGenerator, "__init__", untracked)


_mutant = partial(
    Mutant,
    area="Column cache",
    scenario=partial(play_cached, write_after_a_compiled_read),
    checker="schedule",
    within=2,
)

MUTANTS = [
    _mutant(
        broken=logs_no_compiled_seek,
        rule="a compiled read conflicts with a new node that has its key",
        message="committed after a write unseen",
    ),
    _mutant(
        broken=logs_no_compiled_entities,
        rule="a compiled read conflicts with a change to an entity that it has read",
        message="committed after a write unseen",
    ),
    _mutant(
        broken=compiles_as_if_untracked,
        rule="a compiled read has no wider read set than the operators",
        message="a needless conflict",
    ),
]
