"""Tests that a proof of the cluster secret is valid for one request at one server only."""

from kotoba_server.peers import authentication
from kotoba_server.peers.authentication import ClusterSecret, PeerAuthenticator

SECRET = ClusterSecret("known to all of us")
PATH = "/internal/v1/call/x"


def test_a_proof_is_accepted_only_once() -> None:
    door = PeerAuthenticator(lambda: [SECRET])
    proof = SECRET.ask(door.challenge, PATH, b"body")
    asked = door.admit(proof, PATH)
    assert asked is not None
    assert asked.is_for(b"body")
    assert not asked.is_for(b"another")
    assert door.admit(proof, PATH) is None


def test_a_proof_is_bound_to_its_path_server_and_secret() -> None:
    door, other = PeerAuthenticator(lambda: [SECRET]), PeerAuthenticator(lambda: [SECRET])
    assert door.admit(SECRET.ask(door.challenge, PATH, b""), PATH + "y") is None
    assert door.admit(SECRET.ask(other.challenge, PATH, b""), PATH) is None
    assert door.admit(SECRET.ask(b"", PATH, b""), PATH) is None
    assert door.admit(ClusterSecret("").ask(door.challenge, PATH, b""), PATH) is None


def test_no_part_of_a_proof_can_be_changed() -> None:
    door = PeerAuthenticator(lambda: [SECRET])
    proof = SECRET.ask(door.challenge, PATH, b"")
    for place in range(len(proof)):
        changed = proof[:place] + bytes([proof[place] ^ 1]) + proof[place + 1 :]
        assert door.admit(changed, PATH) is None
    for garbage in (b"", b".", b"...", b"\xff" * 100, proof + b".", b"." + proof):
        assert door.admit(garbage, PATH) is None
    assert door.admit(proof, PATH) is not None


def test_the_replay_cache_is_bounded_and_accepts_calls_in_flight() -> None:
    door = PeerAuthenticator(lambda: [SECRET])
    first = door.challenge
    late, too_late = SECRET.ask(first, PATH, b""), SECRET.ask(first, PATH, b"")
    for _ in range(authentication.CALLS_PER_CHALLENGE):
        assert door.admit(SECRET.ask(door.challenge, PATH, b""), PATH)
    assert door.challenge != first
    assert door.admit(late, PATH)
    assert door.admit(late, PATH) is None
    for _ in range(authentication.CALLS_PER_CHALLENGE):
        assert door.admit(SECRET.ask(door.challenge, PATH, b""), PATH)
    assert door.admit(too_late, PATH) is None
    assert len(door._seen) == 2


def test_a_response_is_authenticated_in_full_and_bound_to_its_request() -> None:
    proof = SECRET.ask(b"challenge", PATH, b"")
    expected = SECRET.answer(proof, 200, b"yes")
    assert expected != SECRET.answer(proof, 200, b"no")
    assert expected != SECRET.answer(proof, 409, b"yes")
    assert expected != SECRET.answer(SECRET.ask(b"challenge", PATH, b""), 200, b"yes")


def test_the_key_without_a_secret_is_the_one_that_earlier_releases_derive() -> None:
    assert ClusterSecret("")._key == authentication._key_of("")
