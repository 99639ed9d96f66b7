"""Peer transport: authenticated frame streams and RPC between servers, over HTTP.

``transport`` is the entry point. ``routes`` serves and ``calls`` sends single requests; ``links``,
``duplex`` and ``framing`` maintain the streams. ``outgoing`` has the HTTP client of both.
``standby_client`` connects a standby cluster to its primary.
"""
