"""Tests the choice between strong and causal reads over Bolt."""

from dataclasses import replace

import pytest

from kotoba_server.bolt.consistency import STALENESS_MS_MAX
from kotoba_server.gateway.neo4j.bookmarks import bookmark_of
from kotoba_server.gateway.transaction_options import CONSISTENCY_KEY
from tests.app.bolt.wire import ALL, BEGIN, COMMIT, RESET, RUN, run, serving_bolt
from tests.app.sample_graph import TIMESTAMP

CAUSAL = "read_your_writes"


@pytest.fixture
async def wire(gateway):
    async with serving_bolt(gateway) as port:
        yield await port.client()


def options(mode, level):
    metadata = {"consistency": "the application's own"} | (
        {CONSISTENCY_KEY: level} if level else {}
    )
    return {"mode": mode, "tx_metadata": metadata, "bookmarks": [bookmark_of(TIMESTAMP)]}


@pytest.mark.parametrize(
    ("setting", "mode", "level", "is_causal"),
    [
        ("strong", "r", None, False),
        ("strong", "r", CAUSAL, True),
        ("strong", "w", CAUSAL, True),
        (CAUSAL, "r", None, True),
        (CAUSAL, "r", "strong", False),
        (CAUSAL, "w", None, False),
    ],
)
async def test_metadata_overrides_the_setting_which_covers_only_read_mode(
    wire, database, setting, mode, level, is_causal
):
    database.config = replace(database.config, bolt_read_consistency=setting)
    given = options(mode, level)
    assert await wire.ask((RUN, "RETURN", {}, given), ALL, (BEGIN, given)) == ["SUCCESS"] * 3
    (_, auto_commit), (_, explicit) = database.calls
    expected = ("eventual", STALENESS_MS_MAX) if is_causal else ("strong", None)
    for how in auto_commit, explicit:
        assert (how["consistency"], how["max_staleness_ms"]) == expected
        assert how["session"] == TIMESTAMP
    assert explicit["read_only"] == (is_causal or mode == "r")


@pytest.mark.parametrize("level", ["eventual", 1, [CAUSAL]])
async def test_an_unknown_level_is_refused(wire, database, level):
    wire.say((BEGIN, options("r", level)))
    assert "must be 'strong' or 'read_your_writes'" in (await wire.next())[1]["message"]
    assert not database.calls
    assert await wire.ask((RESET,), run("RETURN")) == ["SUCCESS"] * 2


async def test_a_causal_transaction_in_write_mode_cannot_write(wire, database):
    wire.say((BEGIN, options("w", CAUSAL)), run("CREATE"))
    _, (_, failure) = [await wire.next() for _ in range(2)]
    assert failure["neo4j_code"] == "Neo.ClientError.Statement.AccessMode"
    assert CONSISTENCY_KEY in failure["message"]
    assert [call for call, _ in database.calls] == ["begin", "rollback"]


async def test_the_bookmark_of_a_commit_covers_the_bookmarks_that_it_was_given(wire):
    later = bookmark_of(TIMESTAMP + 1)
    wire.say((BEGIN, {"bookmarks": [later]}), (COMMIT,))
    assert [await wire.next() for _ in range(2)][1] == ("SUCCESS", {"bookmark": later})
