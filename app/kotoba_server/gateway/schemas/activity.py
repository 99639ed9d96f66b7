"""API schemas for running Cypher transactions."""

from typing import Annotated, Literal

from pydantic import Field

from cluster_core.common.reports import activity
from cluster_core.common.types import IsolationLevel
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.values import InstantText, JsonValue, ResponseModel

__all__ = ["RunningTransaction", "RunningTransactions", "Termination"]


@derived_from(activity.RunningTransaction)
class RunningTransaction(ResponseModel):
    """A running Cypher transaction. Long texts, lists and maps are abridged with `…`."""

    metadata: dict[str, JsonValue]
    started_at: InstantText
    parameters: dict[str, JsonValue]
    statement_started_at: InstantText | None
    blocked_by: list[str] = Field(default_factory=list)
    lock_count: int = 0
    waited_ms: int = 0
    statement_lock_count: int = 0
    statement_waited_ms: int = 0
    isolation: IsolationLevel = "serializable"
    impersonator: str | None = None


class RunningTransactions(ResponseModel):
    """The running Cypher transactions of a cluster."""

    transactions: list[RunningTransaction]
    unreachable: Annotated[
        list[str], Field(description="Servers whose transactions are missing from the list.")
    ]


class Termination(ResponseModel):
    """The result of a termination. After `terminated`, the transaction begins no commit."""

    id: str
    username: str
    outcome: Literal["terminated", "committing", "schema_command"]
    message: str
