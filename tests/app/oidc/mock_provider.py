"""A mock OpenID provider: signs tokens, and serves its metadata and keys."""

import asyncio
import json
import time
from contextlib import asynccontextmanager, suppress

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from cluster_core.common.ports import HttpResponse
from kotoba_server.gateway.access.tokens import SingleSignOn
from kotoba_server.settings.oidc import ProviderSettings


class MockProvider:
    """``documents`` has the body of each path; any other path gets 503."""

    def __init__(self, url="https://login.example"):
        self.url, self.fetches, self._rotations = url, 0, 0
        metadata = {"issuer": url, "jwks_uri": f"{url}/keys"}
        metadata |= {"authorization_endpoint": f"{url}/auth", "token_endpoint": f"{url}/token"}
        self.documents = {"/metadata": metadata}
        self.rotate()

    def rotate(self, key=None, algorithm="ES256"):
        """Sign with a new key, and withdraw the previous one."""
        self._rotations += 1
        key, self.algorithm = key or ec.generate_private_key(ec.SECP256R1()), algorithm
        to_jwk = jwt.get_algorithm_by_name(algorithm).to_jwk
        self.key = jwt.PyJWK(to_jwk(key, as_dict=True), algorithm)
        jwk = to_jwk(key.public_key(), as_dict=True)
        self.documents["/keys"] = {"keys": [jwk | {"kid": str(self._rotations)}]}

    def token(self, *, header=None, **claims):
        """A claim of None is left out."""
        usual = {"iss": self.url, "aud": "graph", "sub": "ann", "exp": int(time.time()) + 3_000}
        claims = {name: value for name, value in (usual | claims).items() if value is not None}
        header = {"kid": str(self._rotations)} if header is None else header
        return jwt.PyJWS().encode(json.dumps(claims).encode(), self.key, self.algorithm, header)

    def settings(self, **changes):
        usual = {"id": "corp", "audience": ("graph",), "groups_claim": "groups"}
        usual["well_known_discovery_uri"] = f"{self.url}/metadata"
        return ProviderSettings(**usual | changes)

    def respond(self, path):
        self.fetches += path == "/keys"
        return 200 if path in self.documents else 503, json.dumps(self.documents.get(path)).encode()

    @asynccontextmanager
    async def http_get(self, request):
        """Responds without a socket, for tests in virtual time."""
        status, body = self.respond(request.target)

        async def chunks():
            await asyncio.sleep(0.1)
            yield body

        yield HttpResponse(status, None, chunks())


@asynccontextmanager
async def on_loopback(tls=None):
    async def respond(reader, writer):
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            writer.write(b"HTTP/1.0 %d -\r\n\r\n%b" % provider.respond(path))
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", ssl=tls) as server:
        scheme = "https" if tls else "http"
        provider = MockProvider(f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        yield provider


@asynccontextmanager
async def signing_on(providers, http_get, now):
    sign_on = SingleSignOn(providers, http_get, now)
    task = asyncio.create_task(sign_on.run())
    try:
        yield sign_on
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
