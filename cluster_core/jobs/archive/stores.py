"""Object store and file system targets (S3, Google Cloud Storage, Azure, folders), using obstore.

Credentials, regions and endpoints come from the environment (``AWS_*``, ``GOOGLE_*``,
``AZURE_*``). Our own threads call obstore's blocking functions. Its coroutines are avoided: they
are woken by its own threads, which abort the process if they need the interpreter during shutdown.
"""

import asyncio
import os
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from functools import cached_property, partial
from html import unescape
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError
from obstore.store import LocalStore, ObjectStore, from_url

from cluster_core.common.durable_files import sync_path
from cluster_core.common.scheduling.supervision import is_crash
from cluster_core.errors import BackupDamaged, TargetFailed
from cluster_core.jobs.archive.store_settings import (
    PREFIXES,
    client_options,
    malformed_setting,
    unparsable_setting,
)

__all__ = ["Bucket", "Folder"]

RETRY_S: Final = 10
"""obstore retries for this long before the caller sees the error and reports it."""

REQUEST_S: Final = 120
"""The request timeout unless ``AWS_TIMEOUT`` or an equivalent is set. It equals a backup's wait for
one segment; obstore's default of 30 s is too short on a slow link.
"""

_THREADS: Final = ThreadPoolExecutor(8, "target")


_REASONS: Final = re.compile(
    r"<Code>(\w+)</Code>|status code: (\d+ [A-Za-z ]+)|message: \"([^\"\n]+)\""
    r"|<Message>([^<\n]+)"
)
_REASON_CHARACTERS_MAX: Final = 400
_NEEDS_CHECKSUM: Final = re.compile(r"(?i)<Message>[^<]*(content-md5|x-amz-checksum|object lock)")
"""How S3 and its kin refuse an upload without a checksum, as under Object Lock."""

_NO_CREDENTIALS: Final = "the environment has no credentials, and the machine gives none"
_HINTS: Final = {
    "169.254.169.254": _NO_CREDENTIALS,
    "metadata.google.internal": _NO_CREDENTIALS,
    "TimedOut": "the request timed out",
    "BadScheme": "an endpoint without TLS needs AWS_ALLOW_HTTP=true",
}
"""Explanations for misleading obstore errors, keyed by a fragment of the error text."""


class Bucket:
    """A :class:`~cluster_core.common.ports.Target` in an object store."""

    def __init__(self, url: str) -> None:
        self.url = url

    @cached_property
    def _store(self) -> ObjectStore:
        return self._open()

    def _open(self, **config: Any) -> ObjectStore:
        prefix = PREFIXES[self.url.partition(":")[0]]
        if (problem := malformed_setting(prefix, os.environ)) is not None:
            raise ValueError(problem)
        options: Any = client_options(prefix, os.environ, REQUEST_S)
        retries: Any = {"max_retries": 3, "retry_timeout": timedelta(seconds=RETRY_S)}
        return from_url(self.url, client_options=options, retry_config=retries, **config)

    async def _do[T](self, verb: str, work: Callable[[], T]) -> T:
        """Run ``work`` in a thread. The raw error may name paths and hosts, so it is only
        logged.
        """
        try:
            return await asyncio.get_running_loop().run_in_executor(_THREADS, work)
        except BaseException as error:
            is_panic = is_crash(error) and not isinstance(error, Exception)
            if not is_panic and not isinstance(error, BaseError | OSError | ValueError):
                raise
            detail = f"{self.url} cannot be {verb}: {self._explain(error)}"
            raise TargetFailed(detail, private=str(error).partition("\n")[0]) from None

    def _explain(self, error: BaseException) -> str:
        prefix = PREFIXES.get(self.url.partition(":")[0])
        if not isinstance(error, Exception):  # PyO3's PanicException
            advice = f"; check the {prefix}* variables" if prefix else ""
            return f"the storage library panicked{advice}"
        return (prefix and unparsable_setting(prefix, os.environ, str(error))) or _reason(error)

    async def get(self, name: str, bytes_max: int) -> bytes | None:
        return await self._do("read", partial(self._get, name, bytes_max))

    async def put(self, name: str, content: bytes) -> None:
        await self._do("written", partial(self._place, name, content, overwrite=True))

    async def create(self, name: str, content: bytes) -> bool:
        return await self._do("written", partial(self._place, name, content, overwrite=False))

    async def folders(self, folder: str) -> list[str]:
        found = await self._do("listed", lambda: self._store.list_with_delimiter(folder or None))
        return sorted(path.rpartition("/")[2] for path in found["common_prefixes"])

    async def files(self, folder: str) -> list[str]:
        found = await self._do("listed", lambda: self._store.list_with_delimiter(folder))
        return sorted(one["path"].rpartition("/")[2] for one in found["objects"])

    async def delete(self, name: str) -> None:
        await self._do("written", partial(self._delete, name))

    # In a thread.

    def _get(self, name: str, bytes_max: int) -> bytes | None:
        store = self._store
        try:
            found = store.get(name)
        except FileNotFoundError:
            return None
        if found.meta["size"] > bytes_max:
            raise BackupDamaged(f"{name} has more than {bytes_max} bytes")
        return bytes(found.bytes())

    def _place(self, name: str, content: bytes, *, overwrite: bool) -> bool:
        mode: Final = "overwrite" if overwrite else "create"
        try:
            try:
                self._store.put(name, content, mode=mode, use_multipart=False)
            except BaseError as error:
                if not (self.url.startswith("s3:") and _NEEDS_CHECKSUM.search(str(error))):
                    raise
                # Some stores refuse checksums, so they become the rule only once one has worked.
                with_checksums = self._open(checksum_algorithm="SHA256")
                with_checksums.put(name, content, mode=mode, use_multipart=False)
                self._store = with_checksums
        except AlreadyExistsError, PreconditionError:
            if overwrite:
                raise
            return False
        return True

    def _delete(self, name: str) -> None:
        with suppress(FileNotFoundError):
            self._store.delete(name)


class Folder(Bucket):
    """A target in a local folder.

    obstore does not fsync, so each file is written under a temporary name, synced and renamed. The
    folder must exist: a missing one may be an unmounted disk.
    """

    def _open(self, **config: Any) -> ObjectStore:
        if not os.path.isdir(self.url):
            raise FileNotFoundError("there is no such folder")
        return LocalStore(self.url, automatic_cleanup=True, **config)

    def _place(self, name: str, content: bytes, *, overwrite: bool) -> bool:
        store, draft = self._open(), f"{name}.{uuid4().hex}.part"
        try:
            store.put(draft, content, use_multipart=False)
            _seal(Path(self.url, draft))
            store.rename(draft, name, overwrite=overwrite)
        except (BaseError, OSError) as error:
            self._delete(draft)
            if isinstance(error, AlreadyExistsError):
                return False
            raise
        for above in Path(name).parents:
            sync_path(self.url / above)
        return True


def _seal(file: Path) -> None:
    """Hide the file from other users, if the file system supports that, and sync it."""
    with suppress(PermissionError):
        file.chmod(0o640)
    sync_path(file)


def _reason(error: Exception) -> str:
    """Extract the actionable part of a long error message."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    for sign, reason in _HINTS.items():
        if sign in str(error):
            return reason
    told = [word for found in _REASONS.findall(str(error)) for word in found if word]
    reason = ", ".join(dict.fromkeys(map(unescape, told))) or str(error).partition("\n")[0]
    return reason[:_REASON_CHARACTERS_MAX]
