"""Backup target URLs, and the allow-list of targets that a server may use.

A target is a folder (``/var/backups/kotoba``) or an object store prefix (``s3://bucket/graph``,
``gs://…``, ``az://…``). A server uses only targets below one named in its settings. Otherwise an
admin key could write files anywhere the process can, and send its credentials to any host.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

from cluster_core.common.ports import Target
from cluster_core.errors import InvalidRequest

__all__ = ["TARGET_BYTES_MAX", "Targets", "canonical", "open_store"]

TARGET_BYTES_MAX: Final = 512

_URL: Final = re.compile(r"((?:s3|gs|az)://[a-z0-9][a-z0-9._-]*|file://(?=/)|(?=/))(/.*)?")
_SEGMENT: Final = re.compile(r"(?!\.\.?\Z)[\w.@+=, -]+")


def canonical(url: str) -> str:
    """Return the canonical form of a target URL. Raises InvalidRequest if it is malformed."""
    match = _URL.fullmatch(url) if len(url) <= TARGET_BYTES_MAX else None
    if match is None:
        raise _invalid("must be the absolute path of a folder, or begin with s3://, gs:// or az://")
    segments = [segment for segment in (match[2] or "").split("/") if segment]
    if not all(map(_SEGMENT.fullmatch, segments)):
        raise _invalid("must have a path of letters, digits and . _ - @ + = , but no . or ..")
    return "/".join([match[1].removeprefix("file://"), *segments]) or "/"


def open_store(url: str) -> Target:
    """Create a real target with the environment's credentials. Performs no I/O."""
    from cluster_core.jobs.archive.stores import Bucket, Folder

    return Folder(url) if url.startswith("/") else Bucket(url)


class Targets:
    """Opens targets with ``opener``, provided that they are below one in ``allowed``."""

    def __init__(
        self, allowed: Sequence[str], opener: Callable[[str], Target] = open_store
    ) -> None:
        self.allowed = [canonical(url) for url in allowed]
        self._opener = opener

    def open(self, url: str) -> Target:
        """Raises InvalidRequest."""
        return self._opener(self.permit(url))

    def permit(self, url: str) -> str:
        """Return the canonical URL. Raises InvalidRequest if the target is not allowed."""
        url = canonical(url)
        if not any(f"{url}/".startswith(f"{root.rstrip('/')}/") for root in self.allowed):
            raise _invalid(
                f"must lie below {' or '.join(self.allowed)} (--backup-targets of the servers)"
                if self.allowed
                else "is not allowed: start the servers with --backup-targets to allow it"
            )
        return url


def _invalid(why: str) -> InvalidRequest:
    return InvalidRequest(f"target {why}", errors=[{"where": "target", "why": why}])
