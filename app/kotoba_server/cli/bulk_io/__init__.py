"""Bulk import and export, as clients of the public API.

``columns`` parses headers, and ``sources`` reads CSV and NDJSON into ``rows``. ``loader`` sends
them as operations or, through ``bulk_load``, as segments. ``ledger`` records the progress on disk.
``exporter`` writes NDJSON and CAR files.
"""
