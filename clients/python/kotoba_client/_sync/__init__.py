"""Synchronous client, generated from ``_async`` by ``make clients``.

A module without the generator's note in its first line is written by hand.
"""
