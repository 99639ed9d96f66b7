"""Tests of the peer handshake, including that refusals reveal no ids."""

import msgspec
import pytest

from cluster_core.common.ports import Hello, Protocols
from cluster_core.common.versioning.versions import FLOOR
from cluster_core.errors import Refused
from cluster_core.topology.membership.handshake import (
    SESSION_BYTES,
    SUPPORTED_UPGRADE,
    Welcome,
    judge,
    too_old,
    unsupported,
)

OURS = Hello(Protocols(3, 4), "cluster 7", "a", "store of a")
THEIRS = Hello(Protocols(3, 4), "cluster 7", "b", "store of b")


def test_a_peer_with_its_known_store_is_accepted() -> None:
    judge(THEIRS, OURS, "store of b")
    judge(THEIRS, OURS, "store of b", certified="b")


@pytest.mark.parametrize(
    ("said", "known", "certified", "why"),
    [
        ({"cluster_id": "another"}, "store of b", None, "another cluster"),
        ({"node_id": "a", "store_id": "store of a"}, "store of a", None, "called a itself"),
        ({}, None, None, "not a member"),
        ({"store_id": "wiped"}, "store of b", None, "another store"),
        ({}, "store of b", "c", "certificate"),
    ],
)
def test_anybody_else_is_refused_and_learns_nothing(
    said: dict[str, object], known: str | None, certified: str | None, why: str
) -> None:
    with pytest.raises(Refused, match=why) as refused:
        judge(msgspec.structs.replace(THEIRS, **said), OURS, known, certified=certified)
    for secret in ("cluster 7", "store of"):
        assert secret not in str(refused.value.fields())


@pytest.mark.parametrize(
    ("theirs", "agreed"), [((3, 4), 4), ((4, 9), 4), ((1, 3), 3), ((3, 3), 3), ((1, 9), 4)]
)
def test_two_servers_negotiate_the_newest_common_protocol(
    theirs: tuple[int, int], agreed: int
) -> None:
    said = msgspec.structs.replace(THEIRS, protocols=Protocols(*theirs))
    assert judge(said, OURS, "store of b") == agreed
    assert judge(OURS, said, "store of a") == agreed


@pytest.mark.parametrize(
    ("theirs", "sentence"),
    [
        (
            (1, 2),
            "the program of b is too old for that of a: it speaks no protocol after 2, and a none "
            f"before 3. {SUPPORTED_UPGRADE}",
        ),
        (
            (5, 1 << 63),
            "the program of a is too old for that of b: it speaks no protocol after 4, and b none "
            f"before 5. {SUPPORTED_UPGRADE}",
        ),
    ],
)
def test_both_sides_report_which_one_is_too_old(theirs: tuple[int, int], sentence: str) -> None:
    said = msgspec.structs.replace(THEIRS, protocols=Protocols(*theirs))
    for one, other, store in ((said, OURS, "store of b"), (OURS, said, "store of a")):
        with pytest.raises(Refused) as refused:
            judge(one, other, store)
        assert refused.value.detail == sentence


def test_a_server_of_the_previous_release_needs_only_its_own_upgrade() -> None:
    problem = too_old("a", Protocols(FLOOR + 1, FLOOR + 1), "b", Protocols(FLOOR, FLOOR))
    assert problem.endswith("; upgrade b")


@pytest.mark.parametrize(
    ("protocols", "release", "problem"),
    [
        ((FLOOR, FLOOR), "", None),
        ((FLOOR, FLOOR), "0.9.0", None),
        ((FLOOR, FLOOR), "0.9.12", None),
        ((FLOOR, FLOOR + 1), "0.10.0", None),
        ((FLOOR, FLOOR), "0.8.0", "b runs 0.8.0, a release before 0.9.0"),
        ((7, FLOOR - 1), "", "b runs a release before 0.9.0"),
        ((FLOOR - 1, FLOOR), "0.9.0", f"b has not reached cluster version {FLOOR}"),
    ],
)
def test_a_peer_needs_the_previous_release_and_its_cluster_version(protocols, release, problem):
    said = msgspec.structs.replace(THEIRS, protocols=Protocols(*protocols), release=release)
    assert unsupported(said) == problem


def test_the_hello_of_a_later_version_can_be_read() -> None:
    later = msgspec.msgpack.encode(
        (
            (3, 9, "?"),
            "cluster 7",
            "b",
            "store of b",
            "b:1",
            None,
            7,
            3,
            "a",
            None,
            "9.1.0",
            {"more": 1},
        )
    )
    assert judge(msgspec.msgpack.decode(later, type=Hello), OURS, "store of b") == 4


def test_a_session_id_of_the_wrong_length_is_refused() -> None:
    short = msgspec.msgpack.encode((THEIRS, bytes(SESSION_BYTES - 1)))
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(short, type=Welcome)
