"""API schemas for the resource usage of the servers (``common/reports/usage.py``)."""

from cluster_core.common.reports import usage
from kotoba_server.gateway.schemas.derived import derived_from
from kotoba_server.gateway.schemas.values import ResponseModel

__all__ = ["ClusterUsage"]


@derived_from(usage.DurationBucket)
class DurationBucket(ResponseModel):
    """The number of statements whose duration was in one range."""


@derived_from(usage.ServerUsage)
class ServerUsage(ResponseModel):
    """The figures of one server. Those that it does not measure are null."""


@derived_from(usage.ClusterUsage)
class ClusterUsage(ResponseModel):
    """The resource usage of all servers that responded."""
