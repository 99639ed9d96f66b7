"""Server process management: startup and shutdown, ``--processes``, systemd and local clusters."""
