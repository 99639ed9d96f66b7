"""Exposure checks: the protections that a server needs to listen beyond the loopback interface."""

from collections.abc import Iterable
from ipaddress import ip_address

from kotoba_server.settings import NodeSettings

__all__ = ["is_exposed", "missing_defences", "way_past_keys"]


def is_exposed(bound: Iterable[str]) -> bool:
    """Return whether any of the bound IP addresses is reachable from other machines."""
    return not all(ip_address(host.partition("%")[0]).is_loopback for host in bound)


def missing_defences(settings: NodeSettings) -> list[str]:
    """Return the missing security options, each with its purpose."""
    has_keys = bool(settings.admin_key or settings.admin_key_file or settings.first_user)
    has_tls = settings.tls_cert is not None
    missing = []
    if not has_keys:
        missing.append("--admin-key-file or KOTOBA_AUTH (who may do what)")
    if not has_tls and not settings.no_tls:
        missing.append("--tls-cert and --tls-key, or --no-tls if a proxy or the network encrypts")
    # With TLS, peers are served only at --peer-address, and authenticate by certificate.
    if not has_tls and not settings.cluster_secret:
        missing.append("KOTOBA_CLUSTER_SECRET (who is a peer)")
    return missing


def way_past_keys(settings: NodeSettings) -> list[str]:
    """Return a warning if users and API keys can be bypassed.

    A server on the loopback interface may run without a cluster secret, but then its peers are not
    authenticated and need no key.
    """
    if settings.cluster_secret or settings.tls_cert or not settings.peers:
        return []
    return [
        "users or API keys without KOTOBA_CLUSTER_SECRET: anyone who reaches this server can pose "
        "as a peer, and needs no password or key"
    ]
