"""Files that statements read and write. ``kotoba import`` shares the CSV reader.

The reader is synchronous, and has three layers: ``unpacking``, ``lines`` and ``records``. For
``LOAD CSV``, ``locations`` decides what may be read, ``downloads`` fetches a URL, and ``files``
runs the reader in a thread. APOC reads JSON through the same modules, and writes ``export_files``.
"""
