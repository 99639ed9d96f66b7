"""The life cycle of vector and full-text indexes on one server (``docs/internals/search.md``).

``feed.py`` reads the changes of an index, ``local_index.py`` builds and advances one, and
``indexes.py`` has all of them and their background work. ``local_searcher.py`` searches this
server's content, and ``sharded.py`` that of the servers which hold the partitions.
"""
