"""Tests of the environment variables that plugins get."""

import pytest

from kotoba_server.client_settings import SettingError
from kotoba_server.settings import NodeSettings, load_settings
from tests.app.plugins.lab_server import column, lab_server


@pytest.mark.slow
async def test_plugins_get_only_the_credentials_that_are_named(monkeypatch):
    passed = {"GOOGLE_API_KEY", "AZURE_OPENAI_API_KEY", "HF_TOKEN"}
    withheld = {"GOOGLE_API_KEY_2", "AZURE_STORAGE_KEY", "AWS_ROLE_ARN", "KOTOBA_AUTH"}
    monkeypatch.setenv("KOTOBA_PLUGIN_VARIABLES", "GOOGLE_API_KEY, AZURE_OPENAI_*,K*,AWS_UNSET")
    variables = load_settings(NodeSettings, {}).plugin_variables
    for name in passed | withheld:
        monkeypatch.setenv(name, "secret")
    async with lab_server(variables=variables) as server:
        (names,) = await column(server, "RETURN lab.evaluate('list(os.environ)')")
    assert (passed | withheld) & set(names) == passed


@pytest.mark.parametrize("given", ["GOOGLE_API_KEY=secret", "AWS_A AWS_B", "*", "KOTOBA_AUTH"])
def test_a_wrong_name_is_refused_without_its_value(given):
    with pytest.raises(SettingError, match="--plugin-variables: ") as refusal:
        load_settings(NodeSettings, {"plugin_variables": given})
    assert "secret" not in str(refusal.value)
