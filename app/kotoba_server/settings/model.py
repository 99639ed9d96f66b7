"""The server's settings model: process settings, cross-field validation and derived values."""

from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any, Final, Literal

from pydantic import SecretStr, field_validator, model_validator
from pydantic_settings import BaseSettings, NoDecode, PydanticBaseSettingsSource, SettingsConfigDict

from cluster_core.common.config import MEMORY_BYTES_MIN, ClusterConfig, Subject
from kotoba_server.client_settings import PREFIX, key_in, option_of
from kotoba_server.settings.core import (
    CORE_SETTINGS,
    DEFAULTS,
    CoreSettings,
    config_with,
    setting_field,
)
from kotoba_server.settings.memory import Share, default_memory_bytes, resolve_percentage
from kotoba_server.settings.oidc import check_oidc_file
from kotoba_server.settings.values import (
    check_address,
    check_addresses,
    check_api_key,
    check_auth,
    check_auth_file,
    check_authorities,
    check_backup_targets,
    check_file_mode,
    check_hosts,
    check_import_dir,
    check_import_hosts,
    check_key_file,
    check_networks,
    check_node_id,
    check_origins,
    check_plugin_variables,
    check_proxy,
    check_root_path,
    check_secret,
    check_urls,
    check_zone,
    parse_address,
    parse_auth,
    read_secret,
    split_list,
)

__all__ = ["NodeSettings"]

_WILDCARD_HOSTS: Final = ("0.0.0.0", "::")
_SECRETS: Final = ("cluster_secret", "accepted_secret")
"""Each may instead be read from the file that the setting ``<name>_file`` names."""
_LISTS: Final = (
    "peers",
    "allowed_hosts",
    "allowed_origins",
    "trusted_proxies",
    "backup_targets",
    "primary_addresses",
    "plugin_variables",
    "import_hosts",
    "import_mirrors",
    "neo4j_behaviours",
)
_ADDRESSES: Final = ("address", "advertise", "peer_address", "bolt_address", "bolt_advertise")
_LOG_FILE_BYTES_MIN: Final = 1_024

TextList = Annotated[tuple[str, ...], NoDecode]


