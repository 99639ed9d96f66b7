"""Runs a server that compiles every read that it can, with the arguments of ``kotoba-cluster``."""

from kotoba_server.cli import server
from tests.simulation.harness.forced_compilation import forced_compilation

if __name__ == "__main__":
    with forced_compilation():
        server()
