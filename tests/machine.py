"""An isolated shell for testing documents that use fixed addresses and system folders.

It has its own network and mount namespaces, which requires root. The documented addresses are local
to it, and its changes to ``/etc``, ``/opt`` and ``/var/lib`` are discarded at the end.
"""

import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.documents import Shell
from tests.prerequisites import missing

__all__ = [
    "ADD_HOSTS",
    "HOSTS",
    "KEEP_NETWORK",
    "connect_driver",
    "machine",
    "online",
    "wait_until_ready",
]

HOSTS: Final = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
ADD_HOSTS: Final = " && ".join(f"ip address add {host} dev lo" for host in HOSTS)
KEEP_NETWORK: Final = "exec 9</proc/self/ns/net"
"""Run before a shell leaves the test's network namespace, so that :func:`online` can use it."""
_UNSHARE: Final = ("unshare", "--net", "--mount")
_SET_UP: Final = """set -e
ip link set lo up
{add_hosts} || exit
mount -t tmpfs changes {changes}
cp -a /etc {changes}/etc
mount --bind {changes}/etc /etc
for folder in /opt /var/lib; do
  mkdir -p {changes}/upper$folder {changes}/work$folder
  mount -t overlay changes $folder \
    -o lowerdir=$folder,upperdir={changes}/upper$folder,workdir={changes}/work$folder
done"""
"""``/etc`` is copied, because an overlay would hide the files that containers mount there."""


@contextmanager
def machine(folder: Path, **settings: object) -> Iterator[Shell]:
    """Yield an isolated shell whose servers use ``settings``. Its namespaces need root."""
    with TemporaryDirectory() as changes:
        set_up = ["sh", "-c", _SET_UP.format(add_hosts=ADD_HOSTS, changes=changes)]
        tried = subprocess.run(
            ["env", *_UNSHARE, *set_up], capture_output=True, text=True, check=False
        )
        if tried.returncode != 0:
            missing("root", tried.stderr)
        with Shell(folder, {}, disk_reserve_bytes=0, **settings) as shell:
            shell.do(KEEP_NETWORK)
            shell.run(f"exec {shlex.join(_UNSHARE)} bash --norc")
            shell.do(shlex.join(set_up))
            yield shell


def online(command: str) -> str:
    """Wrap ``command`` to use the test's network, since the isolated one reaches no registry."""
    return f"nsenter --net=/proc/self/fd/9 bash -c {shlex.quote(command)}"


def connect_driver(shell: Shell, address: str, python: str = sys.executable) -> None:
    """Check that a routing driver can read with ``certs/ca.crt`` and ``admin.key``."""
    program = (
        "import neo4j; key = open('admin.key').read().strip(); "
        f"driver = neo4j.GraphDatabase.driver('neo4j+s://{address}', auth=('admin', key)); "
        "assert driver.execute_query('MATCH (n) RETURN count(n)').records; driver.close()"
    )
    shell.do(f"SSL_CERT_FILE=certs/ca.crt {shlex.join([python, '-c', program])}")


def wait_until_ready(shell: Shell, *addresses: str) -> None:
    """Wait for servers whose certificates are signed by ``certs/ca.crt``."""
    for address in addresses:
        shell.do_until(f"curl --silent --fail --cacert certs/ca.crt https://{address}/readyz")
