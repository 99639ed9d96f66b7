"""Backward compatibility: names from earlier releases keep working.

``aliases.py`` is the table of old names. ``importer.py`` applies its Python rows, and
``retired.py`` holds the public names that have no successor.
"""
