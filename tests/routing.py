"""Waits for the routing tables of a real cluster."""

from neo4j import GraphDatabase

from kotoba_server.daemon.dev_cluster import LocalCluster
from tests.waiting import eventually

__all__ = ["wait_routed"]


def wait_routed(cluster: LocalCluster, within_s: float, admin_key: str | None = None) -> None:
    """Wait until the cluster has settled, and every routing table lists every server.

    A server announces its readiness a moment after it reports it. A driver that connects in between
    keeps a table without that server for five minutes.
    """
    cluster.wait_settled(within_s)
    addresses = {node.bolt_address for node in cluster.nodes.values()}
    auth = None if admin_key is None else ("neo4j", admin_key)
    options = {"auth": auth, "ssl_context": cluster.tls or None}
    for address in addresses:
        with GraphDatabase.driver(f"bolt://{address}", **options) as db:

            def lists_all(db=db):
                (table,) = db.execute_query("CALL dbms.routing.getRoutingTable({})").records
                roles = {entry["role"]: entry["addresses"] for entry in table["servers"]}
                return set(roles["ROUTE"]) == addresses

            eventually(lists_all, within_s, f"{address} routes to all servers")
