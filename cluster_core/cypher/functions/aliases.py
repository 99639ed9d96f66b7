"""The names that the GQL standard has for functions and aggregates of Cypher."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from cluster_core.cypher.functions.signatures import Signature

__all__ = ["ALIASES", "aliased"]

ALIASES: Final = {
    "ceiling": "ceil",
    "collect_list": "collect",
    "duration_between": "duration.between",
    "ln": "log",
    "local_datetime": "localdatetime",
    "local_time": "localtime",
    "path_length": "length",
    "percentile_cont": "percentilecont",
    "percentile_disc": "percentiledisc",
    "stddev_pop": "stdevp",
    "stddev_samp": "stdev",
    "stdev_pop": "stdevp",
    "stdev_samp": "stdev",
    "zoned_datetime": "datetime",
    "zoned_time": "time",
}
"""Each alias with the lower-case name of its original."""


def aliased[S: Signature](table: Mapping[str, S]) -> dict[str, S]:
    """Return an entry for each alias whose original is in ``table``."""
    return {
        alias: replace(table[name], name=alias) for alias, name in ALIASES.items() if name in table
    }
