"""API schemas for running Cypher transactions."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from kotoba_server.gateway.schemas.values import InstantText, JsonValue, ResponseModel

__all__ = ["RunningTransaction", "RunningTransactions", "Termination"]


class RunningTransaction(ResponseModel):
    """A running Cypher transaction. Long texts, lists and maps are abridged with `…`."""

    id: str
    outer_id: Annotated[
        str | None, Field(description="For a batch: the transaction of its statement.")
    ]
    server: str
    username: Annotated[str, Field(description="The name of the API key.")]
    protocol: str
    client_address: str
    connection_id: str
    metadata: dict[str, JsonValue]
    state: Literal["running", "idle", "committing", "terminated"]
    details: Annotated[str, Field(description="The progress of an index build that it waits for.")]
    started_at: InstantText
    elapsed_ms: int
    statement_id: str | None
    statement: str | None
    parameters: dict[str, JsonValue]
    statement_started_at: InstantText | None
    statement_elapsed_ms: int | None
    scanned: Annotated[int, Field(description="Stored entries read.")]
    rows: Annotated[int, Field(description="Rows streamed, or input rows of batches that ended.")]
    changes: Annotated[int, Field(description="Nodes and edges created, changed or deleted.")]
    committed_batches: int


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
