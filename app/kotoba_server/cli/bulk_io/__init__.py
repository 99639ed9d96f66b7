"""Bulk import and export, as clients of the public API.

``inputs`` turns options into ``sources``. A module of ``formats`` reads each file, ``headers`` and
``columns`` interpret its header, and ``row_builders`` produce ``rows``. ``loader`` sends
them as operations or, through ``bulk_load``, as segments. ``ledger`` records the progress on disk.
``foreign_keys`` and ``missing_nodes`` add ``derived`` inputs, and ``reruns`` checks the graph.
``exporter`` writes NDJSON and CAR files.
"""
