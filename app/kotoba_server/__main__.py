"""``python -m kotoba_server``: the same as ``kotoba-cluster``."""

from __future__ import annotations

from kotoba_server.cli import server

server()
