"""Authenticated RPC client: signs each request to a peer and verifies the response."""

import asyncio
import hmac
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import httpx

from cluster_core.errors import KotobaError, NoNode, Refused
from kotoba_server.peers.authentication import CHALLENGE_HEADER, PROOF_HEADER, ClusterSecret
from kotoba_server.peers.duplex import SLOW_PEER_S
from kotoba_server.peers.handshake import HELLO, error_of
from kotoba_server.peers.keyring import PUBLIC_KEYS, PeerKeyring

__all__ = ["Calls"]

_TRIES: Final = 2
"""The first attempt may only fetch the challenge."""

TIMEOUT_S: Final = 1.0


class Answer(NamedTuple):
    body: bytes
    secret: ClusterSecret
    """The secret that the peer has accepted."""


class Calls:
    """Sends authenticated requests to other servers through ``client``.

    The timeout for an address doubles each time it expires, up to ``SLOW_PEER_S``, and shrinks
    again with fast responses. A timeout discards the connection, and the next attempt repeats the
    TLS handshake: with a fixed one, overloaded servers would keep each other overloaded for ever.
    """

    def __init__(
        self, keyring: PeerKeyring, client: httpx.AsyncClient, scheme: str = "http"
    ) -> None:
        self._keyring = keyring
        self._client = client
        self._scheme = scheme
        self._challenges: dict[str, bytes] = {}
        """The latest challenge from each address."""
        self._accepted: dict[str, ClusterSecret] = {}
        """The secret to try first at each address, since a wrong one costs a large body twice."""
        self._timeouts: dict[str, float] = {}
        """The lengthened timeout of each address that has been slow."""

    async def post(
        self, address: str, path: str, body: bytes, *, timeout: float = TIMEOUT_S
    ) -> bytes:
        """Return the response body from ``address``, waiting at least ``timeout`` for it.

        Raises the error in the response, Refused if the peer has another secret, NoNode if the
        responder is not a cluster server, and httpx's errors.
        """
        return (await self._timed(address, path, body, self._secrets_for(address), timeout)).body

    async def greet(self, address: str, hello: bytes) -> Answer:
        """Like :meth:`post`, for a hello.

        A member that has lost its folder has lost the generated secret too, and must still learn
        that it is sought, or it would found a second cluster. So a sealed cluster repeats a refused
        hello with the public key, and ignores the response.
        """
        try:
            return await self._timed(address, HELLO, hello, self._secrets_for(address), TIMEOUT_S)
        except Refused:
            if self._keyring.is_sealed:
                with suppress(KotobaError):
                    await self._timed(address, HELLO, hello, PUBLIC_KEYS[:1], TIMEOUT_S)
            raise

    def _secrets_for(self, address: str) -> list[ClusterSecret]:
        accepted = self._accepted.get(address)
        return sorted(self._keyring.signing(), key=lambda secret: secret is not accepted)

    async def _timed(
        self, address: str, path: str, body: bytes, secrets: Sequence[ClusterSecret], timeout: float
    ) -> Answer:
        loop = asyncio.get_running_loop()
        began, limit = loop.time(), max(timeout, self._timeouts.get(address, 0.0))
        try:
            async with asyncio.timeout(limit):
                answer = await self._try_each(address, path, body, secrets)
        except TimeoutError:
            self._timeouts[address] = min(2 * limit, SLOW_PEER_S)
            raise httpx.ReadTimeout(f"timed out after {limit:.3g} s") from None
        lengthened = self._timeouts.pop(address, 0.0)
        if 4 * (loop.time() - began) < lengthened:
            lengthened /= 2
        if lengthened > TIMEOUT_S:
            self._timeouts[address] = lengthened
        return answer

    async def _try_each(
        self, address: str, path: str, body: bytes, secrets: Sequence[ClusterSecret]
    ) -> Answer:
        for secret in secrets:
            try:
                answer = await self._post(address, path, body, secret)
            except Refused:
                self._accepted.pop(address, None)  # it may no longer take the public key
                raise
            if answer is not None:
                self._accepted[address] = secret
                return Answer(answer, secret)
        remedy = (
            "give this one that secret with --cluster-secret-file"
            if self._keyring.lacks_secret
            else "give the new server the members' secret with --cluster-secret-file; a generated "
            "one is the file cluster-secret in a member's data folder"
        )
        raise Refused(f"{address} has a different cluster secret from this server; {remedy}")

    async def _post(
        self, address: str, path: str, body: bytes, secret: ClusterSecret
    ) -> bytes | None:
        """Return None if the peer does not know ``secret``."""
        for _ in range(_TRIES):
            challenge = self._challenges.get(address, b"")
            content = body if challenge else b""  # it would be refused unread
            proof = secret.ask(challenge, path, content)
            try:
                response = await self._client.post(
                    f"{self._scheme}://{address}{path}",
                    content=content,
                    headers={PROOF_HEADER: proof.decode()},
                )
            except httpx.TransportError:
                # A restarted peer refuses a large body unread, which can look like this.
                self._challenges.pop(address, None)
                raise
            newest = response.headers.get(CHALLENGE_HEADER, "")
            if newest.isascii() and newest.isalnum():
                self._challenges[address] = newest.encode()
            if response.status_code != httpx.codes.UNAUTHORIZED or not newest:
                return self._verified(address, response, proof, secret)
        return None

    def _verified(
        self, address: str, response: httpx.Response, proof: bytes, secret: ClusterSecret
    ) -> bytes:
        given = response.headers.get(PROOF_HEADER)
        if given is None:
            raise NoNode(
                f"{address} returned status {response.status_code} and is not a cluster server"
            )
        expected = secret.answer(proof, response.status_code, response.content)
        if not hmac.compare_digest(given.encode(), expected):
            raise Refused(f"{address} does not prove that it knows the cluster's secret")
        if response.status_code != httpx.codes.OK:
            raise error_of(response)
        return response.content
