"""Migration of a format-1 data folder, whose keys name entities by whole digests.

Each server converts its own folder, offline, without its peers. ``old_store.py`` reads it,
``records.py`` converts its contents, and ``folder.py`` replaces the files safely.
"""
