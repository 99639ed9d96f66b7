"""Resource governor: shares memory among a server's concurrent statements.

Each statement has a memory limit, but a hundred statements at that limit would exhaust the
process. Beyond a small allowance, a statement therefore claims its memory from the server's budget
(``common/resources/memory.py``), and holds the claim until it ends.
"""

from dataclasses import dataclass, field, replace
from typing import Final

from cluster_core.common.config import LimitConfig
from cluster_core.common.resources.memory import Ceiling, MemoryBudget, Reservation
from cluster_core.errors import TooLarge

__all__ = ["CLAIM_BYTES", "ResourceGovernor"]

CLAIM_BYTES: Final = 256 << 10
"""Memory is claimed in steps of this size. The first step needs no claim."""
NESTING_MAX: Final = 8
"""Each level of dynamic Cypher adds its operators to the depth of the interpreter's stack."""
LARGEST_AT_ONCE: Final = 4
"""The memory of all large statements, as a multiple of the limit for one statement."""


@dataclass(slots=True)
class ResourceGovernor:
    """The memory budget that all statements on a server share."""

    memory: MemoryBudget = field(default_factory=MemoryBudget)
    has_threads: bool = True
    """False in the simulator, where a slow regular expression is matched inline."""
    pools_algorithms: bool = False
    """A graph algorithm may take what is free of the memory of all statements."""
    is_pooled: bool = False
    """The limit of this statement is that of all statements."""
    depth: int = 0
    """The number of statements that are waiting for this one, which is their dynamic Cypher."""
    outer_bytes: int = 0
    """The memory of those statements, which counts against the limit of this one."""

    def nested(self, held_bytes: int) -> ResourceGovernor:
        """Return the governor of an inner statement. Raises TooLarge."""
        if self.depth == NESTING_MAX:
            detail = f"dynamic Cypher may be nested at most {NESTING_MAX} deep"
            raise TooLarge(detail, limit=NESTING_MAX)
        return replace(self, depth=self.depth + 1, outer_bytes=self.outer_bytes + held_bytes)

    def for_algorithm(self, limits: LimitConfig) -> tuple[ResourceGovernor, LimitConfig]:
        """Return the governor and the limits of a statement that runs a graph algorithm."""
        if self.is_pooled or not self.pools_algorithms:
            return self, limits
        together = LARGEST_AT_ONCE * limits.cypher_memory_bytes_max
        return replace(self, is_pooled=True), replace(limits, cypher_memory_bytes_max=together)

    def reserve(self, limits: LimitConfig) -> Reservation:
        """Return an empty reservation for one statement."""
        together = limits.cypher_memory_bytes_max * (1 if self.is_pooled else LARGEST_AT_ONCE)
        return self.memory.reserve(
            "statements", ceiling=Ceiling("cypher_memory_bytes_max", together)
        )
