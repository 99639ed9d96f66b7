"""Tests the Python client with a name and password, against a cluster of three servers."""

import logging
from contextlib import closing

import pytest

from kotoba_client import Change, Client, PasswordChangeRequired, Resolved, Unauthorized
from kotoba_server.daemon.dev_cluster import LocalCluster

pytestmark = [pytest.mark.process, pytest.mark.slow]

PASSWORD = "ことば: sécret"


def test_a_password_serves_writes_and_events_through_a_failover(caplog):
    caplog.set_level(logging.DEBUG, "kotoba_client")
    with LocalCluster(3, options={"partition_count": 4}) as cluster:
        cluster.wait_settled(60)
        with Client(cluster.urls[0]) as anyone:
            anyone.cypher("CREATE USER ada SET PASSWORD 'first-secret'")
        with Client(cluster.urls[0], user="ada", password="first-secret") as db:
            with pytest.raises(PasswordChangeRequired):
                next(db.events())
            db.change_password(PASSWORD)
            with closing(db.events("Change")) as events:
                assert isinstance(next(events), Resolved)
                made = [db.create_node("Person").cid for _ in range(8)]
                cluster.kill("node1")  # the only address that the client was given
                for cid in made:
                    db.update_node(cid, {"seen": True})
                changes = (event.cid for event in events if isinstance(event, Change))
                assert [next(changes) for _ in range(16)] == made * 2
        with (
            Client(cluster.urls[1], user="ada", password="first-secret") as outdated,
            pytest.raises(Unauthorized),
        ):
            outdated.status()
    assert "Sec-WebSocket-Key" in caplog.text
    assert "Basic" not in caplog.text
