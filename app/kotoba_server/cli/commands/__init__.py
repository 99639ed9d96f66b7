"""What the command lines do: one file a command. :mod:`kotoba_server.cli` names them and reports failures."""
