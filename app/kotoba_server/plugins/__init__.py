"""Plugins: the operator's Python functions and procedures, which run in worker processes.

The server never imports a plugin. At startup it reads the files, has a first worker load them, and
registers what they declare (``startup.py``). A call (``calls.py``) leases a worker from the pool
(``pool.py``) and exchanges messages with it (``protocol.py``), while ``process.py`` watches its
memory and its end. ``worker/`` is the code on the other side.
"""
