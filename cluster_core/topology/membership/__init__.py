"""Cluster membership: bootstrap, the member list, the peer handshake and failure detection."""
