"""Standby clusters: asynchronous replication from a primary, with switchover and failover.

A standby copies the primary once, then pulls its changes in time *windows*.

- ``state.py``: the replication state in each cluster's meta group.
- ``protocol.py``: requests and responses, and how the standby finds the primary.
- ``primary.py``, ``changes.py``, ``listing.py``, ``old_standbys.py``: the primary's side.
- ``databases.py``, ``mirrors.py``: the databases other than ``neo4j``.
- ``credentials.py``: the replication of keys, users and roles.
- ``restart_fence.py``: a restarted primary holds writes until it has heard from its standbys.
- ``windows.py``, ``partitions.py``: convert segments to keys and write them to partitions.
- ``initial_copy.py``, ``puller.py``, ``driver.py``, ``retries.py``: the meta leader's steps.
- ``snapshot_copy.py``: one round of the initial copy.
- ``standby.py``: composition and operator requests.
"""
