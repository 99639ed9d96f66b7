"""Tests of the server and client settings: loading, validation and the generated reference."""

import re
from dataclasses import fields
from functools import partial
from hashlib import sha256
from itertools import chain
from operator import attrgetter
from pathlib import Path

import pytest

from cluster_core.common.config import MEMORY_BYTES_MIN, LimitConfig
from kotoba_server.client_settings import ClientSettings
from kotoba_server.daemon.multi_process import nodes_of
from kotoba_server.settings import (
    VARIABLES_ONLY,
    NodeSettings,
    SettingError,
    configuration_markdown,
    described_settings,
    load_settings,
    option_of,
    parse_address,
)
from kotoba_server.settings.core import CORE_SETTINGS

ROOT = Path(__file__).parents[3]
DOCUMENT = ROOT / "docs/configuration.md"


@pytest.fixture(autouse=True)
def _empty_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    import os

    for name in [name for name in os.environ if name.startswith("KOTOBA_")]:
        monkeypatch.delenv(name)


def test_every_setting_is_described_and_documented() -> None:
    text = DOCUMENT.read_text(encoding="utf-8")
    for name, _, description in chain(*described_settings().values()):
        assert description, f"{name} has no description"
        assert (f"`{option_of(name)}`" in text) == (name not in VARIABLES_ONLY)
        assert f"`KOTOBA_{name.upper()}`" in text


def test_the_configuration_document_matches_the_generated_one() -> None:
    assert DOCUMENT.read_text(encoding="utf-8") == configuration_markdown(), "run: make reference"


def test_the_command_line_wins_over_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KOTOBA_NODE_ID", "from-environment")
    monkeypatch.setenv("KOTOBA_ZONE", "a")
    settings = load_settings(NodeSettings, {"node_id": "from-option", "zone": None})
    assert (settings.node_id, settings.zone) == ("from-option", "a")


def test_peers_are_separated_by_commas_in_both_places(monkeypatch: pytest.MonkeyPatch) -> None:
    expected = ("127.0.0.1:8081", "127.0.0.1:8082")
    assert load_settings(NodeSettings, {"peers": "127.0.0.1:8081, 127.0.0.1:8082,"}).peers == (
        expected
    )
    monkeypatch.setenv("KOTOBA_PEERS", "127.0.0.1:8081,127.0.0.1:8082")
    assert load_settings(NodeSettings, {}).peers == expected


def test_an_empty_variable_counts_as_unset(monkeypatch: pytest.MonkeyPatch) -> None:
    """Compose passes an unset variable as an empty one."""
    monkeypatch.setenv("KOTOBA_CLUSTER_SECRET", "")
    monkeypatch.setenv("KOTOBA_TICK_MS", "")
    settings = load_settings(NodeSettings, {})
    assert settings.cluster_secret is None
    assert settings.tick_ms == NodeSettings.model_fields["tick_ms"].default


def test_the_data_folder_is_named_after_the_server() -> None:
    assert load_settings(NodeSettings, {"node_id": "node7"}).data_path == Path("data/node7")
    assert load_settings(NodeSettings, {"data_dir": "/x"}).data_path == Path("/x")


def test_settings_reach_the_database_configuration() -> None:
    settings = load_settings(
        NodeSettings, {"tick_ms": "20", "partition_count": "8", "zone": "b", "timeout_ms": "70"}
    )
    config = settings.cluster_config()
    assert config.raft.tick_ms == 20
    assert config.partition_count == 8
    assert config.zone == "b"
    assert config.limits.timeout_ms == 70


