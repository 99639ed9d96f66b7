"""Embedded HTTP server: uvicorn with connection limits, deadlines and a fast path.

This is the only package that imports uvicorn. It subclasses uvicorn's protocols and uses their
private attributes, so ``tests/installed/test_uvicorn.py`` tests it against both ends of the allowed
version range.

- ``server``: binding, accepting and graceful shutdown.
- ``connections``: admission control and eviction of idle or slow connections.
- ``protocol``: the HTTP and WebSocket protocols, with their bounds.
- ``exchange``: the fast path for requests that arrive in one read.
"""
