"""Prepared query: what is known about a query before it meets a graph and parameters.

Texts that differ only in lifted literals (``parser/literals.py``) are copies of one *template*, and
share its variants. A copy has only its own literals, size and notifications.
"""

from collections.abc import Collection, Mapping
from copy import copy
from functools import cached_property, partial
from typing import Final, Self

from msgspec import Struct

from cluster_core.common.config import LimitConfig
from cluster_core.common.security.actions import SCHEMA_LISTINGS
from cluster_core.cypher.binder.bound_tree import CallProcedure
from cluster_core.cypher.binder.review import review
from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.dynamic_order import DynamicOrder
from cluster_core.cypher.errors import COMPILE_TIME, CypherError
from cluster_core.cypher.logical.assumptions import Assumptions
from cluster_core.cypher.logical.key_reads import KeyReads
from cluster_core.cypher.logical.node_usage import node_usage
from cluster_core.cypher.parser.clauses import Query
from cluster_core.cypher.parser.literals import Literals, Sites
from cluster_core.cypher.planner.cardinality import is_skewed
from cluster_core.cypher.prepared.batch_form import batch_form_of
from cluster_core.cypher.prepared.variants import Variant, Variants
from cluster_core.cypher.procedures import PROCEDURES
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.statements import Access, Traits
from cluster_core.cypher.store import Assignment, GraphStatistics
from cluster_core.cypher.values import Datum

__all__ = ["LIFTED_DIVISOR", "PreparedQuery"]

_CHARACTERS_MIN: Final = 250
"""The least size that a cached program is counted with."""
LIFTED_DIVISOR: Final = 10
"""A lifted literal takes so many times less time and memory than a parsed one."""
_ALGORITHMS: Final = ("algo.", "gds.")


class SkewedSites(Struct):
    """Finds the lifted literals whose values matter to the estimates."""

    searched: dict[int, str]
    """The property that the literal at each site is compared with."""
    stats: GraphStatistics | None = None
    sites: tuple[int, ...] = ()

    def under(self, stats: GraphStatistics) -> tuple[int, ...]:
        if self.stats != stats:
            keys = {key for key in set(self.searched.values()) if is_skewed(stats, key)}
            self.sites = tuple(site for site, key in self.searched.items() if key in keys)
            self.stats = stats
        return self.sites


class PreparedQuery:
    """A bound query, with the attributes of a ``Program``."""

    fingerprint = ""
    """Empty for the arguments of a command."""

    def __init__(
        self,
        text: str,
        query: Query,
        mode: str,
        limits: LimitConfig,
        literals: Literals | None = None,
        kept: Collection[int] = (),
        dynamic: DynamicOrder | None = None,
    ) -> None:
        self.mode, self.limits, self.kept = mode, limits, kept
        self.sites: Sites = literals.lift(query, kept) if literals else {}
        self.is_template = bool(self.sites) and mode == "run"  # a shown plan quotes its text
        self.literals = self._parsed_literals = literals if self.sites else None
        self.lifted = literals.parameters(self.sites) if literals else {}
        searched = {site: key for site, key in self.sites.items() if key}
        self.skewed = SkewedSites(searched) if searched and not kept else None
        parsed = len(text) - (literals.characters(self.sites) if literals else 0)
        self.size = max(parsed + (len(text) - parsed) // LIFTED_DIVISOR, _CHARACTERS_MIN)

        bind = partial(Variant, text, query, dynamic)
        self.general = bind()
        """The variant that assumes nothing about the parameters."""
        bound, info = self.general.query, self.general.info
        self.runs_algorithm = any(called.name.startswith(_ALGORITHMS) for called in info.procedures)
        self.columns = tuple(bound.columns)
        calls = () if mode == "explain" else info.calls
        starts_with_only_write = bound.writes and self._starts_with_only_write()
        self.node_usage = node_usage(bound, info)
        as_written = bool(info.graphs or info.procedures), info.summarizes, info.merges
        batch_form = batch_form_of(bound, info) if dynamic is not None and mode == "run" else None

        self.general.rewrite(Assumptions(), limits)
        if info.graphs and self.general.folder is not None:
            batch_form = None  # only the variant for a call's parameters may find an index
        self.review = review(query, info, text)._replace(literals=self.lifted)
        self.variants = None if self.general.folder is None else Variants(bind, limits)
        policies = sum(it.writes and it.name.startswith("kotoba.expiry.") for it in info.procedures)
        self.traits = Traits(
            *as_written,
            info.uses_positions,
            info.unsorted_result,
            info.lists_administration,
            changes_only_policies=0 < policies == info.writes,
            batch_form=batch_form,
        )
        self.access: Access = "write" if bound.writes and mode != "explain" else "read"
        self.in_transactions = info.writes_in_transactions > 0 and mode != "explain"
        self.reads_files = info.reads_files and mode != "explain"
        batching = sum(called.in_transactions for called in info.procedures)
        self.requirements = Requirements.of(_privileges(info, mode), calls)
        self.is_autonomous = self.in_transactions and batching == info.writes_in_transactions
        self.may_batch = self.in_transactions or (self.access == "write" and starts_with_only_write)

    def _starts_with_only_write(self) -> bool:
        """Test for a leading procedure that may batch. No row then has an outdated element."""
        branch, *others = self.general.query.branches
        first = branch[0] if branch else None
        is_leading = isinstance(first, CallProcedure) and first.procedure.may_batch
        return is_leading and not others and self.general.info.writes == 1

    @property
    def is_current(self) -> bool:
        return all(PROCEDURES.get(called.name) is called for called in self.general.info.procedures)

    @cached_property
    def at_end(self) -> Assignment:
        return KeyReads(self.general.query, self.general.info).after(None)

    def copy_for(self, literals: Literals) -> Self:
        """Return the program of a text that has the key of this template."""
        program = copy(self)
        program.literals, program.lifted = literals, literals.parameters(self.sites)
        program.size += literals.characters(self.sites) // LIFTED_DIVISOR
        moved = self.review.moved(literals.text, program.own_offset)
        program.review = moved._replace(literals=program.lifted)
        return program

    def own_offset(self, offset: int) -> int:
        own, parsed = self.literals, self._parsed_literals
        return own.offset_from(parsed, offset) if own and parsed else offset

    def require(self, parameters: Mapping[str, Datum]) -> None:
        needed = self.general.info.parameters
        for name, offset in needed.items():
            if name not in parameters:
                missing = ", ".join(key for key in needed if key not in parameters)
                raise CypherError(
                    "ParameterMissing",
                    "MissingParameter",
                    f"the parameter ${name} was not given",
                    phase=COMPILE_TIME,
                    offset=self.own_offset(offset),
                ).worded(f"Expected parameter(s): {missing:.256}")


def _privileges(info: StatementInfo, mode: str) -> set[str]:
    """A plan shows estimates of the graph, so ``EXPLAIN`` reads. As in Neo4j, even ``RETURN 1``
    needs a database."""
    privileges = {"access"} if info.privileges is None else set(info.privileges)
    if info.graphs:
        privileges |= {"access", "match"}
    if info.reads_files:
        privileges |= {"access", "load"}
    if info.has_updates:
        privileges |= {"access", "change"}
    if mode == "profile" and "match" in privileges:  # its counters include hidden data
        privileges.add("read")
    if mode == "explain":
        privileges &= {"access", "match", "read", *SCHEMA_LISTINGS}
    return privileges
