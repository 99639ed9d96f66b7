"""Synchronous client, generated from ``_async`` by ``make clients``.

``sockets.py`` and ``world.py`` are written by hand.
"""
