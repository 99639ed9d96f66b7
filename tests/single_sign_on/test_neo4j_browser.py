"""Tests that Neo4j Browser discovers the provider on the Bolt port, and signs in through it."""

import re

import pytest

from tests.dashboard.visit import button, eventually, expect
from tests.libraries.neo4j_tools import download_jars, neo4j_browser, submit
from tests.single_sign_on.provider import SHORT_LIVED

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]


def test_neo4j_browser_signs_in_and_renews_its_token(provider, cluster, admin, tmp_path):
    provider.restart(**SHORT_LIVED)
    admin.cypher("CREATE (:Ship {name: 'Argo'})")
    with neo4j_browser(download_jars(tmp_path), cluster, tmp_path, [provider.address]) as page:
        page.get_by_test_id("authenticationMethod").select_option(label="Single Sign On")
        button(page, "Trial provider").click()
        button(page, "bob").click()
        expect(page.get_by_test_id("stream")).to_contain_text("You are connected as user bob")

        # Browser polls the server, and renews once that reports the token's expiry.
        assert page.wait_for_event("response", lambda response: response.url.endswith("/token")).ok

        def is_answered():
            frame = submit(page, "MATCH (s:Ship) RETURN s.name")
            expect(frame).to_contain_text(re.compile("Argo|ERROR"))  # it may still be reconnecting
            return "Argo" in frame.inner_text()

        eventually(is_answered)
