"""Entry point of ``python -m kotoba_server``, which is the same as ``kotoba-cluster``."""

from kotoba_server.cli import server

server()
