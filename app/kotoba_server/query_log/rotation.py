"""Rotation by size: a full file is renamed once, to its name and the time in UTC.

Only files with such names are ever deleted, so those of other servers and of logrotate are safe.

A default limit must not delete *inherited* files: those with lines from before it applied. The name
of an empty marker file holds the time of the last inherited one. Until the marker exists, all are.
"""

import logging
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

__all__ = ["Rotation"]

log = logging.getLogger("kotoba.query_log")

_TIME_FORMAT: Final = "%Y%m%dT%H%M%S.%fZ"
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


class Rotation(NamedTuple):
    file_bytes_max: int
    files_max: int = 0
    """The number of rotated files to keep; 0 keeps all."""
    keeps_inherited: bool = False
    """True if inherited files are kept in addition to that number."""

    def begin(self, path: Path) -> None:
        """Apply the limit to the files that the log at ``path`` has at the server's start."""
        if not path.exists() or (path.is_file() and not path.stat().st_size):
            self._end_inherited(path, max((time for time, _ in _rotated(path)), default=_EPOCH))
        self._delete_oldest(path)

    def fitting_bytes(self, lines: bytearray, file_bytes: int) -> int:
        """Return the length of the whole lines that fit. An empty file takes at least one."""
        fitting = lines.rfind(b"\n", 0, max(0, self.file_bytes_max - file_bytes)) + 1
        return fitting if fitting or file_bytes else lines.index(b"\n") + 1

    def rotate(self, path: Path) -> None:
        """Rename the file. Names ascend even if the clock is set back."""
        earlier = _rotated(path) + _markers(path)
        time = max([datetime.now(UTC), *(time + timedelta(microseconds=1) for time, _ in earlier)])
        path.rename(f"{path}.{time:{_TIME_FORMAT}}")
        self._end_inherited(path, time)
        self._delete_oldest(path)

    def _end_inherited(self, path: Path, time: datetime) -> None:
        if self.files_max and self.keeps_inherited and not _markers(path):
            with suppress(OSError):  # the next rotation tries again
                path.with_name(f"{_marker_prefix(path)}{time:{_TIME_FORMAT}}").touch()

    def _delete_oldest(self, path: Path) -> None:
        if not self.files_max:
            return
        files = _rotated(path)
        if self.keeps_inherited:
            markers = _markers(path)
            files = [(time, file) for time, file in files if markers and time > markers[-1][0]]
        for _, file in files[: -self.files_max]:
            try:
                file.unlink(missing_ok=True)
            except OSError as error:
                log.warning("cannot delete %s: %s", file, error.strerror)


def _rotated(path: Path) -> list[tuple[datetime, Path]]:
    return _timed_files(path.parent, f"{path.name}.")


def _markers(path: Path) -> list[tuple[datetime, Path]]:
    return _timed_files(path.parent, _marker_prefix(path))


def _marker_prefix(path: Path) -> str:
    return f".{path.name}.limited-after."


def _timed_files(folder: Path, prefix: str) -> list[tuple[datetime, Path]]:
    """Return the files whose names are ``prefix`` and a time, with that time, oldest first."""
    files = []
    for file in folder.iterdir():
        if file.name.startswith(prefix):
            with suppress(ValueError):
                suffix = file.name.removeprefix(prefix)
                files.append((datetime.strptime(suffix, _TIME_FORMAT).replace(tzinfo=UTC), file))
    return sorted(files)
