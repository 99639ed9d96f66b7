"""Runs Neo4j's Spark connector against three real servers, as the manual advises.

The program ``programs/spark_frames.py`` asserts its own results.
"""

import os
import re
import shutil
from pathlib import Path

import pytest

from kotoba_server.daemon.dev_cluster import LocalCluster, free_run
from tests.documents import ROOT
from tests.libraries.neo4j_tools import download_jars, url_of
from tests.libraries.test_libraries import HERE, KEY, interpreter_with, run_program
from tests.routing import wait_routed

pytestmark = [pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]

POM = HERE / "spark/pom.xml"


def test_spark_writes_and_reads_a_graph_in_partitions(tmp_path: Path) -> None:
    class_path = os.pathsep.join(download_jars(tmp_path, POM))
    arguments = [Path(shutil.which("java")).resolve().parents[1], class_path]
    command = [interpreter_with("spark"), HERE / "programs/spark_frames.py", *arguments]
    key = tmp_path / "admin.key"
    key.write_text(KEY)
    options = {"partition_count": 6, "admin_key_file": key}
    with LocalCluster(folder=tmp_path, options=options, bolt_port=free_run(3)) as servers:
        wait_routed(servers, 120, KEY)
        run_program(command, url_of(servers), tmp_path)


def test_the_manual_names_the_tested_versions() -> None:
    connector = re.search(r"<version>(\d+\.\d+)\.\d+_for_spark", POM.read_text())[1]
    spark = re.search(r"pyspark==(\d+\.\d+)", (HERE / "requirements/spark.txt").read_text())[1]
    page = (ROOT / "docs/reference/libraries.md").read_text()
    assert f"connector {connector}, with PySpark {spark}" in page
