"""Rotation by size: a full file is renamed once, to its name and the time in UTC.

Only files with such names are ever deleted, so those of other servers and of logrotate are safe.
"""

import logging
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

__all__ = ["Rotation"]

log = logging.getLogger("kotoba.query_log")

_TIME_FORMAT: Final = "%Y%m%dT%H%M%S.%fZ"


class Rotation(NamedTuple):
    file_bytes_max: int
    files_max: int | None = None
    """The number of rotated files to keep; None keeps all."""

    def fitting_bytes(self, lines: bytearray, file_bytes: int) -> int:
        """Return the length of the whole lines that fit. An empty file takes at least one."""
        fitting = lines.rfind(b"\n", 0, max(0, self.file_bytes_max - file_bytes)) + 1
        return fitting if fitting or file_bytes else lines.index(b"\n") + 1

    def rotate(self, path: Path) -> None:
        """Rename the file. Names ascend even if the clock is set back."""
        successors = (time + timedelta(microseconds=1) for time, _ in _rotated_files(path))
        time = max([datetime.now(UTC), *successors])
        path.rename(f"{path}.{time:{_TIME_FORMAT}}")
        self.delete_oldest(path)

    def delete_oldest(self, path: Path) -> None:
        if self.files_max is None:
            return
        for _, file in _rotated_files(path)[: -self.files_max]:
            try:
                file.unlink(missing_ok=True)
            except OSError as error:
                log.warning("cannot delete %s: %s", file, error.strerror)


def _rotated_files(path: Path) -> list[tuple[datetime, Path]]:
    """Return the rotated files of ``path`` with their times, oldest first."""
    files, prefix = [], f"{path.name}."
    for file in path.parent.iterdir():
        if file.name.startswith(prefix):
            with suppress(ValueError):
                suffix = file.name.removeprefix(prefix)
                files.append((datetime.strptime(suffix, _TIME_FORMAT).replace(tzinfo=UTC), file))
    return sorted(files)