class _ProcessSettings(BaseSettings):
    """Settings of the process itself: identity, network, memory, security and logs."""

    model_config = SettingsConfigDict(use_attribute_docstrings=True, defer_build=True)

    node_id: str = setting_field("node1", Subject.COMMON)
    """Name of this server, unique in the cluster: letters, digits, . _ -"""
    address: str = setting_field("127.0.0.1:8080", Subject.COMMON)
    """Address at which this server listens for clients, and for peers unless --peer-address is
    given."""
    advertise: str | None = setting_field(None, Subject.COMMON)
    """Address at which others reach this server. Default: --address."""
    peers: TextList = setting_field((), Subject.COMMON)
    """Comma-separated addresses of all servers that create the cluster, or of any member of the
    cluster to join. May include this server's own. Default: a cluster of one."""
    data_dir: Path | None = setting_field(None, Subject.COMMON)
    """Folder of this server's data. Default: ./data/<node id>."""
    bolt_address: str | None = setting_field(None, Subject.COMMON)
    """Address at which this server listens for Bolt, the protocol of Neo4j's drivers, with the same
    API keys and TLS. Default: the host of --address, with port 7687 for 8080, 7688 for 8081, and so
    on; if another program has that port, 10000 higher."""
    peer_address: str | None = setting_field(None, Subject.COMMON)
    """Separate address at which this server listens for peers; --peers then lists such addresses.
    Required for TLS between peers. With 0.0.0.0, peers use the host of --advertise."""
    tls_cert: Path | None = setting_field(None, Subject.COMMON)
    """PEM file with this server's certificate and any intermediate certificates; kotoba-cluster
    certs creates one. Changed files are reloaded within seconds."""
    tls_key: Path | None = setting_field(None, Subject.COMMON)
    """PEM file with the private key of --tls-cert."""
    tls_ca: Path | None = setting_field(None, Subject.COMMON)
    """PEM file with the certificate authorities of this cluster's servers. Peers authenticate each
    other by certificates that name them."""
    admin_key_file: Path | None = setting_field(None, Subject.COMMON)
    """File with the API key of the first admin, the same on all servers that create the cluster:
    256 random bits, as from `openssl rand -hex 32`. Every client then needs a key from the start.
    An open cluster adopts it; one that has users or keys ignores it."""
    auth_file: Path | None = setting_field(None, Subject.COMMON)
    """File with name/password of the first admin user, the same on all servers that create the
    cluster. Every client then needs credentials from the start. An open cluster adopts it; one
    that has users or keys ignores it."""
    bolt: bool = setting_field(True, Subject.NETWORK)
    """Listen for Bolt; --no-bolt turns it off. On a data folder that a release before 0.10.0
    created, Bolt is off unless this option or --bolt-address is given."""
    bolt_advertise: str | None = setting_field(None, Subject.NETWORK)
    """Address at which drivers reach Bolt, for neo4j:// URLs. Default: --bolt-address; with
    0.0.0.0, its port at the host of --advertise."""
    bolt_routing: Literal["servers", "dialled", "internal"] = setting_field(
        "servers", Subject.NETWORK
    )
    """Addresses in routing tables. `servers` lists the ready servers. `dialled` lists only the
    address in the driver's URL, such as a load balancer's, unless a server advertises it.
    `internal` does so only if the URL names the host of --advertise."""
    allowed_hosts: TextList = setting_field((), Subject.NETWORK)
    """Comma-separated host names, without ports, by which clients also reach this server, such as a
    proxy or a container's host. A request for an unknown name gets 403 forbidden, because a web
    page may have sent it."""
    allowed_origins: TextList = setting_field((), Subject.NETWORK)
    """Comma-separated origins, such as https://app.example.com, whose pages may call Neo4j's HTTP
    APIs (CORS)."""
    root_path: str | None = setting_field(None, Subject.NETWORK)
    """Path prefix under which a reverse proxy serves this server, such as /graph. The API pages and
    the dashboard link below it; requests are accepted with or without it."""
    trusted_proxies: TextList = setting_field((), Subject.NETWORK)
    """IP addresses or networks (10.0.0.0/8) of reverse proxies, separated by commas. For their
    requests, the audit log takes the client from X-Forwarded-For, and URLs in responses follow
    X-Forwarded-Proto."""
    forward: bool = setting_field(False, Subject.NETWORK)
    """Forward a write to its leader instead of redirecting with 307, unless the request says
    otherwise (?forward=)."""
    cluster_secret: SecretStr | None = setting_field(None, Subject.SECURITY)
    """Secret of at least 16 characters that all servers share; peers without it are refused. Prefer
    --cluster-secret-file or the variable, because every user of the machine can read a command
    line. Default: the cluster generates one into the file cluster-secret of each data folder."""
    cluster_secret_file: Path | None = setting_field(None, Subject.SECURITY)
    """File that contains only the cluster secret."""
    accepted_secret: SecretStr | None = setting_field(None, Subject.SECURITY)
    """Second secret that is accepted from peers while the cluster secret is rotated: first the new
    one, then the old one."""
    accepted_secret_file: Path | None = setting_field(None, Subject.SECURITY)
    """File that contains only the accepted secret."""
    admin_key: SecretStr | None = setting_field(None, Subject.SECURITY)
    """The first admin's API key itself. --admin-key-file takes precedence."""
    auth: SecretStr | None = setting_field(None, Subject.SECURITY)
    """The first admin user's name/password itself, or `none`. --auth-file takes precedence."""
    oidc_file: Path | None = setting_field(None, Subject.SECURITY)
    """File with Neo4j's dbms.security.oidc.* settings, the same on all servers. Tokens of these
    identity providers then work like API keys. Default: no single sign-on."""
    oidc_ca: Path | None = setting_field(None, Subject.SECURITY)
    """PEM file with the certificate authorities of identity providers and of --oidc-proxy, trusted
    in addition to the system's."""
    oidc_proxy: SecretStr | None = setting_field(None, Subject.SECURITY)
    """URL of the proxy through which identity providers are reached, such as http://proxy:3128.
    With name:password@ before the host, prefer the variable. Default: no proxy."""
    query_log_dir: Path | None = setting_field(None, Subject.QUERY_LOG)
    """Folder of the query log, <node id>.jsonl, which has a line for each statement and data
    request. While it cannot be written, the server refuses them. Default: no query log."""
    query_log_stdout: bool = setting_field(False, Subject.QUERY_LOG)
    """Write the query log to standard output, with or without --query-log-dir. All other output
    then goes to standard error."""
    query_log_file_bytes_max: int = setting_field(100 << 20, Subject.QUERY_LOG, ge=0)
    """Size at which the file in --query-log-dir is rotated: at least 1024. 0 turns rotation off."""
    query_log_files_max: int = setting_field(20, Subject.QUERY_LOG, ge=0)
    """Number of rotated files that each server keeps; it deletes older ones. 0 keeps all. Unless
    this is given, the files that an earlier release wrote are kept in addition."""
    query_log_file_mode: str | None = setting_field(None, Subject.QUERY_LOG)
    """Permissions of the file in --query-log-dir, in octal, such as 0640 for a log shipper in the
    server's group. Default: 0600 for a new file."""
    query_log_mask_literals: bool = setting_field(False, Subject.QUERY_LOG)
    """Replace the strings, numbers, booleans and comments of logged statements by asterisks."""
    tls_shared_name: str | None = setting_field(None, Subject.SECURITY)
    """DNS name in a certificate that all servers share, as the pods of one template do. Peers are
    then the holders of a certificate from --tls-ca with exactly this name. Default: each server has
    a certificate that names it."""
    client_tls_cert: Path | None = setting_field(None, Subject.SECURITY)
    """PEM file with a second certificate and its intermediates, from any authority. Clients that
    dial one of its names get it instead of --tls-cert. Changed files are reloaded."""
    client_tls_key: Path | None = setting_field(None, Subject.SECURITY)
    """PEM file with the private key of --client-tls-cert."""
    no_tls: bool = setting_field(False, Subject.SECURITY)
    """Listen beyond this machine without TLS, because a proxy or a private network encrypts. API
    keys and --cluster-secret are still required."""
    insecure: bool = setting_field(False, Subject.SECURITY)
    """Listen beyond this machine even without API keys, TLS or peer authentication. Anyone who
    reaches the server can then read and write everything."""
    memory_bytes_max: int | None = setting_field(None, Subject.MEMORY, ge=MEMORY_BYTES_MIN)
    """Memory of each server in all. When it runs short, caches shrink, and then large requests are
    refused. The other memory settings limit parts of it. Default: physical memory or the cgroup's
    limit, whichever is less, divided by --processes. A value such as 20% is a share of physical
    memory, and at most that default. A share lowers the default size of the column cache, but no
    other limit."""
    column_cache_bytes_max: int | None = setting_field(None, Subject.MEMORY, ge=0)
    """Memory of each server for the column cache, which speeds up Cypher reads. What does not
    fit is read from its files. 0 turns it off. Default: a quarter of --memory-bytes-max."""
    search_index_bytes_max: int | None = setting_field(None, Subject.MEMORY, ge=0)
    """Memory of each server for all vector and full-text indexes. An index that does not fit,
    even when sharded, fails. Default: a quarter of --memory-bytes-max, or of all usable memory
    if a percentage sets the budget."""
    plugins_dir: Path | None = setting_field(None, Subject.PLUGINS)
    """Folder of Python files with Cypher functions and procedures, the same on all servers. It is
    read at startup. Default: no plugins."""
    plugin_memory_bytes_max: int = setting_field(512 << 20, Subject.PLUGINS, ge=64 << 20)
    """Memory of each of the up to four processes that run plugins. What they use counts against
    --memory-bytes-max."""
    plugin_variables: TextList = setting_field((), Subject.PLUGINS)
    """Comma-separated environment variables that plugins get although they begin with `AWS_`,
    `AZURE_`, `GOOGLE_` or `OTEL_`. A name may end with `*`."""
    primary_addresses: TextList = setting_field((), Subject.STANDBY)
    """Comma-separated URLs of the servers of the other cluster: the primary of this one, now or
    after a switchover. No other URL is ever contacted."""
    primary_key_file: Path | None = setting_field(None, Subject.STANDBY)
    """File with an admin's API key for the primary cluster, if it uses keys."""
    primary_ca: Path | None = setting_field(None, Subject.STANDBY)
    """PEM file with the primary cluster's certificate authorities, trusted in addition to the
    system's."""
    processes: int | None = setting_field(None, Subject.PROCESS, ge=1, le=64)
    """Run this many servers on this machine, to use its cores. They are named <node id>-1, -2 and
    so on, and form one zone. Every address, also in --peers, is then the first of this many ports.
    In the paths of certificates and their keys, {node} stands for each name."""
    log_level: Literal["debug", "info", "warning", "error"] = setting_field("info", Subject.PROCESS)
    """Lowest level that is logged, to stderr."""
    log_format: Literal["text", "json"] = setting_field("text", Subject.PROCESS)
    """Plain text, or one JSON object per line."""
    stop_wait_ms: int = setting_field(0, Subject.PROCESS, ge=0, le=3_600_000)
    """How long a server that is told to stop keeps running while the others have no caught-up
    majority without it. Allow this much more time before SIGKILL. 0 turns it off."""
    stop_on_stdin_eof: bool = setting_field(False, Subject.PROCESS)
    """Stop when stdin is closed, so that the server never outlives its parent process."""


