"""The code that runs in the worker processes of plugins, and never in a server."""