def test_lock_waits_is_one_of_two_words(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KOTOBA_LOCK_WAITS", "yield")
    assert load_settings(NodeSettings, {}).cluster_config().limits.lock_waits == "yield"
    with pytest.raises(SettingError, match="--lock-waits"):
        load_settings(NodeSettings, {"lock_waits": "wait"})


def test_every_limit_is_a_setting() -> None:
    assert {one.name for one in fields(LimitConfig)} <= NodeSettings.model_fields.keys()


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, (60_000, 60_000, 3_600_000)),
        ({"timeout_ms": 700, "timeout_ms_max": 9_000}, (60_000, 60_000, 3_600_000)),
        ({"cypher_timeout_ms": 700}, (700, 60_000, 3_600_000)),
        ({"cypher_timeout_ms_max": 9_000}, (9_000, 9_000, 9_000)),
        ({"cypher_timeout_ms": 7_000_000, "cypher_timeout_ms_max": 7_000_000}, (7_000_000,) * 3),
    ],
)
def test_cypher_has_timeouts_of_its_own(given, expected) -> None:
    timeouts = attrgetter("cypher_timeout_ms", "open_transaction_ms", "cypher_timeout_ms_max")
    assert timeouts(load_settings(NodeSettings, given).cluster_config().limits) == expected
    assert timeouts(LimitConfig(**given)) == expected


def test_the_general_body_limit_does_not_apply_to_cypher() -> None:
    limits = load_settings(NodeSettings, {"body_bytes_max": 4_096}).cluster_config().limits
    assert (limits.cypher_body_bytes_max, limits.statement_bytes_max) == (128 << 20, 256 << 20)


def test_every_setting_is_read_somewhere() -> None:
    code = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "app").rglob("*.py"))
    names = {name for name, _, _ in chain(*described_settings().values())}
    names -= {"cluster_secret_file", "accepted_secret_file"}  # they are read into the secrets
    names -= {setting.name for setting in CORE_SETTINGS}  # the next test covers them
    assert not [name for name in names if not re.search(rf"\.{name}\b", code)]


@pytest.mark.parametrize("setting", CORE_SETTINGS, ids=attrgetter("name"))
def test_a_core_setting_reaches_its_configuration_field(setting, monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.settings.memory.usable_memory_bytes", lambda: 16 << 30)
    others = {
        "zone": "eu/1",
        "role": "witness",
        "bolt_read_consistency": "read_your_writes",
        "lock_waits": "yield",
        "row_order": "created",
        "neo4j_behaviours": ("float-lists", "client-timeout-code"),
        "stay_open": True,
        "isolation": "read-committed",
        "backup_targets": ("/backups",),
        "consistency_check_share": 0.5,
        "import_dir": "/import",
        "import_hosts": ("files.example.com", "[::1]:8000"),
        "import_mirrors": ("https://example.com/data",),
        "import_strict_quotes": True,
        "export_dir": "/export",
    }
    needed = {"import_dir": "/import"} if setting.name == "import_mirrors" else {}
    value = others.get(setting.name) or NodeSettings.model_fields[setting.name].default - 1
    config = load_settings(NodeSettings, {setting.name: value, **needed}).cluster_config()
    assert attrgetter(setting.path)(config) == value


def test_a_standby_reads_its_primary_from_variables(monkeypatch, tmp_path) -> None:
    (tmp_path / "key").write_text(KEY)
    monkeypatch.setenv("KOTOBA_PRIMARY_ADDRESSES", "http://a:1,http://b:1/")
    monkeypatch.setenv("KOTOBA_PRIMARY_KEY_FILE", str(tmp_path / "key"))
    settings = load_settings(NodeSettings, {})
    assert settings.primary_addresses == ("http://a:1", "http://b:1")
    assert settings.primary_key == KEY


def test_a_secret_is_not_printed() -> None:
    settings = load_settings(NodeSettings, {"cluster_secret": "hush, hush, hush"})
    assert "hush" not in repr(settings)


def test_a_short_secret_is_refused_and_not_printed() -> None:
    with pytest.raises(SettingError, match="16 characters") as refused:
        load_settings(NodeSettings, {"cluster_secret": "hush, hush"})
    assert "hush" not in str(refused.value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("127.0.0.1:8080", ("127.0.0.1", 8080)),
        ("node1.example:1", ("node1.example", 1)),
        ("[::1]:65535", ("::1", 65535)),
    ],
)
def test_addresses_are_host_and_port(text: str, expected: tuple[str, int]) -> None:
    assert parse_address(text) == expected


