"""Changefeed (change data capture): streams committed changes and cluster events to subscribers.

``feed.py`` reads changes in timestamp order, ``bus.py`` delivers them, ``sources.py`` finds a
replica to read from, and ``versions.py`` attaches the entity records.
"""
