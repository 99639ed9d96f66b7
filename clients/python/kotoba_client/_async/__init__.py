"""Asynchronous client. ``make clients`` generates the synchronous ``_sync`` package from it."""
