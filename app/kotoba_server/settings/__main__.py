"""Entry point of ``python -m kotoba_server.settings``: prints the configuration reference."""

from kotoba_server.settings.reference import configuration_markdown

if __name__ == "__main__":
    print(configuration_markdown(), end="")
