"""systemd readiness and status notification for units of ``Type=notify`` (sd_notify(3))."""

import os
import socket

__all__ = ["tell_manager"]


def tell_manager(*, state: str | None = None, status: str | None = None) -> None:
    """Send ``state`` (READY or STOPPING) and a ``status`` line, if ``NOTIFY_SOCKET`` is set."""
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
        except OSError:  # the socket is gone or full; keep running
            return
