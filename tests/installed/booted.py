"""A shell in a container that boots systemd as PID 1. Requires root and systemd-nspawn.

The container sees the host's files through an overlay that is discarded at the end. It has none of
the host's services or network and cannot set the clock. It runs under its own control group.
"""

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.documents import COMMAND_S, Shell
from tests.machine import ADD_HOSTS, KEEP_NETWORK
from tests.prerequisites import missing, require
from tests.waiting import PAUSE_S, eventually

__all__ = ["booted"]

_BOOT_S: Final = 60.0
"""A boot normally takes two seconds."""

_FOLDER: Final = "/srv/here"
_BOOT: Final = """set -e
changes=$1
mount -t tmpfs run /run
mount -t cgroup2 own /sys/fs/cgroup
mount -t tmpfs changes $changes
cd $changes
mkdir upper work root
mount -t overlay changes root -o lowerdir=/,upperdir=upper,workdir=work
cp -a /etc etc
rm -rf etc/systemd/system/* etc/rc?.d etc/fstab etc/crypttab etc/machine-id
systemd-id128 new > etc/machine-id
mount --bind etc root/etc
exec systemd-nspawn --boot --directory=root --bind="$2" --private-network --register=no \
  --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only"""
"""``/etc`` is copied, because an overlay would hide the files that containers mount there."""

_CONFINED: Final = (
    "systemd-run --quiet --wait -p User=nobody -p PrivateDevices=yes -p ProtectProc=invisible true"
)
"""Not every sandbox in which systemd starts lets it confine a service."""


@contextmanager
def booted(folder: Path) -> Iterator[Shell]:
    """Yield a shell in the shared ``folder``. Booting the container needs root."""
    require("systemd", "systemd-nspawn")
    with _control_group() as group, _systemd(group, folder) as first, Shell(folder, {}) as shell:
        shell.do(KEEP_NETWORK)
        enter = f"nsenter --target {first} --mount --uts --ipc --net --pid --root"
        tries = f"until {_CONFINED}; do sleep 1; done; {ADD_HOSTS} && echo it works"
        said = shell.run(f"timeout --foreground {_BOOT_S} {enter} sh -c '{tries}'")
        if "it works" not in said:
            missing("systemd", said[-1_000:])
        shell.run(f"exec {enter} bash --norc")
        shell.do(f"cd {_FOLDER}")
        yield shell


@contextmanager
def _control_group() -> Iterator[Path]:
    """Create a child of the test's control group, and kill all its processes on exit."""
    try:
        group = _own_group() / f"kotoba-test-{os.getpid()}"
        group.mkdir()
    except OSError as error:
        missing("systemd", f"no control group can be made: {error}")
    try:
        if not (group / "cgroup.kill").exists():
            missing("systemd", "Linux is older than 5.14")
        try:
            yield group
        finally:
            (group / "cgroup.kill").write_text("1")
            events = group / "cgroup.events"
            eventually(lambda: "populated 0" in events.read_text(), COMMAND_S, "all has ended")
    finally:
        for below, _, _ in os.walk(group, topdown=False):
            Path(below).rmdir()


def _own_group() -> Path:
    """Return this process's cgroup v2 folder. Some systems mount v2 beside v1."""
    path = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
    for top in (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified")):
        if (top / "cgroup.controllers").exists():
            return top / path
    raise FileNotFoundError("there are none of version 2")


@contextmanager
def _systemd(group: Path, folder: Path) -> Iterator[int]:
    """Boot systemd and yield its process id."""
    join = ("sh", "-c", 'echo $$ > "$0"/cgroup.procs && exec "$@"', group)
    # Killing this first process, or the test, stops the container.
    apart = ("setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--cgroup", "--pid")
    boot = ("--mount-proc", "--kill-child", "sh", "-c", _BOOT, "sh")
    with TemporaryDirectory() as scratch:
        changes, console = Path(scratch, "changes"), Path(scratch, "console")
        changes.mkdir()
        with (
            console.open("w") as output,
            subprocess.Popen(
                [*join, *apart, *boot, changes, f"{folder}:{_FOLDER}"],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            ) as machine,
        ):
            try:
                yield _first_process(group, machine) or missing(
                    "systemd", console.read_text()[-1_000:]
                )
            finally:
                machine.kill()


def _first_process(group: Path, machine: subprocess.Popen[bytes]) -> int | None:
    deadline = time.monotonic() + _BOOT_S
    while machine.poll() is None and time.monotonic() < deadline:
        with suppress(OSError, IndexError):
            for process in (group / "payload/init.scope/cgroup.procs").read_text().split():
                status = Path(f"/proc/{process}/status").read_text()
                if status.partition("NSpid:")[2].partition("\n")[0].split()[-1] == "1":
                    return int(process)
        time.sleep(PAUSE_S)
    return None
