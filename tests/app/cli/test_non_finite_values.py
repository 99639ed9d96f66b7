"""Tests of NaN and infinity in the JSON routes, a bulk load and the shell, on a complete server."""

import asyncio
from math import inf, nan

import pytest

from kotoba_client import AsyncClient, prop
from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from tests.fuzz.runs import serving

CSV = 'a:json,b:float,missing:float\n"{""/"":{""float"":""NaN""}}",-inf,NaN\n'


@pytest.mark.slow
async def test_the_values_are_loaded_updated_and_shown(tmp_path, capsys):
    (path := tmp_path / "nodes.csv").write_text(CSV)
    async with serving(keys=False) as (_, address), AsyncClient(address) as db:
        for command in ["import", "--bulk", f"--nodes={path}"], ["cypher", "MATCH (n) RETURN n"]:
            arguments = ["--url", address, *command]
            assert await asyncio.to_thread(run, client_app, "kotoba", arguments) == 0
        assert "{a: NaN, b: -Infinity}" in capsys.readouterr().out
        (node,) = [node async for node in db.find_nodes(where=prop("b") == -inf)]
        start = (await db.cypher("CALL db.cdc.current()")).value()
        await db.update_node(node.cid, {"b": [inf, nan]})
        before, after = "{'a': nan, 'b': -inf}", "{'a': nan, 'b': [inf, nan]}"
        assert repr((await db.get_node(node.cid)).properties) == after
        history = repr(await db.history(node.cid))
        changes = repr(list(await db.cypher("CALL db.cdc.query($start)", {"start": start})))
        assert all(state in text for state in (before, after) for text in (history, changes))
