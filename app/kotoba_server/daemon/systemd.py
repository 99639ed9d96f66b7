"""What the program that runs this one as a service is told: systemd, for units of ``Type=notify``
(sd_notify(3))."""

from __future__ import annotations

import os
import socket

__all__ = ["tell_manager"]


def tell_manager(*, state: str | None = None, status: str | None = None) -> None:
    """``state``: READY or STOPPING; ``status``: a line for people. Nothing where nobody asked."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    lines = [f"{state}=1"] if state else []
    lines += [f"STATUS={' '.join(status.split())}"] if status else []
    if address.startswith("@"):
        address = "\0" + address[1:]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.setblocking(False)
        try:
            channel.sendto("\n".join(lines).encode(), address)
        except OSError:  # nobody is there, or reads: a node goes on without
            return
