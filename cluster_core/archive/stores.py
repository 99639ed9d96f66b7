"""Real targets, by obstore: buckets of S3 and its likes, of Google and of Azure; and folders.

Credentials, regions and endpoints are those of the environment (``AWS_*``, ``GOOGLE_*``,
``AZURE_*``). The work is done by threads of the library, beside the event loop.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from typing import Final
from uuid import uuid4

import obstore
from obstore.exceptions import AlreadyExistsError, BaseError, PreconditionError
from obstore.store import LocalStore, ObjectStore, from_url

from cluster_core.errors import BackupDamaged, TargetFailed

__all__ = ["Bucket", "Folder"]

RETRY_S: Final = 10
"""The library tries again for so long; then whoever asked hears of it, and tells the operator."""

_REASONS: Final = re.compile(
    r"<Code>(\w+)</Code>|status code: (\d+ [A-Za-z ]+)|message: \"([^\"\n]+)\""
)

_NO_CREDENTIALS: Final = "the environment has no credentials, and the machine gives none"
_HINTS: Final = {
    "169.254.169.254": _NO_CREDENTIALS,
    "metadata.google.internal": _NO_CREDENTIALS,
    "BadScheme": "an endpoint without TLS needs AWS_ALLOW_HTTP=true",
}
"""By what the library's story has, where its own words would mislead."""


class Bucket:
    """A :class:`~cluster_core.ports.Target`."""

    def __init__(self, url: str) -> None:
        self.url = url

    @cached_property
    def _store(self) -> ObjectStore:
        return self._open()

    def _open(self) -> ObjectStore:
        retries = timedelta(seconds=RETRY_S)
        return from_url(self.url, retry_config={"max_retries": 3, "retry_timeout": retries})

    @contextmanager
    def _failing(self, verb: str) -> Iterator[None]:
        """What the library says may name paths and hosts: all of it is for the log only."""
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            detail = f"{self.url} cannot be {verb}: {_reason(error)}"
            raise TargetFailed(detail, private=str(error).partition("\n")[0]) from None

    async def get(self, name: str, bytes_max: int) -> bytes | None:
        with self._failing("read"):
            store = self._store
            try:
                found = await obstore.get_async(store, name)
            except FileNotFoundError:
                return None
            if found.meta["size"] > bytes_max:
                raise BackupDamaged(f"{name} has more than {bytes_max} bytes")
            return bytes(await found.bytes_async())

    async def put(self, name: str, content: bytes) -> None:
        with self._failing("written"):
            await obstore.put_async(self._store, name, content, use_multipart=False)

    async def create(self, name: str, content: bytes) -> bool:
        with self._failing("written"):
            try:
                await obstore.put_async(self._store, name, content, mode="create")
            except (AlreadyExistsError, PreconditionError):
                return False
            return True

    async def folders(self, folder: str) -> list[str]:
        with self._failing("listed"):
            found = await obstore.list_with_delimiter_async(self._store, folder or None)
            return sorted(path.rpartition("/")[2] for path in found["common_prefixes"])

    async def files(self, folder: str) -> list[str]:
        with self._failing("listed"):
            found = await obstore.list_with_delimiter_async(self._store, folder)
            return sorted(one["path"].rpartition("/")[2] for one in found["objects"])

    async def delete(self, name: str) -> None:
        with self._failing("written"), suppress(FileNotFoundError):
            await obstore.delete_async(self._store, name)


class Folder(Bucket):
    """The library syncs nothing: so a file is written under another name, synced, and then gets its
    own. The folder must exist, for one that is missing may be a disk that is not mounted."""

    def _open(self) -> ObjectStore:
        if not os.path.isdir(self.url):
            raise FileNotFoundError("there is no such folder")
        return LocalStore(self.url, automatic_cleanup=True)

    async def put(self, name: str, content: bytes) -> None:
        await self._place(name, content, overwrite=True)

    async def create(self, name: str, content: bytes) -> bool:
        return await self._place(name, content, overwrite=False)

    async def _place(self, name: str, content: bytes, *, overwrite: bool) -> bool:
        draft = f"{name}.{uuid4().hex}.part"
        with self._failing("written"):
            store = await asyncio.to_thread(self._open)
            try:
                await obstore.put_async(store, draft, content, use_multipart=False)
                await asyncio.to_thread(_seal, Path(self.url, draft))
                await obstore.rename_async(store, draft, name, overwrite=overwrite)
            except (BaseError, OSError) as error:
                await self.delete(draft)
                if isinstance(error, AlreadyExistsError):
                    return False
                raise
            await asyncio.to_thread(_sync, *(self.url / above for above in Path(name).parents))
            return True


def _seal(file: Path) -> None:
    """It has the graph: not every user of the machine may read it, where a disk knows of users."""
    with suppress(PermissionError):
        file.chmod(0o640)
    _sync(file)


def _sync(*paths: Path) -> None:
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _reason(error: Exception) -> str:
    """The few words of a long story that tell an operator what to do."""
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    for sign, reason in _HINTS.items():
        if sign in str(error):
            return reason
    told = [word for found in _REASONS.findall(str(error)) for word in found if word]
    return ", ".join(dict.fromkeys(told))[:200] or str(error).partition("\n")[0][:200]
