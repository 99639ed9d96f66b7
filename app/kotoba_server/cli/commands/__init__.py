"""Command implementations, one module each. :mod:`kotoba_server.cli` declares their options."""