@pytest.mark.parametrize("text", ["", "8080", ":8080", "host", "host:", "h:0", "h:65536", "::1:80"])
def test_malformed_addresses_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"host:port|port must be|brackets"):
        parse_address(text)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"address": "nowhere"}, "--address: must be host:port"),
        ({"peers": "127.0.0.1:1,x"}, "--peers: must be host:port"),
        ({"node_id": "a b"}, "--node-id: must be 1 to 64"),
        ({"node_id": ".."}, "--node-id: must be 1 to 64"),
        ({"node_id": ".hidden"}, "--node-id: must be 1 to 64"),
        ({"node_id": "-x"}, "--node-id: must be 1 to 64"),
        ({"node_id": "a\n"}, "--node-id: must be 1 to 64"),
        ({"zone": "[red]"}, "--zone: must be a zone, or a region and a zone like eu/1"),
        ({"zone": "eu/1\n"}, "--zone: must be a zone"),
        ({"partition_count": "0"}, "--partition-count: input should be greater"),
        ({"tick_ms": "soon"}, "--tick-ms: input should be a valid integer"),
        ({"address": "0.0.0.0:80", "peers": "10.0.0.1:80"}, "--advertise is needed"),
        ({"suspect_after_ms": "9", "failure_timeout_ms": "99"}, "--suspect-after-ms: input should"),
        ({"suspect_after_ms": "99", "failure_timeout_ms": "50"}, "must not be below"),
    ],
)
def test_an_invalid_setting_is_a_one_line_error(given: dict[str, str], expected: str) -> None:
    with pytest.raises(SettingError) as raised:
        load_settings(NodeSettings, given)
    assert expected in str(raised.value)
    assert "\n" not in str(raised.value)


def test_an_invalid_environment_variable_is_named_in_the_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("KOTOBA_TICK_MS", "soon")
    with pytest.raises(SettingError, match=r"^KOTOBA_TICK_MS: "):
        load_settings(NodeSettings, {})


def test_the_url_of_the_client_is_checked() -> None:
    assert ClientSettings.load({"url": "http://a:1/"}).url == "http://a:1"
    with pytest.raises(SettingError, match="--url"):
        ClientSettings.load({"url": "ftp://a:1"})


