"""Tests the destination port of peer streams."""

import httpx
import pytest

from kotoba_server.peers.handshake import port_of


@pytest.mark.parametrize(
    ("url", "port"), [("https://a:443/", 443), ("http://a:80/", 80), ("https://a:80/", 80)]
)
def test_a_peer_may_use_the_default_port_of_its_scheme(url: str, port: int) -> None:
    assert port_of(httpx.URL(url)) == port
