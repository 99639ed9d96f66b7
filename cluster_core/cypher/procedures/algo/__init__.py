"""The ``algo.*`` procedures: :mod:`cluster_core.algorithms` on the statement's snapshot."""
