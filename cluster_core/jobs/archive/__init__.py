"""Backup archive format, and the storage targets that hold archives.

An archive contains only *rows*: the versions of each entity, with their timestamps. Adjacency,
labels, indexes and unique keys are derived from them, so no storage key ever leaves the cluster.

- ``rows.py``: one version or deletion of an entity; order-independent checksums.
- ``segments.py``: a few thousand rows in one compressed CAR file.
- ``column_pages.py``: the rows of a bulk load as a client sends them.
- ``manifests.py``: the metadata of one backup.
- ``chains.py``: the backups needed to restore a point in time.
- ``repository.py``: the file layout in a target.
- ``verify.py``: offline verification.
- ``targets.py``: the allow-list of targets; ``stores.py`` implements them.

The first five are pure. Everything read from a target may be corrupt or malicious.
"""
