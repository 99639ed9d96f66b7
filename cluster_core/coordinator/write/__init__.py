"""The write path on the server that receives a request.

``writes.py`` admits and validates requests, and passes those of several operations to
``batches.py`` or ``transactions.py``. ``item_builder.py`` places operations and ``assembly.py``
transactions, using ``vertex_placement.py`` for new vertices. ``merges.py`` and
``pending_writes.py`` resolve keyed operations into plain ones. ``delivery.py`` sends the result to
the partition leaders, where :mod:`cluster_core.txn` executes it.
"""
