"""Bolt FAILURE metadata: Neo4j's status code and the GQL status of an error."""

from typing import Any, Final

from cluster_core.errors import KotobaError
from kotoba_server.bolt.framing import Version, Violation
from kotoba_server.bolt.gql_statuses import specific_statuses
from kotoba_server.gateway.neo4j.errors import VIOLATION, code_of, message_of
from kotoba_server.gateway.problems import problem_document

__all__ = ["failure_of"]

_WITH_GQL: Final = Version(5, 7)
_REFINED: Final = ("22000", "42000")
"""The classes of the client's own mistakes."""
_PROBLEM_FIELDS: Final = (
    *("code", "cypher", "limit", "name", "setting", "existing", "id"),
    *("committed", "in_doubt", "reason"),
)
"""Fields of the problem document that are passed to the client."""


def failure_of(
    error: KotobaError, version: Version, *, commits: bool, client_timeout: bool = False
) -> dict[str, Any]:
    """Build the metadata of a FAILURE message. Its ``kotoba`` key holds the HTTP API's problem.

    The options are those of :func:`code_of`.
    """
    code = (
        VIOLATION
        if isinstance(error, Violation)
        else code_of(error, commits=commits, client_timeout=client_timeout)
    )
    problem = problem_document(error)
    fields = {name: problem[name] for name in _PROBLEM_FIELDS if name in problem}
    said = {"message": message_of(error, code), "kotoba": fields}
    if version < _WITH_GQL:
        return {"code": f"Neo.{code.name}", **said}
    classification = code.name.partition("Error")[0].upper() + "_ERROR"
    status: dict[str, Any] = {}
    specific = specific_statuses(error) if code.status.number in _REFINED else []
    for number, description in reversed([*specific, code.status]):
        status = {
            "gql_status": number,
            "description": f"error: {description}",
            "message": f"{number}: {description}",
            "diagnostic_record": {"_classification": classification},
        } | ({"cause": status} if status else {})
    return {"neo4j_code": f"Neo.{code.name}", **status, **said}
