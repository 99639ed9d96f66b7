"""Exposure checks: the protections that a server needs to listen beyond the loopback interface."""

from collections.abc import Iterable
from ipaddress import ip_address

from kotoba_server.peers.keyring import is_public
from kotoba_server.settings import NodeSettings

__all__ = ["is_exposed", "missing_defences"]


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
    secret = settings.cluster_secret.get_secret_value() if settings.cluster_secret else ""
    if not has_tls and is_public(secret):
        missing.append("KOTOBA_CLUSTER_SECRET (who is a peer)")
    return missing
