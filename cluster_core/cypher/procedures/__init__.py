"""Procedures for ``CALL``, and the ``SHOW`` commands.

To add a built-in procedure, add a row to the ``TABLE`` of its module; ``registry.py`` lists the
modules. An application that embeds a server can add procedures with :func:`register`.
"""

from typing import Final

from cluster_core.cypher.procedures import administration, indexes, listings
from cluster_core.cypher.procedures.indexes import name_of
from cluster_core.cypher.procedures.registry import (
    GRAPH_FUNCTIONS,
    PROCEDURES,
    register,
    unregister,
)
from cluster_core.cypher.procedures.signatures import Invocation, Pages, Procedure, Records

__all__ = [
    "GRAPH_FUNCTIONS",
    "PROCEDURES",
    "SHOWN",
    "Invocation",
    "Pages",
    "Procedure",
    "Records",
    "name_of",
    "register",
    "unregister",
]

SHOWN: Final = administration.SHOWN | indexes.SHOWN | listings.SHOWN
"""The ``SHOW`` commands by their subject."""
