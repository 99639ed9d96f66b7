"""CSV input: the reader that ``LOAD CSV`` and ``kotoba import`` share, and the server's sources.

The reader is synchronous, and has three layers: ``unpacking``, ``lines`` and ``records``. For
``LOAD CSV``, ``locations`` decides what may be read, ``downloads`` fetches a URL, and ``files``
runs the reader in a thread.
"""