def test_a_secret_may_be_in_a_file(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("hush, hush, hush\n")
    given = {"cluster_secret_file": str(tmp_path / "secret")}
    settings = load_settings(NodeSettings, given)
    assert settings.cluster_secret is not None
    assert settings.cluster_secret.get_secret_value() == "hush, hush, hush"
    with pytest.raises(SettingError, match="given twice"):
        load_settings(NodeSettings, {**given, "cluster_secret": "another, another"})


def test_an_accepted_secret_is_validated_and_requires_a_cluster_secret(tmp_path: Path) -> None:
    (tmp_path / "next").write_text("the next, the next\n")
    own, by_file = (
        {"cluster_secret": "hush, hush, hush"},
        {"accepted_secret_file": tmp_path / "next"},
    )
    settings = load_settings(NodeSettings, own | by_file)
    assert settings.accepted_secret is not None
    assert settings.accepted_secret.get_secret_value() == "the next, the next"
    assert load_settings(NodeSettings, settings.given()) == settings
    with pytest.raises(SettingError, match="16 characters") as refused:
        load_settings(NodeSettings, own | {"accepted_secret": "the next"})
    assert "the next" not in str(refused.value)
    with pytest.raises(SettingError, match="goes with a cluster secret"):
        load_settings(NodeSettings, by_file)


def test_a_file_without_a_secret_is_refused(tmp_path: Path) -> None:
    """It is not as if none was asked for."""
    (tmp_path / "empty").write_text("\n")
    for name, said in (("empty", "there is no secret in"), ("missing", "cannot read the secret")):
        with pytest.raises(SettingError, match=said):
            load_settings(NodeSettings, {"cluster_secret_file": str(tmp_path / name)})


KEY = "0123456789abcdef" * 4


def test_an_admin_key_comes_from_a_file_or_variable_and_only_its_hash_is_kept(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    file = tmp_path / "admin.key"
    file.write_text(KEY + "\n")
    expected = sha256(KEY.encode()).digest()
    given = load_settings(NodeSettings, {"admin_key_file": str(file)})
    assert given.cluster_config().keys.admin == expected
    assert load_settings(NodeSettings, {}).cluster_config().keys.admin == b""
    monkeypatch.setenv("KOTOBA_ADMIN_KEY", KEY)
    given = load_settings(NodeSettings, {})
    assert given.cluster_config().keys.admin == expected
    assert KEY not in repr(given)


@pytest.mark.parametrize("text", ["", "password", "x" * 257, "é" * 40, f"{KEY}\n{KEY}"])
def test_a_weak_or_unsendable_key_is_refused(
    monkeypatch: pytest.MonkeyPatch, text: str, tmp_path: Path
) -> None:
    file = tmp_path / "admin.key"
    file.write_text(text, encoding="utf-8")
    of_node = partial(load_settings, NodeSettings)
    for load, name in ((of_node, "admin_key_file"), (ClientSettings.load, "key_file")):
        with pytest.raises(SettingError, match=f"^{option_of(name)}: "):
            load({name: str(file)})
    with pytest.raises(SettingError, match="cannot read"):
        load_settings(NodeSettings, {"admin_key_file": str(tmp_path / "nowhere")})
    variables = ((of_node, "KOTOBA_ADMIN_KEY"), (ClientSettings.load, "KOTOBA_API_KEY"))
    for load, variable in variables:
        monkeypatch.setenv(variable, text)
        if text:  # an empty variable is none
            with pytest.raises(SettingError, match=f"^{variable}: "):
                load({})


@pytest.mark.parametrize(
    ("share", "budget"), [("25%", 1 << 29), ("100%", 1 << 30), ("1%", MEMORY_BYTES_MIN)]
)
def test_a_percentage_is_of_the_machine_and_within_the_cgroup(share, budget, monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.settings.memory._physical_memory_bytes", lambda: 2 << 30)
    monkeypatch.setattr("kotoba_server.settings.memory.usable_memory_bytes", lambda: 1 << 30)
    assert load_settings(NodeSettings, {"memory_bytes_max": share}).memory_bytes == budget


@pytest.mark.parametrize(("given", "gib"), [("20%", 2), ("1%", 1), (None, 2), (3 << 30, 3)])
def test_a_percentage_does_not_give_each_process_the_whole_cgroup(given, gib, monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.settings.memory._physical_memory_bytes", lambda: 100 << 30)
    monkeypatch.setattr("kotoba_server.settings.memory.usable_memory_bytes", lambda: 8 << 30)
    machine = load_settings(NodeSettings, {"processes": 4, "memory_bytes_max": given})
    assert [node.memory_bytes for node in nodes_of(machine)] == [gib << 30] * 4


def test_a_percentage_lowers_no_limit_of_a_statement_or_an_index(monkeypatch) -> None:
    monkeypatch.setattr("kotoba_server.settings.memory._physical_memory_bytes", lambda: 40 << 30)
    monkeypatch.setattr("kotoba_server.settings.memory.usable_memory_bytes", lambda: 40 << 30)
    given = load_settings(NodeSettings, {"memory_bytes_max": "20%"}).given()
    config = load_settings(NodeSettings, given).cluster_config()
    assert config.memory_bytes_max == 8 << 30
    assert config.storage.search_index_bytes_max == 10 << 30
    assert config.limits == load_settings(NodeSettings, {}).cluster_config().limits


@pytest.mark.parametrize("share", ["%", "0%", "101%", "-5%", "2.5%"])
def test_an_invalid_percentage_is_refused(share) -> None:
    with pytest.raises(SettingError, match=r"memory-bytes-max.*from 1% to 100%"):
        load_settings(NodeSettings, {"memory_bytes_max": share})
