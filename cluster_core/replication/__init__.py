"""Multi-Raft replication: runs all Raft groups of a server on one storage engine.

- ``host.py``, ``flush_loop.py``, ``replica_set.py``: ticks, group commit, and the local replicas.
- ``replica.py``, ``log_store.py``: apply, and the stored Raft log.
- ``evaluation.py``, ``command.py``, ``locking/``: proposer-evaluated writes.
- ``heartbeats.py``, ``failover.py``: coalesced heartbeats, quiescence and fast leader election.
- ``led_groups.py``, ``watches.py``, ``subscriptions.py``: no periodic work for idle groups.
- ``replica_tables.py``, ``scope.py``: the replicas of each server, and of each database.
- ``confirmed_leaders.py``, ``ack_barrier.py``, ``closed_timestamps.py``: support for reads.
- ``mvcc_gc.py``, ``consistency_check.py``, ``snapshots/``: background maintenance.
- ``messaging/``, ``router.py``: peer RPC and leader routing.
- ``clock_skew.py``: clock skew detection. ``mode.py``: restore and standby modes.
"""
