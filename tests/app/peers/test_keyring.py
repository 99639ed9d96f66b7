"""Tests which secrets a server uses before and after its cluster has generated one."""

import stat

import pytest

from cluster_core.errors import Refused
from kotoba_server.peers.keyring import PUBLIC_KEYS, SECRET_FILE, PeerKeyring
from tests.app.peers.nodes import CALL_S, SECRET, Node, closing, exchange, until

GENERATED = "what the leader has drawn"
FORMERLY_PUBLIC = "known-to-everybody"


def test_the_generated_secret_is_private_and_outlasts_a_restart(tmp_path):
    keyring = PeerKeyring()
    keyring.load(tmp_path)
    assert keyring.lacks_secret
    keyring.learn(GENERATED, is_sealed=False)
    keyring.save()
    assert stat.S_IMODE((tmp_path / SECRET_FILE).stat().st_mode) == 0o600
    restarted = PeerKeyring(FORMERLY_PUBLIC)
    restarted.load(tmp_path)
    assert restarted.signing()[0].stream(b"") == PeerKeyring(GENERATED).signing()[0].stream(b"")


def test_a_configured_secret_excludes_the_generated_one_unless_it_is_rotated_from():
    for accepted, count in (("", 1), (FORMERLY_PUBLIC, 2 + len(PUBLIC_KEYS))):
        keyring = PeerKeyring(SECRET, accepted)
        keyring.learn(GENERATED, is_sealed=False)
        assert (len(keyring.signing()), len(keyring.verifying())) == (1, count)


def test_a_configured_secret_in_the_data_folder_is_not_overwritten(tmp_path):
    (tmp_path / SECRET_FILE).write_text(SECRET)
    keyring = PeerKeyring(SECRET, accepted=GENERATED)
    keyring.load(tmp_path)
    keyring.learn(GENERATED, is_sealed=True)
    keyring.save()
    assert (tmp_path / SECRET_FILE).read_text() == SECRET


def test_certificates_need_no_secret():
    keyring = PeerKeyring(has_certificates=True)
    assert not keyring.lacks_secret
    keyring.learn(GENERATED, is_sealed=True)
    assert PUBLIC_KEYS[0] in keyring.signing()
    assert not keyring.is_anonymous(PUBLIC_KEYS[0])


@pytest.mark.parametrize("secret", ["", GENERATED])
async def test_a_holder_connects_to_a_server_with_either_key(secret):
    a, b = Node("a", secret=""), Node("b", secret=secret)
    a.transport.keyring.learn(GENERATED, is_sealed=False)
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        await until(lambda: a.is_up(b) and b.is_up(a))
        await exchange(a, b)


@pytest.mark.parametrize("secret", ["", FORMERLY_PUBLIC])
async def test_a_sealed_server_neither_accepts_nor_uses_a_public_key(secret, tmp_path, caplog):
    a, b = Node("a", secret=secret), Node("b", secret=secret)
    a.transport.keyring.load(tmp_path)
    a.transport.keyring.learn(GENERATED, is_sealed=True)
    async with closing(a, b):
        await a.start(b)
        await b.start(a)
        with pytest.raises(Refused, match=f"--cluster-secret-file={tmp_path / SECRET_FILE}"):
            await b.transport.call(a.address, "any", b"", timeout=CALL_S)
        await until(lambda: caplog.text.count("refuses this server") == 2)
        assert a.transport._links["b"].outbox is None
        assert b.transport._links["a"].outbox is None