class NodeSettings(CoreSettings, _ProcessSettings):
    """All settings of one server."""

    model_config = SettingsConfigDict(
        env_prefix=PREFIX,
        env_ignore_empty=True,
        extra="forbid",
        frozen=True,
        use_attribute_docstrings=False,  # The bases declare all fields; parsing the source is slow.
    )

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,
        file_secret_settings: PydanticBaseSettingsSource,
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Leave out the sources of files: each would inspect every field, and find nothing."""
        return init_settings, env_settings

    _split = field_validator(*_LISTS, mode="before")(split_list)
    _resolve_memory = field_validator("memory_bytes_max", mode="wrap")(resolve_percentage)
    _check_node_id = field_validator("node_id")(check_node_id)
    _check_address = field_validator(*_ADDRESSES)(check_address)
    _check_peers = field_validator("peers")(check_addresses)
    _check_hosts = field_validator("allowed_hosts")(check_hosts)
    _check_origins = field_validator("allowed_origins")(check_origins)
    _check_root_path = field_validator("root_path")(check_root_path)
    _check_proxies = field_validator("trusted_proxies")(check_networks)
    _check_plugin_variables = field_validator("plugin_variables")(check_plugin_variables)
    _check_secrets = field_validator(*_SECRETS)(check_secret)
    _check_key_files = field_validator("admin_key_file", "primary_key_file")(check_key_file)
    _check_admin_key = field_validator("admin_key")(check_api_key)
    _check_auth = field_validator("auth")(check_auth)
    _check_auth_file = field_validator("auth_file")(check_auth_file)
    _check_oidc_file = field_validator("oidc_file")(check_oidc_file)
    _check_file_mode = field_validator("query_log_file_mode")(check_file_mode)
    _check_oidc_ca = field_validator("oidc_ca")(check_authorities)
    _check_oidc_proxy = field_validator("oidc_proxy")(check_proxy)
    _check_primary = field_validator("primary_addresses")(check_urls)
    _check_zone = field_validator("zone")(check_zone)
    _check_targets = field_validator("backup_targets")(check_backup_targets)
    _check_import_dir = field_validator("import_dir", "export_dir", mode="before")(check_import_dir)
    _check_import_hosts = field_validator("import_hosts")(check_import_hosts)
    _check_mirrors = field_validator("import_mirrors")(check_urls)

    @model_validator(mode="before")
    @classmethod
    def _read_secrets(cls, values: dict[str, Any]) -> dict[str, Any]:
        for name in _SECRETS:
            if path := values.get(f"{name}_file"):
                if values.get(name) is not None:
                    what = name.replace("_", " ")
                    raise ValueError(f"the {what} is given twice, directly and in a file")
                values = {**values, name: read_secret(Path(path))}
        if values.get("accepted_secret") and not values.get("cluster_secret"):
            raise ValueError("an accepted secret goes with a cluster secret, and there is none")
        return values

    @model_validator(mode="after")
    def _check_together(self) -> NodeSettings:
        host, _ = parse_address(self.advertised)
        if host in _WILDCARD_HOSTS and self.peers:
            raise ValueError(
                f"--advertise is needed: peers cannot reach {self.advertised}, which only says "
                "that this server listens everywhere"
            )
        if (self.tls_cert is None) != (self.tls_key is None):
            raise ValueError("--tls-cert and --tls-key go together")
        if self.tls_cert is None and self.tls_ca is not None:
            raise ValueError(
                "--tls-ca needs --tls-cert: peers authenticate each other by certificates"
            )
        if (self.client_tls_cert is None) != (self.client_tls_key is None):
            raise ValueError("--client-tls-cert and --client-tls-key go together")
        if self.client_tls_cert is not None and self.tls_cert is None:
            raise ValueError("--client-tls-cert is a second certificate, and needs --tls-cert")
        if self.tls_shared_name is not None and self.tls_ca is None:
            raise ValueError("--tls-shared-name needs --tls-ca")
        if self.tls_cert is not None and self.no_tls:
            raise ValueError("--no-tls does not go with --tls-cert")
        has_peers = bool(self.peers or self.peer_address)
        if self.tls_cert is not None and has_peers and not (self.peer_address and self.tls_ca):
            raise ValueError("with --tls-cert, peers need --peer-address and --tls-ca")
        if self.import_mirrors and self.import_dir is None:
            raise ValueError("--import-mirrors needs --import-dir")
        if self.failure_timeout_ms < self.suspect_after_ms:
            raise ValueError("--failure-timeout-ms must not be below --suspect-after-ms")
        if self.timeout_ms > self.timeout_ms_max:
            raise ValueError("--timeout-ms must not be above --timeout-ms-max")
        return self

    @model_validator(mode="after")
    def _check_bolt(self) -> NodeSettings:
        if self.bolt_advertise is not None and self.bolt_address is None:
            raise ValueError("--bolt-advertise needs --bolt-address")
        if self.bolt_address is not None and not self.bolt:
            raise ValueError("--no-bolt does not go with --bolt-address")
        return self

    @model_validator(mode="after")
    def _check_query_log(self) -> NodeSettings:
        if 0 < self.query_log_file_bytes_max < _LOG_FILE_BYTES_MIN:
            raise ValueError(
                f"--query-log-file-bytes-max must be at least {_LOG_FILE_BYTES_MIN}, or 0"
            )
        for name in ("query_log_file_bytes_max", "query_log_files_max"):
            if name in self.model_fields_set and getattr(self, name) and not self.query_log_dir:
                raise ValueError(f"{option_of(name)} needs --query-log-dir")
        if self.limits_query_log_files and not self.query_log_file_bytes_max:
            raise ValueError("--query-log-files-max needs --query-log-file-bytes-max above 0")
        if self.query_log_file_mode and self.query_log_dir is None:
            raise ValueError("--query-log-file-mode needs --query-log-dir")
        return self

    @property
    def has_query_log(self) -> bool:
        return self.query_log_stdout or self.query_log_dir is not None

    @property
    def limits_query_log_files(self) -> bool:
        """True if the operator has set a limit on the number of rotated files."""
        return "query_log_files_max" in self.model_fields_set and self.query_log_files_max > 0

    @property
    def primary_key(self) -> str | None:
        """The API key for requests to the primary cluster."""
        return _key_of(self.primary_key_file, None)

    @property
    def advertised(self) -> str:
        """The address at which peers and redirected clients reach this server."""
        return self.advertise or self.address

    @property
    def peer_advertised(self) -> str | None:
        """The address at which peers reach this server, if it has a separate one for them."""
        return self._reached_at(self.peer_address)

    @property
    def bolt_advertised(self) -> str | None:
        """The address at which Bolt drivers reach this server, if Bolt is enabled."""
        return self.bolt_advertise or self._reached_at(self.bolt_address)

    @property
    def bolt_url(self) -> str:
        """The URL for Bolt drivers."""
        return f"{'neo4j' if self.tls_cert is None else 'neo4j+s'}://{self.bolt_advertised}"

    def _reached_at(self, address: str | None) -> str | None:
        if address is None:
            return None
        host, port = parse_address(address)
        if host not in _WILDCARD_HOSTS:
            return address
        return f"{self.advertised.rpartition(':')[0]}:{port}"

    @property
    def url(self) -> str:
        """The URL at which clients reach this server."""
        return f"{'http' if self.tls_cert is None else 'https'}://{self.advertised}"

    @property
    def hosts(self) -> frozenset[str]:
        """The host names by which browsers may reach this server."""
        addresses = (self.address, self.advertised, self.bolt_advertised)
        own = (parse_address(address)[0] for address in addresses if address is not None)
        return frozenset((*own, *self.allowed_hosts))

    @property
    def data_path(self) -> Path:
        """The folder of this server's data."""
        return self.data_dir if self.data_dir is not None else Path("data") / self.node_id

    @property
    def memory_bytes(self) -> int:
        """The memory budget of one server."""
        if self.memory_bytes_max:
            return int(self.memory_bytes_max)
        return default_memory_bytes(self.processes) if self.processes else self._usable_bytes

    @property
    def column_cache_bytes(self) -> int:
        """The limit of one server's column cache."""
        if self.column_cache_bytes_max is not None:
            return self.column_cache_bytes_max
        return self.memory_bytes // 4

    @property
    def search_index_bytes(self) -> int:
        """The limit of one server's search indexes."""
        if self.search_index_bytes_max is not None:
            return self.search_index_bytes_max
        return self._basis_of_limits() // 4

    @cached_property
    def _usable_bytes(self) -> int:
        """Read once, because many defaults follow it, and it takes dozens of cgroup files."""
        return default_memory_bytes()

    def _basis_of_limits(self) -> int:
        """A share refuses only the work that does not fit into it, and lowers no other limit."""
        is_share = isinstance(self.memory_bytes_max, Share)
        return self._usable_bytes if is_share else self.memory_bytes

    def value_of(self, name: str) -> Any:
        """Return the value of a setting, whose default may follow the memory budget."""
        field = type(self).model_fields[name]
        extra: Any = field.json_schema_extra
        if name in self.model_fields_set or not (divisor := extra["budget_divisor"]):
            return getattr(self, name)
        ceilings = (rule.le for rule in field.metadata if hasattr(rule, "le"))
        return min([max(field.default, self._basis_of_limits() // divisor), *ceilings])

    def given(self) -> dict[str, Any]:
        """Return the explicitly set values, from which equal settings can be loaded."""
        read = {name for name in _SECRETS if getattr(self, f"{name}_file")}
        values = self.model_dump(exclude_unset=True, exclude_none=True, exclude=read)
        if isinstance(self.memory_bytes_max, Share):
            values["memory_bytes_max"] = self.memory_bytes_max.percentage
        return values

    @property
    def first_user(self) -> tuple[str, str] | None:
        """The name and password of the administrator that a new or open cluster adopts."""
        if self.auth_file is not None:
            return parse_auth(read_secret(self.auth_file))
        return None if self.auth is None else parse_auth(self.auth.get_secret_value())

    def cluster_config(self) -> ClusterConfig:
        """Build the configuration of the database core."""
        values = {setting.path: self.value_of(setting.name) for setting in CORE_SETTINGS}
        is_set = "cypher_memory_bytes_max" in self.model_fields_set
        values["algorithms_use_free_memory"] = not is_set
        values["memory_bytes_max"] = self.memory_bytes
        values["storage.column_cache_bytes_max"] = self.column_cache_bytes
        values["storage.search_index_bytes_max"] = self.search_index_bytes
        values["replication.dedupe_retention_ms"] = min(
            DEFAULTS.replication.dedupe_retention_ms, self.history_retention_ms
        )
        if (key := _key_of(self.admin_key_file, self.admin_key)) is not None:
            values["keys.admin"] = sha256(key.encode()).digest()
        values["keys.first_user"] = self.first_user
        return config_with(values)


def _key_of(file: Path | None, variable: SecretStr | None) -> str | None:
    if file is not None:
        return key_in(file)
    return None if variable is None else variable.get_secret_value()
