"""URL paths of the fast path, shared with their FastAPI endpoints."""

from typing import Final

from starlette.types import Scope

OPERATIONS_PATH: Final = "/v1/operations"
BATCH_PATH: Final = "/v1/operations/batch"
TRANSACTIONS_PATH: Final = "/v1/transactions"
QUERY_PATH: Final = "/v1/query"
CYPHER_PATH: Final = "/v1/cypher"
NODE_PREFIX: Final = "/v1/nodes/"
NODE_PATH: Final = NODE_PREFIX + "{cid}"
DATABASE_PREFIX: Final = "/v1/databases/"
NEO4J_PREFIX: Final = "/db/"


def path_of(scope: Scope) -> str:
    """Return the path without the prefix of a mounting application."""
    path: str = scope["path"]
    prefix: str = scope.get("root_path", "")
    return path[len(prefix) :] if prefix and path.startswith(prefix + "/") else path
