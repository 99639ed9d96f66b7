"""A real OpenID provider, npm's ``oidc-provider``, on loopback. Its accounts need no password.

``python -m tests.single_sign_on.provider FILE`` runs it for a trial, and writes an ``--oidc-file``.
"""

import argparse
import json
import shutil
import subprocess
import tempfile
import uuid
from contextlib import suppress
from pathlib import Path

import httpx
from cryptography.hazmat.primitives.asymmetric import rsa
from jwt.algorithms import RSAAlgorithm

from kotoba_server.daemon.dev_cluster import HOST, free_run
from tests.libraries.packages import NODE_BIN, node_modules

SCRIPTS = Path(__file__).parent / "javascript"
ID, AUDIENCE, SECRET = "trial", "kotoba", "trial-secret"
GROUPS = {"ada": ["admin"], "ann": ["analyst"], "bob": ["reader"]}
"""The accounts. Each is also a client with the secret ``SECRET``, for programs."""

SHORT_LIVED = {"lifetime_s": 4, "lag_s": 19}
"""Tokens that servers accept for 15 s: the provider's clock lags by most of their leeway."""


def new_key():
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    jwk = RSAAlgorithm.to_jwk(key, as_dict=True)
    del jwk["key_ops"]  # the public key would inherit "sign"
    return jwk | {"kid": uuid.uuid4().hex, "use": "sig"}


class Provider:
    """The provider's process. A restart ends all logins, and signs with the first of ``keys``."""

    def __init__(self, folder, port=None):
        self.port = port or free_run(1)
        self.address = f"{HOST}:{self.port}"
        self.url = f"http://{self.address}"
        self.keys = [new_key()]
        self.process = None
        self._folder = shutil.copytree(SCRIPTS, folder / "provider")
        (self._folder / "node_modules").symlink_to(node_modules(SCRIPTS, "single-sign-on"))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def command(self, script):
        return [NODE_BIN / "node", self._folder / script]

    def restart(self, lifetime_s=3600, lag_s=0):
        self.stop()
        settings = {"id": ID, "port": self.port, "audience": AUDIENCE, "secret": SECRET}
        settings |= {"groups": GROUPS, "keys": self.keys, "lifetimeS": lifetime_s, "lagS": lag_s}
        self.process = subprocess.Popen(
            self.command("provider.js"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        print(json.dumps(settings), file=self.process.stdin, flush=True)
        assert "ready\n" in self.process.stdout, "the provider did not start"

    def stop(self):
        if self.process is not None:
            self.process.communicate()
            self.process = None

    def token(self, name):
        grant = {"grant_type": "client_credentials"}
        response = httpx.post(
            f"{self.url}/token", data=grant, auth=(name, SECRET), timeout=60, trust_env=False
        )
        return response.raise_for_status().json()["access_token"]

    def properties(self, **changes):
        """Return the text of an ``--oidc-file``. A key of None is left out."""
        settings = {
            "display_name": "Trial provider",
            "well_known_discovery_uri": f"{self.url}/.well-known/openid-configuration",
            "audience": AUDIENCE,
            "params": f"client_id={AUDIENCE};response_type=code;scope=openid profile",
            "claims.username": "preferred_username",
            "claims.groups": "groups",
            **changes,
        }
        return "".join(
            f"dbms.security.oidc.{ID}.{key}={text}\n" for key, text in settings.items() if text
        )


def main():
    parser = argparse.ArgumentParser(description="Run an identity provider for a trial.")
    parser.add_argument("file", type=Path, help="where to write the settings for --oidc-file")
    parser.add_argument("--port", type=int, default=9400)
    parser.add_argument("--lifetime-s", type=int, default=300, help="of a token")
    arguments = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        Provider(Path(folder), arguments.port) as provider,
    ):
        if arguments.file.exists() and arguments.file.read_text() != provider.properties():
            parser.error(f"{arguments.file} exists, and has other settings")
        provider.restart(arguments.lifetime_s)
        arguments.file.write_text(provider.properties())
        accounts = ", ".join(f"{name} ({role})" for name, [role] in GROUPS.items())
        print(
            f"The provider runs at {provider.url} until Ctrl-C.",
            f"Servers:  --oidc-file {arguments.file}",
            f"Accounts: {accounts}",
            f"A token:  curl -u ann:{SECRET} -d grant_type=client_credentials {provider.url}/token",
            sep="\n",
            flush=True,
        )
        with suppress(KeyboardInterrupt):
            provider.process.wait()


if __name__ == "__main__":
    main()
