"""Commands and phrases that several diagnostic rules share."""

from collections.abc import Sequence

from cluster_core.common.types import NodeName
from cluster_core.server.diagnostics.facts import Facts, PartitionFacts

__all__ = ["add_server_command", "counted", "duration", "listed", "make_room"]


def add_server_command(facts: Facts) -> str:
    """Return the command that starts another server and joins it to the cluster."""
    hosts = [report.surroundings for report in facts.reports.values()]
    if any(host.is_in_pod for host in hosts):
        return "helm upgrade RELEASE CHART --reset-then-reuse-values --set replicas=COUNT"
    command = f"kotoba-cluster --node-id=NAME --address=HOST:PORT --peers={facts.entrance}"
    if any(host.certificate for host in hosts):
        return f"{command} --peer-address=HOST:PORT --tls-cert=FILE --tls-key=FILE --tls-ca=FILE"
    return command if facts.is_open else f"{command} --cluster-secret-file=FILE"


def make_room(facts: Facts, name: NodeName) -> tuple[str, str]:
    """Return the action for a server that is short of disk space, and the command that it explains.

    If there are no more voters than replicas, each holds all data, and only another server helps.
    """
    shares = {one.node_id: one.virtual_nodes for one in facts.serving if one.role == "voter"}
    if name not in shares:  # a witness holds all data, and a lost member has no share
        other = "replace it, since no data can move off it; this shows its role and state"
        command = "kotoba members"
    elif len(shares) <= facts.replication_factor:
        other = "start another server, which joins by itself and takes over some of the data"
        command = add_server_command(facts)
    else:
        other = "halve its share of the data, which moves replicas to the other servers"
        command = f"kotoba members set {name} --virtual-nodes {max(1, shares[name] // 2)}"
    return f"Free disk space on {name}, or {other}", command


def counted(some: Sequence[PartitionFacts], verb: str = " is| are") -> str:
    """Return a phrase like ``partition 7 is`` or ``3 partitions are``."""
    one, _, several = verb.partition("|")
    if len(some) == 1:
        return f"partition {some[0].partition}{one}"
    return f"{len(some)} partitions{several}"


def listed(some: Sequence[str], word: str = "and") -> str:
    return f" {word} ".join(filter(None, (", ".join(some[:-1]), some[-1])))


def duration(seconds: float) -> str:
    """Format a duration roughly, in one unit."""
    for unit, size in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{seconds:.0f} s"
