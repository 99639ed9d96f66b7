"""Tests the network that other tests run servers in."""

import socket
import subprocess

import pytest

from tests.process.namespaces import PORT, hosts

pytestmark = [pytest.mark.slow, pytest.mark.full]


def test_the_host_reaches_the_namespaces_without_an_address_that_a_browser_would_notice():
    with hosts(2) as network:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((network.host(1), PORT), timeout=10)
        for link in (network.bridge, f"{network.bridge}v1"):
            assert subprocess.check_output(["ip", "-o", "address", "show", "dev", link]) == b""
