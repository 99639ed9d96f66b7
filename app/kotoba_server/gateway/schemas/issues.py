"""API schemas for the diagnostics of :mod:`cluster_core.server.diagnostics`."""

from typing import Annotated, TypeAliasType

from pydantic import Field

from cluster_core.server.diagnostics import Code, Severity
from kotoba_server.gateway.schemas.values import ResponseModel

__all__ = ["IssuesAnswer"]

IssueCode = TypeAliasType("IssueCode", Code)
IssueSeverity = TypeAliasType("IssueSeverity", Severity)


class Issue(ResponseModel):
    """A problem in the cluster, with the recommended action."""

    code: Annotated[
        IssueCode, Field(description="A machine-readable code. Later versions may add codes.")
    ]
    severity: Annotated[
        IssueSeverity,
        Field(
            description="`critical`: requests are refused or data is lost now. `warning`: that "
            "will happen after one more fault or after some time. `notice`: for "
            "information."
        ),
    ]
    summary: Annotated[
        str,
        Field(
            description="A description of the problem.",
            examples=["node3 has not answered for 3 minutes"],
        ),
    ]
    action: Annotated[
        str, Field(description="The recommended action.", examples=["Start it again"])
    ]
    command: Annotated[
        str,
        Field(
            description="A command that takes the action or shows details. Placeholders are in "
            "capitals.",
            examples=["kotoba members --watch"],
        ),
    ]
    nodes: Annotated[list[str], Field(description="The affected servers.", examples=[["node3"]])]
    partitions: list[int]
    indexes: Annotated[list[str], Field(examples=[["Person.email"]])]
    databases: Annotated[
        list[str],
        Field(
            description="The affected databases, if the cluster has several.", examples=[["shop"]]
        ),
    ] = []  # noqa: RUF012


class IssuesAnswer(ResponseModel):
    issues: Annotated[
        list[Issue], Field(description="Most severe first. Empty if there are no problems.")
    ]
