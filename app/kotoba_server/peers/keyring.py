"""Peer keyring: the secrets with which a server signs its requests, and those that it accepts.

A configured secret is used alone. Without one, a server uses the secret that its cluster has
generated (``cluster_core/catalog/servers/generated_secret.py``), and the public keys until that
cluster is sealed.
"""

from pathlib import Path
from secrets import token_urlsafe
from typing import Final

from cluster_core.common.durable_files import write_atomically
from cluster_core.errors import Refused, StorageFailed
from kotoba_server.peers.authentication import ClusterSecret

__all__ = ["PUBLIC_KEYS", "SECRET_FILE", "PeerKeyring", "is_public"]

SECRET_FILE: Final = "cluster-secret"

_PUBLIC_SECRETS: Final = ("", "known-to-everybody")
"""No secret, and the default of ``compose.yaml`` up to 0.9.0."""
PUBLIC_KEYS: Final = tuple(map(ClusterSecret, _PUBLIC_SECRETS))


def is_public(secret: str) -> bool:
    """Return whether a configured secret counts as none."""
    return secret in _PUBLIC_SECRETS


class PeerKeyring:
    """A :class:`~cluster_core.common.ports.Keyring`. ``accepted`` is for secret rotation.

    With ``has_certificates``, TLS authenticates the peers, so a public key is as good as a secret.
    """

    def __init__(
        self, secret: str = "", accepted: str = "", *, has_certificates: bool = False
    ) -> None:
        self._own = None if is_public(secret) else ClusterSecret(secret)
        self._also = [] if is_public(accepted) else [ClusterSecret(accepted)]
        self._rotates_from_none = bool(accepted) and is_public(accepted)
        self._has_certificates = has_certificates
        self._file: Path | None = None
        self._generated = self._saved = ""
        self._generated_keys: list[ClusterSecret] = []
        self.is_sealed = False

    def signing(self) -> list[ClusterSecret]:
        """Return the secrets to try for a request, best first."""
        if self._own is not None:
            return [self._own]
        return [*self._generated_keys, *(() if self.is_sealed else PUBLIC_KEYS)]

    def verifying(self) -> list[ClusterSecret]:
        """Return the secrets whose proofs get a signed response, if only a refusal."""
        own = [] if self._own is None else [self._own]
        defaults = [*self._generated_keys, *PUBLIC_KEYS]
        return [*own, *self._also, *(defaults if not own or self._rotates_from_none else ())]

    def is_anonymous(self, secret: ClusterSecret) -> bool:
        """Return whether anybody could be the caller that has used ``secret``."""
        return secret in PUBLIC_KEYS and not self._has_certificates

    def require_accepted(self, secret: ClusterSecret) -> None:
        """Raise Refused for a public key, once the cluster is sealed."""
        if self.is_sealed and self.is_anonymous(secret):
            raise self.refusal()

    # ports.Keyring

    @property
    def lacks_secret(self) -> bool:
        return not (self._own or self._generated or self._has_certificates)

    def load(self, folder: Path) -> None:
        self._file = folder.absolute() / SECRET_FILE
        try:
            self._saved = self._file.read_text().strip()
        except OSError, UnicodeDecodeError:
            return  # the meta replica has the secret too
        if self._saved:
            self.learn(self._saved, is_sealed=False)

    def draw(self) -> str | None:
        if self._own or self._has_certificates:
            return None
        return self._generated or token_urlsafe(32)

    def learn(self, secret: str, *, is_sealed: bool) -> None:
        if secret != self._generated:
            self._generated, self._generated_keys = secret, [ClusterSecret(secret)]
        self.is_sealed |= is_sealed and not self._has_certificates

    def save(self) -> None:
        if self._file is None or self._saved == self._generated:
            return
        if self._own and self._saved:  # the file may be this server's --cluster-secret-file
            return
        draft = self._file.with_suffix(".new")
        try:
            draft.touch(mode=0o600)
            write_atomically(self._file, f"{self._generated}\n".encode(), draft=draft)
        except OSError as error:
            raise StorageFailed(f"{SECRET_FILE} cannot be written: {error.strerror}") from error
        self._saved = self._generated

    def refusal(self) -> Refused:
        if self._own is not None or self._file is None:
            remedy = "give it the same --cluster-secret-file as the members"
        elif self._generated:
            remedy = (
                f"start it with --cluster-secret-file={self._file}, or with a copy of that file"
            )
        else:
            remedy = f"{self._file} will have it once the cluster's leader runs this release"
        return Refused(
            f"this cluster has users or API keys, so a new server needs its secret: {remedy}"
        )
