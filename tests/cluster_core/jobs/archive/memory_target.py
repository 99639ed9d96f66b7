"""In-memory backup target for tests and the simulator."""

import asyncio

from cluster_core.errors import BackupDamaged, TargetFailed

__all__ = ["MemoryTarget"]


class MemoryTarget:
    """A :class:`~cluster_core.common.ports.Target` on which every operation takes ``delay_s``."""

    def __init__(self, url: str = "/backups", delay_s: float = 0.0) -> None:
        self.url = url
        self.content: dict[str, bytes] = {}
        self.delay_s = delay_s
        self.trouble: str | None = None
        """While this is set, every operation fails with it as the reason."""

    async def _reach(self) -> None:
        await asyncio.sleep(self.delay_s)
        if self.trouble is not None:
            raise TargetFailed(f"{self.url} cannot be used: {self.trouble}")

    async def get(self, name: str, bytes_max: int) -> bytes | None:
        await self._reach()
        if len(self.content.get(name, b"")) > bytes_max:
            raise BackupDamaged(f"{name} has more than {bytes_max} bytes")
        return self.content.get(name)

    async def put(self, name: str, content: bytes) -> None:
        await self._reach()
        self.content[name] = content

    async def create(self, name: str, content: bytes) -> bool:
        await self._reach()
        is_new = name not in self.content
        self.content.setdefault(name, content)
        return is_new

    async def folders(self, folder: str) -> list[str]:
        return sorted({path.partition("/")[0] for path in await self._below(folder) if "/" in path})

    async def files(self, folder: str) -> list[str]:
        return sorted(path for path in await self._below(folder) if "/" not in path)

    async def delete(self, name: str) -> None:
        await self._reach()
        self.content.pop(name, None)

    async def _below(self, folder: str) -> list[str]:
        await self._reach()
        prefix = f"{folder}/" if folder else ""
        return [name.removeprefix(prefix) for name in self.content if name.startswith(prefix)]
