"""Switches rewrite rules off, for the servers in this process."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from cluster_core.cypher import engine
from cluster_core.cypher.logical.rules import RULES


@contextmanager
def without_rules(*names: str) -> Iterator[None]:
    """Prepare statements without these rules, and in a program cache of their own."""
    with patch.dict(RULES), patch.object(engine, "_programs", type(engine._programs)()):
        for name in names:
            del RULES[name]
        yield
