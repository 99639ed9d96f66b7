"""The archive: the one format in which a graph leaves a cluster, and the places where it rests.

A graph follows from its *records*: which version an entity had from when on. Adjacency, labels,
indexes and unique keys are derived from them, so only records travel, never keys of the store.

``rows.py``       one version of an entity, or its deletion; sums of such
``segments.py``      some thousand rows, as one compressed CAR archive
``manifests.py``  what a backup says of itself
``chains.py``     which backups it takes to have a moment
``repository.py``      where all that lies in a target
``verify.py``  whether it is whole
``targets.py``    the targets that a node may use; ``stores.py`` and ``memory.py`` are such

The first four are pure. All that is read from a target may be damaged, or made to do harm.
"""
