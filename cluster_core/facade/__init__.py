"""The methods of :class:`~cluster_core.cluster.KotobaCluster`, one module for each subsystem.

Each module has one base class of ``KotobaCluster``. The classes have no state of their own: they
validate arguments, compute deadlines and call the subsystems of the running server.
"""
