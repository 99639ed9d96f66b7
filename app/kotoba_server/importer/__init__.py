"""Bulk import, as a client of the public API.

``planning`` turns ``options`` into sources. ``reading`` reads each through one of the ``formats``,
into the rows of ``model``. ``resume`` compares them with the graph, ``loading`` sends them, and the
``ledger`` records the progress on disk.
"""
