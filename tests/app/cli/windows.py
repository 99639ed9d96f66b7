"""Runs Python as if on Windows, as far as Linux can: ``python windows.py PROGRAM ARGUMENT...``.

It hides what only POSIX has, gives pipes a code page, and refuses to open a folder or to move or
delete an open file. Paths, the console and ``sys.platform`` remain those of Linux.
"""

import asyncio
import errno
import importlib
import io
import multiprocessing
import os
import sys
import warnings
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any, Final

MODULES: Final = "fcntl grp pty pwd readline resource syslog termios tty uvloop"
NAMES: Final = {
    "os": "fork* get*uid get*gid getpgrp getloadavg register_at_fork sched_* killpg setsid nice "
    "sysconf uname *chown fchmod fwalk *statvfs pread* pwrite* posix_* fdatasync mkfifo wait? "
    "O_DIRECT* O_NOFOLLOW O_NONBLOCK O_NOCTTY O_ASYNC O_CLOEXEC O_*SYNC",
    "signal": "SIGHUP SIGKILL SIGSTOP SIGCONT SIGPIPE SIGUSR? SIG*ALRM SIGPROF SIGCHLD SIGQUIT "
    "SIGIO SIGTSTP SIGWINCH alarm pause *itimer pthread_*",
    "socket": "SO_REUSEPORT MSG_DONTWAIT TCP_INFO TCP_USER_TIMEOUT",
    "select": "poll epoll",
    "mmap": "MAP_* MADV_* PROT_*",
    "time": "tzset clock_* CLOCK_*",
}


def command(program: str, *arguments: str) -> list[str]:
    return [sys.executable, "-P", "-X", "warn_default_encoding", __file__, program, *arguments]


def _hide_posix() -> None:
    sys.modules.update(dict.fromkeys(MODULES.split()))
    for module_name, patterns in NAMES.items():
        module = importlib.import_module(module_name)
        for name in dir(module):
            if any(fnmatchcase(name, pattern) for pattern in patterns.split()):
                delattr(module, name)
    os.environ["NUMPY_MADVISE_HUGEPAGE"] = "0"  # on Linux, numpy would call os.uname
    loop = asyncio.SelectorEventLoop
    loop.add_signal_handler = asyncio.AbstractEventLoop.add_signal_handler
    loop.add_reader = asyncio.AbstractEventLoop.add_reader
    multiprocessing.set_start_method("spawn")
    for method in ("fork", "forkserver"):
        del multiprocessing.context._concrete_contexts[method]


def _is_open(path: str) -> bool:
    for descriptor in os.listdir("/dev/fd"):
        with suppress(OSError):
            if os.path.samestat(os.fstat(int(descriptor)), os.stat(path)):
                return True
    return False


def _refuse_as_windows(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "open" and not isinstance(path := arguments[0], int):
        if os.fsdecode(path).startswith(("/proc/", "/sys/")):
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)
        # tempfile opens a folder for O_TMPFILE, and has another way on Windows.
        if os.path.isdir(path) and sys._getframe(1).f_globals["__name__"] != "tempfile":
            raise PermissionError(errno.EACCES, "Permission denied", path)
    elif event in ("os.rename", "os.remove"):
        paths = arguments[: 2 if event == "os.rename" else 1]
        if any(map(_is_open, paths)) and sys._getframe(1).f_globals["__name__"] != "tempfile":
            raise PermissionError(errno.EACCES, "The file is in use", paths[0])


if __name__ == "__main__":
    _hide_posix()
    sys.addaudithook(_refuse_as_windows)
    warnings.simplefilter("ignore", EncodingWarning)
    warnings.filterwarnings("error", category=EncodingWarning, module="kotoba|cluster_core")
    for stream in (sys.stdin, sys.stdout):
        assert isinstance(stream, io.TextIOWrapper)
        stream.reconfigure(encoding="cp1252")
    exec(sys.argv.pop(1))
