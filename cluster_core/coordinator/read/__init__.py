"""Read coordination: chooses the timestamp and log indexes at which a read is served.

- ``read_index.py`` and ``point_reads.py``: linearizable reads of one partition, by ReadIndex.
- ``snapshot_rounds.py``: strictly serializable snapshots of all partitions. A round has a
  ``snapshot_runner.py`` and ``snapshot_responder.py``; servers share one by
  ``snapshot_delegation.py``.
- ``follower_reads.py`` and ``staleness.py``: follower reads and bounded staleness.
- ``read_points.py`` and ``queries.py``: the entry points for the scan layer and for queries.
"""
