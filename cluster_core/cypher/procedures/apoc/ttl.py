"""``apoc.ttl``: marks nodes for an expiry policy on ``:TTL(ttl)``. A mark alone deletes nothing."""

from functools import partial
from typing import Final

from cluster_core.cypher.errors import argument_error
from cluster_core.cypher.functions.apoc.dates import unit_ms
from cluster_core.cypher.notifications import NO_EXPIRY_POLICY
from cluster_core.cypher.procedures.arguments import elements_of, present
from cluster_core.cypher.procedures.signatures import Invocation, Records, built_in
from cluster_core.cypher.schema.expiry import BATCH_MAX
from cluster_core.cypher.semantics.arithmetic import integer
from cluster_core.cypher.values import Datum, Kind

__all__ = ["FUNCTIONS", "TABLE"]


def _has_policy(call: Invocation) -> bool:
    return any(
        index.properties == ("ttl",) and not index.for_relationships
        for index in call.store.ready_indexes(["TTL"])
        if index.expires_after_ms is not None
    )


async def _expire(
    call: Invocation, node: Datum, time: Datum, unit: Datum, *, from_now: bool
) -> Records:
    try:
        time_ms = present(time, "time") * unit_ms(unit)
    except ValueError as error:
        raise argument_error(str(error)) from None
    due_ms = integer(time_ms + (call.functions.now_ms if from_now else 0))
    for loaded in await elements_of(call, "nodes", present(node, "node")):
        call.store.set_labels(loaded, add=["TTL"])
        call.store.set_properties(loaded, {"ttl": due_ms}, intent=call.intent)
    if not _has_policy(call):
        call.store.warn(NO_EXPIRY_POLICY)
    return []


async def _config(call: Invocation) -> Records:
    schedule_s = call.limits.expiry_interval_ms // 1000
    return [[{"enabled": _has_policy(call), "schedule": schedule_s, "limit": BATCH_MAX}]]


TABLE: Final = tuple(
    built_in(
        f"apoc.ttl.{name}",
        {"node": Kind.NODE, argument: Kind.INTEGER, "timeUnit": Kind.STRING},
        {},
        partial(_expire, from_now=name == "expireIn"),
        f"Sets the label TTL, and the property ttl to {when}, for an expiry policy.",
        writes=True,
        loads_arguments=True,
    )
    for name, argument, when in (
        ("expire", "time", "a time since 1970"),
        ("expireIn", "timeDelta", "a time from now"),
    )
)

FUNCTIONS: Final = (
    built_in(
        "apoc.ttl.config",
        {},
        {"value": Kind.MAP},
        _config,
        "Tells whether :TTL(ttl) has an expiry policy, with its interval and batch size.",
    ),
)
