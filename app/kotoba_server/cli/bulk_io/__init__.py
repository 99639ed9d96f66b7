"""Many rows at once: ``kotoba import`` and ``kotoba export``, clients of the public API.

What a file says is read in ``columns`` (the language of headers) and ``sources`` (CSV, NDJSON),
as ``rows``; ``ledger`` remembers on disk what is done; ``loader`` sends, operations or the pages of
``initial``; ``exporter`` takes out.
"""
