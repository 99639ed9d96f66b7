"""Neo4j's discovery document, in which its tools find Bolt and the identity providers.

HTTP drivers and browsers fetch it from ``/`` before they sign in, so it is public and must say no
more than Neo4j's does. With providers, the Bolt port serves it too.
"""

import re
from typing import TYPE_CHECKING, Any

from cluster_core.common.reports.deployment import COMPATIBLE_EDITION, COMPATIBLE_VERSION
from kotoba_server.gateway.ports import Database

if TYPE_CHECKING:
    from kotoba_server.gateway.access.identity_provider import IdentityProvider
    from kotoba_server.gateway.access.tokens import SingleSignOn

__all__ = ["cors_headers", "discovery"]


def discovery(
    database: Database, sign_on: SingleSignOn | None, host: str, dialled_bolt: str | None
) -> dict[str, Any]:
    """Return the fields that both ports serve.

    ``host`` is the request's Host header. ``dialled_bolt`` replaces the advertised Bolt address.
    """
    bolt = database.bolt_address()
    document: dict[str, Any] = {}
    if bolt is not None:
        bolt = dialled_bolt or bolt
        if bolt.startswith(("0.0.0.0:", "[::]:")):
            bolt = f"{re.sub(':[0-9]*$', '', host)}:{bolt.rpartition(':')[2]}"
        document |= {"bolt_direct": f"bolt://{bolt}", "bolt_routing": f"neo4j://{bolt}"}
    document |= {"neo4j_version": COMPATIBLE_VERSION, "neo4j_edition": COMPATIBLE_EDITION}
    if sign_on is not None:
        document["auth_config"] = {"oidc_providers": list(map(_described, sign_on.providers))}
    return document


def cors_headers(origin: str | None) -> dict[str, str]:
    """Let a page read the public document. Its ``origin`` must have passed the origin checks."""
    return {} if origin is None else {"Access-Control-Allow-Origin": origin, "Vary": "Origin"}


def _described(provider: IdentityProvider) -> dict[str, Any]:
    settings = provider.settings
    fields = {
        "id": settings.id,
        "name": settings.display_name or settings.id,
        "auth_flow": settings.auth_flow,
        "params": settings.params,
        "auth_params": settings.auth_params,
        "token_params": settings.token_params,
        "config": settings.config,
        "well_known_discovery_uri": settings.well_known_discovery_uri or "",
        "auth_endpoint": provider.metadata.authorization_endpoint,
        "token_endpoint": provider.metadata.token_endpoint,
    }
    return {name: value for name, value in fields.items() if value is not None}
