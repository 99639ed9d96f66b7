"""Command line of the deterministic simulator: runs many seeds in parallel.

``python -m tests.simulation`` takes, for example:

--first 0 --count 1000  run seeds 0 to 999
--for 60 --first now    run fresh seeds for a minute
--regressions           run the seeds in regressions.txt before all others
--first 4711            replay one seed
"""

import argparse
import os
import sys
import time
from collections.abc import Iterable
from itertools import chain, count

from tests.simulation.campaign import Campaign, Play, regressions
from tests.simulation.harness.world import SIM_CONFIG
from tests.simulation.runs import Plan


def seed_of(text: str) -> int:
    return int(time.time()) if text == "now" else int(text)


def parser() -> argparse.ArgumentParser:
    usual = Plan()
    made = argparse.ArgumentParser(
        prog="python -m tests.simulation",
        description="Run the simulated cluster from many seeds.",
    )
    add = made.add_argument
    add("--first", type=seed_of, default=0, help="a seed; 'now' takes the time of day for one")
    add("--count", type=int, help="how many seeds; 1 by default, with --for any number")
    add("--for", type=float, dest="for_s", metavar="S", help="begin runs for so many seconds")
    add("--regressions", action="store_true", help="first, what failed once")
    add("--jobs", type=int, default=os.cpu_count() or 1, help="runs at a time")
    add(
        "--nodes", type=int, nargs="+", default=[usual.nodes], help="with several, seeds take turns"
    )
    add("--seconds", type=float, default=usual.seconds, help="virtual seconds of trouble")
    add("--pace", type=float, default=usual.pace, help="seconds between faults, on average")
    add("--clients", type=int, default=usual.clients)
    add("--bank-clients", type=int, default=usual.bank_clients)
    add(
        "--detach-clients",
        type=int,
        default=usual.detach_clients,
        help="delete in chunks (detach.py)",
    )
    add(
        "--unique-key-clients",
        type=int,
        default=usual.unique_key_clients,
        help="unique keys (unique_keys.py)",
    )
    add(
        "--edge-batch-clients",
        type=int,
        default=usual.edge_batch_clients,
        help="edges in bundles (edge_batches.py)",
    )
    add(
        "--cypher-clients",
        type=int,
        default=usual.cypher_clients,
        help="statements of Cypher (cypher.py)",
    )
    add(
        "--isolation-clients",
        type=int,
        default=usual.isolation_clients,
        help="transactions at both isolation levels (isolation.py)",
    )
    add(
        "--cached-readers",
        type=int,
        default=usual.cached_readers,
        help="Cypher reads; with any, all reads use the column cache (eager_cache.py)",
    )
    add(
        "--search-clients",
        type=int,
        default=usual.search_clients,
        help="vector and full-text searches (search.py)",
    )
    add("--impatient", action="store_true", help="decide at once for silent coordinators")
    add("--turnover", action="store_true", help="members come and go")
    add("--backups", action="store_true", help="backups are made all the while")
    add("--large-statements", action="store_true", help="statements use write sets and segments")
    add("--tenant-every", type=int, default=0, help="every nth seed uses a second database")
    add("--sharded-every", type=int, default=0, help="every nth seed shards caches and searches")
    add("--ids", type=int, default=usual.ids, help="so few, that CIDs meet which begin alike")
    add("--only", default="", help="the kinds of faults wanted, with commas: crash,pause")
    return made


def plan_of(options: argparse.Namespace, seed: int) -> Plan:
    tenant = bool(options.tenant_every) and not seed % options.tenant_every
    sharded = bool(options.sharded_every) and not (seed + 1) % options.sharded_every
    nodes = options.nodes[seed % len(options.nodes)]
    return Plan(
        nodes=max(nodes, SIM_CONFIG.replication_factor + 1) if sharded else nodes,
        seconds=options.seconds,
        clients=options.clients,
        bank_clients=options.bank_clients,
        detach_clients=options.detach_clients,
        unique_key_clients=options.unique_key_clients,
        edge_batch_clients=options.edge_batch_clients,
        cypher_clients=options.cypher_clients,
        isolation_clients=options.isolation_clients,
        cached_readers=options.cached_readers,
        search_clients=options.search_clients,
        pace=options.pace,
        impatient=options.impatient,
        ids=options.ids,
        turnover=options.turnover,
        backups=options.backups and not tenant,  # their audit knows only neo4j
        large_statements=options.large_statements,
        tenant=tenant,
        sharded=sharded,
        only=tuple(kind for kind in options.only.split(",") if kind),
    )


def play_of(words: list[str]) -> Play:
    options = parser().parse_args(words)
    return options.first, plan_of(options, options.first)


def say(text: str) -> None:
    print(text, flush=True)


def main() -> int:
    options = parser().parse_args()
    first = options.first
    fresh = options.count if options.count is not None or options.for_s else 1
    jobs = max(1, min(options.jobs, fresh or options.jobs))
    campaign = Campaign(jobs, say, each=fresh is not None and fresh <= 20)
    seeds = count(first) if fresh is None else range(first, first + fresh)
    plays: Iterable[Play] = ((seed, plan_of(options, seed)) for seed in seeds)
    if options.regressions:
        known = regressions(play_of)
        say(f"{len(known)} runs that failed once")
        if options.for_s is None:
            plays = chain(known, plays)  # no worker idles until the longest has ended
        else:
            campaign.run(known)
    say(f"seeds from {first}")
    campaign.run(plays, for_s=options.for_s)
    say(campaign.verdict)
    return 1 if campaign.failed else 0


if __name__ == "__main__":
    sys.exit(main())
