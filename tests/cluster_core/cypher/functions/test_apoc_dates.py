"""APOC's dates. Expected values are model-labelled from the documentation of Java and APOC."""

import pytest
import pytest_asyncio

from cluster_core.common.config import ClusterConfig
from cluster_core.cypher.errors import CypherError
from tests.cluster_core.cypher.town import value_of
from tests.cluster_core.single_node import single_node

pytestmark = pytest.mark.asyncio(loop_scope="module")

BERLIN = "datetime('2021-07-04T15:06:07.089+02:00[Europe/Berlin]')"
NEW_YEAR_MS = 1_609_459_200_000
ZONED = "'iso_zoned_date_time', 'iso_offset_date_time'"
VALUES = {
    f"date.convertFormat(toString({BERLIN}), {ZONED})": "2021-07-04T15:06:07.089+02:00",
    f"date.convertFormat('2021-07-04T15:06Z', {ZONED})": "2021-07-04T15:06:00Z",
    "date.convertFormat('4 July 21', 'd MMMM yy')": "2021-07-04",
    "date.convertFormat('2021W267', 'basic_week_date', 'ordinal_date')": "2021-185",
    "date.convertFormat('12:30 AM', 'hh:mm a', 'HHmm')": "0030",
    "date.convertFormat('', 'date')": None,
    f"temporal.format({BERLIN})": "2021-07-04",
    f"temporal.format({BERLIN}, 'EEEE, MMM d, h:mm a z VV')": (
        "Sunday, Jul 4, 3:06 PM CEST Europe/Berlin"
    ),
    f"temporal.format({BERLIN}, 'X XXX Z ZZZZ QQQ SS')": "+02 +02:00 +0200 GMT+02:00 Q3 08",
    f"temporal.format({BERLIN}, 'ISO_INSTANT')": "2021-07-04T13:06:07.089Z",
    "temporal.format(date('2021-07-04'), \"d 'o''clock'[ HH]\")": "4 o'clock",
    "temporal.format(duration('P1Y2M3DT30H5M6.5S'), 'y-M-dd HH:mm:ss.SS')": "1-2-03 30:05:06.50",
    "temporal.formatDuration(duration('PT90M'), 'iso_time')": "01:30:00",
    "temporal.toZonedTemporal('2021-01-01 01:00:00', null, 'Europe/Oslo').epochMillis": NEW_YEAR_MS,
    f"date.format({NEW_YEAR_MS})": "2021-01-01 00:00:00",
    "date.format(1609459200, 's', 'EEE u HH:mm Z', 'GMT+9')": "Fri 5 09:00 +0900",
    "date.format(null)": None,
    "date.parse('2021-01-01 00:00:00')": NEW_YEAR_MS,
    "date.parse('2020-13-1 and more', 'd', 'yyyy-MM-dd')": 18_628,
    "date.parse('20201231160000.5', 'ms', 'yyyyMMddHHmmss.S', 'PST')": NEW_YEAR_MS + 5,
    "date.parse('31 Dec 2020 19:00 EST', 'ms', 'dd MMMM yyyy HH:mm z')": NEW_YEAR_MS,
    "date.parse(' ')": None,
    "date.toISO8601(1609459200, 's')": "2021-01-01T00:00:00.000Z",
    "date.fromISO8601('2021-01-01T00:00:00Z')": NEW_YEAR_MS,
    "date.convert(-90, 'minutes', 'h')": -1,
    "date.add(1000, 's', 2, 'h')": 8_200,
    f"date.field({NEW_YEAR_MS}, 'years', 'America/Chicago')": 2020,
    "date.fields('2021-07-04', 'yyyy-MM-dd')": {
        "years": 2021,
        "months": 7,
        "weekdays": 7,
        "days": 4,
        "zoneid": "UTC",
    },
    "date.currentTimestamp() = timestamp()": True,
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def server():
    async with single_node(ClusterConfig(partition_count=1)) as node:
        yield node


async def test_dates_are_formatted_and_parsed_as_in_java(server):
    assert {it: await value_of(server, f"RETURN apoc.{it}") for it in VALUES} == VALUES


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("date.format(0, 'ms', 'yyyy-MM-ddTHH')", "letter 'T' is not supported"),
        ('date.format(0, "ms", "\'T")', "unmatched '"),
        ("date.format(0, 'weeks')", "the unit must be"),
        ("date.format(0, 'ms', null, 'Mars')", "not a time zone"),
        ("date.format(9223372036854775807, 'd')", "the year must be"),
        ("date.parse('soon')", "does not match the pattern at index 0"),
        ("date.convertFormat('2021-13-01', 'date')", "must be from 1 to 12"),
        ("date.convertFormat('2021-01-01x', 'date')", "at index 10"),
        ("temporal.format(date(), 'HH')", "needs a time of day"),
        ("temporal.format(date(), apoc.text.repeat('[', 1000))", "at most 200 characters"),
    ],
)
async def test_bad_dates_and_patterns_are_refused(server, call, message):
    with pytest.raises(CypherError, match=message):
        await value_of(server, f"RETURN apoc.{call}")
