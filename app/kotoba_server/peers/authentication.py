"""Peer authentication: mutual HMAC challenge-response. The cluster secret is never sent.

A server draws a *challenge* at startup and renews it periodically. A caller sends a *proof*: an
HMAC of the challenge, a nonce, the path and the body's digest. The response carries an HMAC of that
proof, the status and the response's digest, so every call authenticates both sides. A caller with a
missing or expired challenge gets the current one in a 401 and retries, which costs one round trip
per peer and start. No clocks are compared and no membership is needed, so this also works during
bootstrap. A stream authenticates once, with the session from the response to its hello; its frames
carry no overhead.

Guaranteed even without TLS:

- Without the secret, neither requests nor responses can be forged, however much traffic was
  observed. A proof is valid for one request, at one server, until that process restarts.
- A web page cannot call a server: browsers send custom headers only after a preflight, which is
  refused.

Not guaranteed without TLS:

- An eavesdropper reads everything and can guess a weak secret offline. Key derivation takes about
  50 ms per guess, so long random secrets are safe.
- A man in the middle can cut or forge frames of an authenticated stream, and relay calls to a
  server other than the intended one.
- All servers share one secret, so one can impersonate another. Certificates prevent that.

During secret rotation a server accepts a second secret. It signs requests with its own, and a
response with the secret that the request used.

Without a secret the same protocol runs with a publicly known key and authenticates nothing.
``keyring.py`` decides when that key is accepted.
"""

import hmac
from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache
from hashlib import scrypt, sha256
from secrets import token_hex
from typing import Final, NamedTuple

__all__ = [
    "CHALLENGE_HEADER",
    "PROOF_HEADER",
    "ClusterSecret",
    "PeerAuthenticator",
    "VerifiedProof",
]

PROOF_HEADER: Final = "kotoba-proof"
CHALLENGE_HEADER: Final = "kotoba-challenge"

CALLS_PER_CHALLENGE: Final = 10_000
"""Proofs accepted before a new challenge is drawn. Those of the current and the previous challenge
are kept to detect replays: 3 MB.
"""

_NONCE_BYTES: Final = 16
_KEY_WITHOUT_SECRET: Final = bytes.fromhex(
    "25e7a225f0e18a4f2d0d479de79ea173fc8d855dbfed99ac52a526b52f555267"
)
"""The publicly known key, ``_key_of("")``."""


class VerifiedProof(NamedTuple):
    """An accepted proof, with the digest that the request body must have."""

    proof: bytes
    digest: bytes
    secret: ClusterSecret
    """The secret that the caller used, which also signs the response."""

    def is_for(self, body: bytes) -> bool:
        return hmac.compare_digest(self.digest, _digest(body))


class ClusterSecret:
    """The key shared by all servers. Its proofs are printable, because they travel in headers."""

    def __init__(self, secret: str) -> None:
        self._secret = secret

    @cached_property
    def _key(self) -> bytes:
        """Derived on first use, so a server without peers never spends the 50 ms."""
        return _key_of(self._secret) if self._secret else _KEY_WITHOUT_SECRET

    def ask(self, challenge: bytes, path: str, body: bytes) -> bytes:
        """Return the proof for one request."""
        claim = b"%s.%s.%s" % (challenge, token_hex(_NONCE_BYTES).encode(), _digest(body))
        return b"%s.%s" % (claim, self.of_claim(claim, path))

    def of_claim(self, claim: bytes, path: str) -> bytes:
        """Sign ``claim``, which consists of the challenge, the nonce and the body's digest."""
        return self._mac(b"ask", claim, path.encode())

    def answer(self, proof: bytes, status: int, body: bytes) -> bytes:
        """Return the proof for the response to the request that carried ``proof``."""
        return self._mac(b"answer", proof, b"%d" % status, _digest(body))

    def stream(self, session: bytes) -> bytes:
        """Return the proof for the stream that was given ``session``."""
        return self._mac(b"stream", session.hex().encode())

    def _mac(self, *parts: bytes) -> bytes:
        return hmac.new(self._key, b"\0".join(parts), sha256).hexdigest().encode()


class PeerAuthenticator:
    """Issues challenges, verifies the proofs of incoming requests and rejects replays.

    ``secrets`` returns those that a caller may use at present.
    """

    def __init__(self, secrets: Callable[[], Iterable[ClusterSecret]]) -> None:
        self._secrets = secrets
        self._seen: dict[bytes, set[bytes]] = {}
        """Accepted proofs of the current challenge and of the previous one, which stays valid for
        requests in flight.
        """
        self._draw()

    @property
    def challenge(self) -> bytes:
        """The current challenge."""
        return next(reversed(self._seen))

    def admit(self, proof: bytes, path: str) -> VerifiedProof | None:
        """Accept a proof once. Return None if it is wrong, expired or replayed."""
        claim, _, mac = proof.rpartition(b".")
        challenge, _, rest = claim.partition(b".")
        seen = self._seen.get(challenge)
        if seen is None or mac in seen:
            return None
        secret = self._secret_of(mac, claim, path)
        if secret is None:
            return None
        seen.add(mac)
        if len(self._seen[self.challenge]) >= CALLS_PER_CHALLENGE:
            self._draw()
        return VerifiedProof(proof, rest.rpartition(b".")[2], secret)

    def _secret_of(self, mac: bytes, claim: bytes, path: str) -> ClusterSecret | None:
        for secret in self._secrets():
            if hmac.compare_digest(mac, secret.of_claim(claim, path)):
                return secret
        return None

    def _draw(self) -> None:
        self._seen = dict([*self._seen.items()][-1:])
        self._seen[token_hex(_NONCE_BYTES).encode()] = set()


def _digest(body: bytes) -> bytes:
    return sha256(body).hexdigest().encode()


@lru_cache(maxsize=8)
def _key_of(secret: str) -> bytes:
    return scrypt(secret.encode(), salt=b"kotoba cluster secret", n=1 << 14, r=8, p=1, dklen=32)
