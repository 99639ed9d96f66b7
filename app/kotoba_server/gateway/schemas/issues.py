"""What is wrong with a cluster, as clients see it: documents :mod:`cluster_core.server.diagnostics`."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field
from typing_extensions import TypeAliasType

from cluster_core.server.diagnostics import Code, Severity
from kotoba_server.gateway.schemas.values import AnswerModel

__all__ = ["IssuesAnswer"]

IssueCode = TypeAliasType("IssueCode", Code)
IssueSeverity = TypeAliasType("IssueSeverity", Severity)


class Issue(AnswerModel):
    """Something that is wrong with the cluster, and what to do about it."""

    code: Annotated[IssueCode, Field(description="For programs. Later versions may know more.")]
    severity: Annotated[
        IssueSeverity,
        Field(
            description="`critical`: something is refused or lost now. `warning`: it will be, "
            "after one more fault or some time. `notice`: good to know."
        ),
    ]
    summary: Annotated[
        str, Field(description="What is so.", examples=["node3 has not answered for 3 minutes"])
    ]
    action: Annotated[str, Field(description="What to do about it.", examples=["Start it again"])]
    command: Annotated[
        str,
        Field(
            description="Does that, or shows more. What only you can know stands in capitals.",
            examples=["kotoba members --watch"],
        ),
    ]
    nodes: Annotated[list[str], Field(description="Cluster nodes.", examples=[["node3"]])]
    partitions: list[int]
    indexes: Annotated[list[str], Field(examples=[["Person.email"]])]


class IssuesAnswer(AnswerModel):
    issues: Annotated[
        list[Issue], Field(description="The worst first; empty where nothing is wrong.")
    ]
