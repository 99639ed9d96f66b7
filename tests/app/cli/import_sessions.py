"""Runs of ``kotoba import`` against a real server, and the files that they start with."""

import shlex
import sqlite3
from pathlib import Path

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.daemon.dev_cluster import LocalCluster
from kotoba_server.importer.ledger.chunks import Chunks

PEOPLE = "id:ID,name\n1,Ada\n2,Ben\n3,Cy\n"
KNOWS = ":START_ID,:END_ID,since\n1,2,2020\n2,3,2021\n"
FILES = "--nodes Person=people.csv --edges KNOWS=knows.csv"
STATE = Path("people.csv.kotoba-state")


class Session:
    def __init__(self, url, db, capsys):
        self.url, self.db, self.capsys = url, db, capsys
        self.said = ""

    def load(self, options):
        code = run(client_app, "kotoba", ["--url", self.url, "import", *shlex.split(options)])
        self.said = " ".join("".join(self.capsys.readouterr()).split())
        return code

    def rows(self, statement):
        return sorted(tuple(row) for row in self.db.cypher(statement).rows)

    def counts(self):
        return self.db.find_nodes().count(), self.db.find_edges().count()

    def edges(self):
        return self.rows("MATCH (a)-[e]->(b) RETURN a.id, type(e), b.id")


def server(folder):
    return LocalCluster(1, folder=folder, options={"partition_count": 2})


def write(**files):
    for name, text in files.items():
        Path(f"{name}.csv").write_bytes(text.encode())


def interrupted(load, options, monkeypatch, after):
    """Run until the cluster has acknowledged a chunk that the state file does not record."""
    finish, left = Chunks.finish, iter(range(after))

    def failing(*arguments):
        if next(left, None) is None:
            raise sqlite3.OperationalError("disk I/O error")
        finish(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(Chunks, "finish", failing)
        return load(options)
