"""Opens the outputs of the query log that a server's settings name."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import TYPE_CHECKING, Final

from kotoba_server.command_errors import CommandFailed
from kotoba_server.settings import NodeSettings

if TYPE_CHECKING:
    from kotoba_server.query_log import LogWriter, QueryLog

__all__ = ["open_query_log"]

_STDOUT: Final = 1
_STDERR: Final = 2


@contextmanager
def open_query_log(settings: NodeSettings) -> Iterator[QueryLog | None]:
    """Yield the query log, or None if it is off. Raises CommandFailed."""
    if not settings.has_query_log:
        yield None
        return
    from kotoba_server.query_log import QueryLog

    with ExitStack() as stack:
        outputs = [stack.enter_context(closing(output)) for output in _outputs(settings)]
        yield QueryLog(*outputs, masks_literals=settings.query_log_mask_literals)


def _outputs(settings: NodeSettings) -> Iterator[LogWriter]:
    from kotoba_server.query_log import LogFile, LogStream, Rotation, StoreDisk

    if settings.query_log_dir is not None:
        path = settings.query_log_dir / f"{settings.node_id}.jsonl"
        rotation = Rotation(
            settings.query_log_file_bytes_max,
            settings.query_log_files_max,
            keeps_inherited=not settings.limits_query_log_files,
        )
        mode = settings.query_log_file_mode
        try:
            yield LogFile(
                path,
                rotation=rotation if rotation.file_bytes_max else None,
                mode=None if mode is None else int(mode, 8),
                store=StoreDisk(settings.data_path, settings.value_of("disk_reserve_bytes")),
            )
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
            if isinstance(error, FileExistsError):
                reason = f"{error.filename} is not a folder"
            message = f"--query-log-dir: cannot write {path}: {reason}"
            raise CommandFailed(message, exit_code=2) from None
    if settings.query_log_stdout:
        yield LogStream(_take_stdout(), "standard output")


def _take_stdout() -> int:
    """Return the only descriptor of standard output, and send all other output to standard error.

    A message could otherwise split a line, or block the event loop behind a stalled reader.
    """
    try:
        descriptor = os.dup(_STDOUT)
        os.dup2(_STDERR, _STDOUT)
    except OSError:
        message = "--query-log-stdout: standard output or standard error is closed"
        raise CommandFailed(message, exit_code=2) from None
    return descriptor
