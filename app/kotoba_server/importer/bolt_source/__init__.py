"""A running Bolt database as a source of the importer.

A database returns its rows in no fixed order and may change, whereas the loader must cut the same
chunks in every attempt. So ``snapshot`` first streams the graph into local files, which are then
imported like any others. ``address`` says where the database is, ``connection`` reads it, and
``values`` converts what it sends. ``schema`` copies indexes and constraints, and ``counts``
compares the two graphs.
"""
