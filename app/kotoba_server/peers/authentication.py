"""How nodes prove to each other that they know the cluster's secret, which itself never travels.

A node draws a *challenge* when it starts, and a new one now and then. Who asks it something sends
an HMAC of that challenge, of a number used once, of the path and of the body's digest; the answer
comes with an HMAC of that proof, of the status and of the answer's digest. So both sides prove
themselves, at every call. Who knows no challenge, or an old one, is told the newest with a 401 and
asks again: one more round trip for each peer and start. No clock is compared, and nobody has to be
known before, so the same holds while a cluster forms. A stream proves itself once, by the session
that it was given in the answer to its hello; its frames cost nothing more.

Defended, also without TLS:

- Who does not know the secret can neither ask nor answer, however much of the traffic was seen:
  a proof is good for one request, at one node, in one life of its process.
- No web page can ask: browsers send no header of ours without a preflight, which is refused.

Not defended without TLS:

- Who listens reads everything, and may try to guess a weak secret in peace; deriving the key takes
  some 50 ms for each guess, and long random secrets are beyond that.
- Who sits in the middle, and can change what travels, may cut and forge the frames of a stream that
  has proven itself, and relay calls to another node than the one that was meant.
- All nodes share one secret: one of them can pose as another one. Certificates tell them apart.

While the secret is exchanged a node accepts a second one. It asks by its own alone, and answers by
the one that it was asked by.

Without a secret all this goes on with a key that everybody knows, and proves nothing.
"""

from __future__ import annotations

import hmac
from functools import lru_cache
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
"""So many proofs are remembered, and those of the challenge before: 3 MB. Then a new one is
drawn."""

_NONCE_BYTES: Final = 16


class VerifiedProof(NamedTuple):
    """A proof that was accepted: for a body with this digest, to be answered with this proof."""

    proof: bytes
    digest: bytes
    secret: ClusterSecret
    """The one that the asker knows."""

    def is_for(self, body: bytes) -> bool:
        return hmac.compare_digest(self.digest, _digest(body))


class ClusterSecret:
    """What all nodes know. All proofs are printable, for they travel in headers."""

    def __init__(self, secret: str) -> None:
        self._key = _key_of(secret)

    def ask(self, challenge: bytes, path: str, body: bytes) -> bytes:
        """The proof for one request."""
        claim = b"%s.%s.%s" % (challenge, token_hex(_NONCE_BYTES).encode(), _digest(body))
        return b"%s.%s" % (claim, self.of_claim(claim, path))

    def of_claim(self, claim: bytes, path: str) -> bytes:
        """``claim``: the challenge, the number used once, and the digest of the body."""
        return self._mac(b"ask", claim, path.encode())

    def answer(self, proof: bytes, status: int, body: bytes) -> bytes:
        """The proof for the answer to the request that came with ``proof``."""
        return self._mac(b"answer", proof, b"%d" % status, _digest(body))

    def stream(self, session: bytes) -> bytes:
        """The proof for the stream that was given ``session``."""
        return self._mac(b"stream", session.hex().encode())

    def _mac(self, *parts: bytes) -> bytes:
        return hmac.new(self._key, b"\0".join(parts), sha256).hexdigest().encode()


class PeerAuthenticator:
    """What a node remembers to judge the proofs of those who ask it."""

    def __init__(self, *secrets: ClusterSecret) -> None:
        self._secrets = secrets
        self._seen: dict[bytes, set[bytes]] = {}
        """The proofs of the newest challenge and of the one before, which may be under way."""
        self._draw()

    @property
    def challenge(self) -> bytes:
        """The newest one."""
        return next(reversed(self._seen))

    def admit(self, proof: bytes, path: str) -> VerifiedProof | None:
        """None for one that is wrong, old or used. Each is admitted once."""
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
        for secret in self._secrets:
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
