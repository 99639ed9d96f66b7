"""The graph exporter, and the file writers of ``kotoba export`` and ``kotoba cypher --output``.

Writers take rows in the JSON form of the HTTP API. A format that declares its columns first needs
two passes: rows are spooled to disk while the columns are inferred, and written afterwards.
"""
