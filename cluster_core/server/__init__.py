"""The server: lifecycle, wiring of subsystems, bootstrap, health and diagnostics."""
