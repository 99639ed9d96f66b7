"""API schemas for the statement statistics."""

from typing import Annotated

from pydantic import Field

from cluster_core.common.reports import statement_statistics as reports
from kotoba_server.gateway.schemas.cypher import PlanStep
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import InstantText, ResponseModel

__all__ = ["StatementParameters", "StatementStatistics", "StatementsReset"]


class StatementParameters(NoParameters):
    limit: Annotated[int, Field(ge=1, le=10_000, description="The most statements to list.")] = 500


@derived_from(reports.StatementSummary)
class StatementSummary(ResponseModel):
    """The totals of all statements with one fingerprint."""

    last_run_at: InstantText
    plan: PlanStep | None


@derived_from(reports.IndexAdvice)
class IndexAdvice(ResponseModel):
    """A missing index, and the work that it would have saved."""

    merge_calls: int = 0


@derived_from(reports.StatementStatistics)
class StatementStatistics(ResponseModel):
    """The statements of one database, merged over the servers."""


class StatementsReset(ResponseModel):
    """The result of a reset."""

    unreachable: Annotated[list[str], Field(description="Servers that have kept their figures.")]
