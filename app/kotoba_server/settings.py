"""Every setting of a node, as :mod:`kotoba_server.client_settings` has those of the client. Nobody else reads
the environment.

An option ``--data-dir`` of the command line is the setting ``data_dir`` and the environment
variable ``KOTOBA_DATA_DIR``; the command line wins. ``python -m kotoba_server.settings`` prints the table of
``docs/configuration.md``.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields, replace
from hashlib import sha256
from ipaddress import ip_network
from pathlib import Path
from typing import Annotated, Any, Final, Literal, TypeVar

from pydantic import (
    AfterValidator,
    Field,
    SecretStr,
    ValidationError,
    field_validator,
    model_validator,
)
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from cluster_core.common.config import ClusterConfig, KeyConfig
from cluster_core.common.types import NODE_ID_PATTERN, VIRTUAL_NODES_MAX, ZONE_PATTERN, ZONE_RULE
from cluster_core.compat.aliases import SETTINGS
from cluster_core.errors import InvalidRequest
from cluster_core.jobs.archive.targets import canonical
from kotoba_server.client_settings import (
    PREFIX,
    VARIABLES_ONLY,
    ClientSettings,
    SettingError,
    check_key,
    key_in,
    option_of,
    variable_of,
)

__all__ = [
    "VARIABLES_ONLY",
    "NodeSettings",
    "SettingError",
    "child_environment",
    "configuration_markdown",
    "described_settings",
    "load_settings",
    "option_of",
    "parse_address",
    "variables_of",
]

_DEFAULTS: Final = ClusterConfig()
_ROOT_PATH: Final = re.compile(r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)+")
_OWN_PATHS: Final = (
    *("v1", "internal", "livez", "readyz", "metrics", "dashboard"),
    *("docs", "docs-static", "redoc", "openapi.json", "asyncapi.json"),
)
"""First segments of the server's routes: as a prefix they would be ambiguous."""
_HOST: Final = re.compile(r"[A-Za-z0-9._-]+|[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*")
_WILDCARD_HOSTS: Final = ("0.0.0.0", "::")
SECRET_LENGTH_MIN: Final = 16
_SECRETS: Final = ("cluster_secret", "accepted_secret")
"""Each may be in a file, which a setting of the same name with ``_file`` names."""


def parse_address(text: str) -> tuple[str, int]:
    """``host:port``, IPv6 in brackets, as (host, port); a ValueError says what is wrong."""
    host, separator, port = text.rpartition(":")
    if not separator or not host or not port.isascii() or not port.isdigit():
        raise ValueError(f"must be host:port, for example 127.0.0.1:8080, not {text!r}")
    if not 1 <= int(port) <= 65535:
        raise ValueError(f"the port must be 1 to 65535, not {port}")
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1], int(port)
    if ":" in host:
        raise ValueError(f"an IPv6 address stands in brackets: [{host}]:{port}")
    return host, int(port)


def _check_key_file(path: Path | None) -> Path | None:
    if path is not None:
        key_in(path)
    return path


def _check_key_itself(key: SecretStr | None) -> SecretStr | None:
    if key is not None:
        check_key(key.get_secret_value())
    return key


KeyFile = Annotated[Path | None, AfterValidator(_check_key_file)]
SecretKey = Annotated[SecretStr | None, AfterValidator(_check_key_itself)]


def _key_of(file: Path | None, variable: SecretStr | None) -> str | None:
    if file is not None:
        return key_in(file)
    return None if variable is None else variable.get_secret_value()


class NodeSettings(BaseSettings):
    """One node of a cluster."""

    model_config = SettingsConfigDict(
        env_prefix=PREFIX, env_ignore_empty=True, extra="forbid", frozen=True
    )

    node_id: str = Field(
        "node1", description="Name of this node, unique in the cluster: letters, digits, . _ -"
    )
    address: str = Field(
        "127.0.0.1:8080",
        description="Where this node listens, for clients; for its peers too, unless they have an "
        "address of their own.",
    )
    advertise: str | None = Field(
        None,
        description="The address under which the others reach this node. Default: the address.",
    )
    peer_address: str | None = Field(
        None,
        description="Where this node listens for its peers alone; --peers then name such "
        "addresses. Needed for peers with TLS. At 0.0.0.0 it is reached at the host of "
        "--advertise.",
    )
    bolt_address: str | None = Field(
        None,
        description="Where this node listens for Bolt, the protocol of Neo4j's drivers, with the "
        "same API keys and TLS; their usual port is 7687. Default: nowhere.",
    )
    bolt_advertise: str | None = Field(
        None,
        description="The address under which drivers reach that, for neo4j:// URLs. Default: "
        "--bolt-address; at 0.0.0.0 its port at the host of --advertise.",
    )
    peers: Annotated[tuple[str, ...], NoDecode] = Field(
        (),
        description="Addresses of other nodes, separated by commas: of all that form the cluster, "
        "or of any member of the one that this node is to join. Its own may be among them. None: a "
        "cluster of one.",
    )
    allowed_hosts: Annotated[tuple[str, ...], NoDecode] = Field(
        (),
        description="Other names under which clients reach this node, separated by commas, "
        "without ports: of a proxy, or of the machine around a container. A request for a name "
        "that is not known gets 403 forbidden, for a web page may have sent it.",
    )
    root_path: str | None = Field(
        None,
        description="Path prefix under which a reverse proxy serves this server, such as /graph. "
        "The API pages and the dashboard link below it; requests are accepted with or without it.",
    )
    trusted_proxies: Annotated[tuple[str, ...], NoDecode] = Field(
        (),
        description="IP addresses or networks (10.0.0.0/8) of reverse proxies, separated by "
        "commas. For their requests, the audit log takes the client from X-Forwarded-For.",
    )
    data_dir: Path | None = Field(
        None, description="Folder of this node's data. Default: ./data/<node id>."
    )
    zone: str | None = Field(
        None, description="Rack, room or availability zone: replicas are spread over zones."
    )
    processes: int | None = Field(
        None,
        ge=1,
        le=64,
        description="Run so many nodes on this machine, to use its cores: <node id>-1, -2 and so "
        "on, as one zone. Every address, those of --peers too, is then the first of so many ports. "
        "In --tls-cert and --tls-key, {node} stands for their names.",
    )
    role: Literal["voter", "witness"] = Field(
        "voter",
        description="A witness has a copy of every partition and serves reads; it never votes, "
        "never leads, and no write waits for it.",
    )
    virtual_nodes: int = Field(
        _DEFAULTS.virtual_nodes,
        ge=1,
        le=VIRTUAL_NODES_MAX,
        description="As how many this node counts where replicas and leaderships are shared out: "
        "one with 200 has twice as many as one with 100. For a node that joins or founds a "
        "cluster; later, operators change it there.",
    )
    tls_cert: Path | None = Field(
        None,
        description="The certificate of this node, with what is between it and its authority: a "
        "PEM file, as kotoba-cluster certs makes them. Changed files are taken up within seconds.",
    )
    tls_key: Path | None = Field(None, description="The key of --tls-cert: a PEM file.")
    tls_ca: Path | None = Field(
        None,
        description="Authorities that name the nodes of this cluster: a PEM file. Peers show each "
        "other certificates that name them.",
    )
    cluster_secret: SecretStr | None = Field(
        None,
        description="Shared by all nodes, at least 16 characters; peers without it are refused. "
        "Better in a file (--cluster-secret-file) or in the environment: every user of the machine "
        "can read a command line.",
    )
    cluster_secret_file: Path | None = Field(
        None, description="A file with the cluster secret and nothing else."
    )
    accepted_secret: SecretStr | None = Field(
        None,
        description="A second secret by which peers are let in, while the cluster's is exchanged: "
        "first the new one, then the old one.",
    )
    accepted_secret_file: Path | None = Field(
        None, description="A file with the accepted secret and nothing else."
    )
    admin_key_file: KeyFile = Field(
        None,
        description="File with the API key of the cluster's first admin, the same at all founding "
        "nodes: 256 random bits, as of `openssl rand -hex 32`. From the first moment on everybody "
        "needs a key. A cluster that is founded already ignores it.",
    )
    admin_key: SecretKey = Field(None, description="The same key itself; a file wins.")
    no_tls: bool = Field(
        False,
        description="Listen beyond this machine without TLS: a proxy or a private network "
        "encrypts. API keys and --cluster-secret are still needed.",
    )
    insecure: bool = Field(
        False,
        description="Listen beyond this machine whatever is missing: API keys, TLS, "
        "authentication of peers. Whoever reaches the node can then read and write everything.",
    )
    backup_targets: Annotated[tuple[str, ...], NoDecode] = Field(
        (),
        description="Where backups may be written and read, separated by commas: folders that all "
        "nodes share, or s3://, gs:// and az:// with a bucket; and all below them. None: nowhere.",
    )
    primary_addresses: Annotated[tuple[str, ...], NoDecode] = Field(
        (),
        description="URLs of the nodes of the other cluster, separated by commas: the one that "
        "this one may follow, or follows after a switch. No others are ever asked.",
    )
    primary_key_file: KeyFile = Field(
        None, description="File with the API key of an admin of that cluster, where it has keys."
    )
    primary_ca: Path | None = Field(
        None,
        description="Authorities of that cluster's certificates, beside the system's: a PEM file.",
    )
    replication_factor: int = Field(
        _DEFAULTS.replication_factor,
        ge=1,
        le=7,
        description="Replicas of each partition. Decided when a cluster forms.",
    )
    partition_count: int = Field(
        _DEFAULTS.partition_count,
        ge=1,
        le=1024,
        description="Slices of the key space, each a Raft group. Decided when a cluster forms.",
    )
    forward: bool = Field(
        False,
        description="Forward a write to its leader instead of answering 307, unless a request "
        "says otherwise (?forward=).",
    )
    log_level: Literal["debug", "info", "warning", "error"] = Field(
        "info", description="How much is logged, to stderr."
    )
    log_format: Literal["text", "json"] = Field(
        "text", description="Lines for people, or one JSON object a line."
    )
    tick_ms: int = Field(
        _DEFAULTS.raft.tick_ms,
        ge=5,
        le=10_000,
        description="The unit of Raft's time: nodes let each other hear of them each tick.",
    )
    election_ticks: int = Field(
        _DEFAULTS.raft.election_ticks,
        ge=3,
        le=1_000,
        description="Ticks of silence after which a follower campaigns (one to two times this). "
        "A crash is noticed at once by its broken connection; this is for silence.",
    )
    suspect_after_ms: int = Field(
        _DEFAULTS.membership.suspect_after_ms,
        ge=10,
        description="Silence after which a node is suspected.",
    )
    failure_timeout_ms: int = Field(
        _DEFAULTS.membership.failure_timeout_ms,
        ge=10,
        description="Silence after which a node is called failed.",
    )
    node_failure_timeout_ms: int = Field(
        _DEFAULTS.replication.node_failure_timeout_ms,
        ge=1_000,
        description="When nobody has heard a node for so long, others replace what it has, where "
        "there are any: longer than a reboot takes. It stays a member, and may come back. The same "
        "at all nodes.",
    )
    timeout_ms: int = Field(
        _DEFAULTS.limits.timeout_ms,
        ge=1,
        le=_DEFAULTS.limits.timeout_ms_max,
        description="How long a request may take when it does not say so itself (?timeout_ms=).",
    )
    body_bytes_max: int = Field(
        _DEFAULTS.limits.body_bytes_max,
        ge=1_024,
        description="The largest request body.",
    )
    inflight_requests_max: int = Field(
        _DEFAULTS.limits.inflight_requests_max,
        ge=1,
        description="Writes that may wait for their outcome; beyond it 503 overloaded.",
    )
    key_requests_per_s_max: int = Field(
        _DEFAULTS.limits.key_requests_per_s_max,
        ge=1,
        description="Requests that one API key may make at this node, on average; beyond it 429 "
        "rate_limited, as of the next four.",
    )
    key_bytes_per_s_max: int = Field(
        _DEFAULTS.limits.key_bytes_per_s_max,
        ge=1_024,
        description="Bytes a second of the bodies that it sends and of the answers that it "
        "gets, on average.",
    )
    key_reads_max: int = Field(
        _DEFAULTS.limits.key_reads_max, ge=1, description="Its reads in flight."
    )
    key_subscribers_max: int = Field(
        _DEFAULTS.limits.key_subscribers_max, ge=1, description="Its WebSockets."
    )
    key_idempotency_max: int = Field(
        _DEFAULTS.limits.key_idempotency_max,
        ge=1,
        description="Its requests with an Idempotency-Key, in an hour; a batch is one.",
    )
    keys_trusted_ms: int = Field(
        _DEFAULTS.keys.trusted_ms,
        ge=5_000,
        description="How long this node, when it is cut off from the others, lets in the API keys "
        "that it knows; then it refuses them (503), since they may have been revoked.",
    )
    inflight_reads_max: int = Field(
        _DEFAULTS.limits.inflight_reads_max,
        ge=1,
        description="Queries that this node works on at a time; beyond it 503 overloaded. Reads of "
        "one node of the graph are not counted.",
    )
    detach_edges_max: int = Field(
        _DEFAULTS.limits.detach_edges_max,
        ge=1,
        le=100_000_000,
        description="Edges that a node may have to be deleted with them (detach); beyond it 413 "
        "too_large.",
    )
    transaction_operations_max: int = Field(
        _DEFAULTS.limits.transaction_operations_max,
        ge=1,
        le=10_000,
        description="Operations of one transaction; beyond it 413 too_large.",
    )
    transaction_bytes_max: int = Field(
        _DEFAULTS.limits.transaction_bytes_max,
        ge=1 << 20,
        le=16 << 20,
        description="What a transaction may write in one partition, as one entry of its log; "
        "beyond it 413 too_large.",
    )
    transaction_detach_edges_max: int = Field(
        _DEFAULTS.limits.transaction_detach_edges_max,
        ge=1,
        le=10_000,
        description="As detach_edges_max, for a deletion that is one of the operations of a "
        "transaction.",
    )
    cache_bytes_max: int = Field(
        _DEFAULTS.storage.cache_bytes_max,
        ge=0,
        description="Memory for the records and lists of edges that were read last: a record "
        "takes 400 bytes more than it has, a list 660 and 16 for each edge. 0 keeps none.",
    )
    scrub_bytes_per_s: int = Field(
        _DEFAULTS.storage.scrub_bytes_per_s,
        ge=0,
        description="Rate at which the background scrub reads the store's files to find damage. "
        "It pauses for consistency_check_interval_ms between passes. 0 turns it off.",
    )
    disk_reserve_bytes: int = Field(
        _DEFAULTS.storage.reserve_bytes,
        ge=0,
        description="Room on the disk that is kept for the database's own bookkeeping, by a file "
        "in the data folder; on a small disk at most a sixteenth of it. With less than half of it "
        "free, writes are refused with storage_full, until as much is free beside it.",
    )
    history_retention_ms: int = Field(
        _DEFAULTS.replication.history_retention_ms,
        ge=1_000,
        description="How long old versions, deletions and changes are kept, for as_of, /history "
        "and feeds that resume; up to a sixteenth longer. Requests with an Idempotency-Key are "
        "remembered for an hour, but no longer than this.",
    )
    consistency_check_interval_ms: int = Field(
        _DEFAULTS.replication.consistency_check_interval_ms,
        ge=1_000,
        description="How often the replicas of a partition compare what they have; one that "
        "differs is reported, and made anew.",
    )
    consistency_check_share: float = Field(
        _DEFAULTS.replication.consistency_check_share,
        gt=0,
        le=1,
        description="Of a core: what reading for these comparisons may take, all together.",
    )
    snapshot_bytes_per_s: int = Field(
        _DEFAULTS.replication.snapshot_bytes_per_s,
        ge=1_024,
        description="How fast this node takes in snapshots of partitions, all together: of "
        "replicas that were away for too long, or are new here.",
    )
    stop_on_stdin_eof: bool = Field(
        False,
        description="Stop when stdin is closed, so that a node never outlives the program that "
        "started it.",
    )

    @model_validator(mode="before")
    @classmethod
    def _read_old_variables(cls, values: dict[str, Any]) -> dict[str, Any]:
        renamed = cls.model_fields.keys() & SETTINGS.values()
        found = {name: text for name in renamed if (text := os.environ.get(variable_of(name)))}
        return found | values

    @model_validator(mode="before")
    @classmethod
    def _read_secrets(cls, values: dict[str, Any]) -> dict[str, Any]:
        for name in _SECRETS:
            if path := values.get(f"{name}_file"):
                if values.get(name) is not None:
                    what = name.replace("_", " ")
                    raise ValueError(f"the {what} is given twice, by itself and by a file")
                values = {**values, name: _secret_in(Path(path))}
        if values.get("accepted_secret") and not values.get("cluster_secret"):
            raise ValueError("an accepted secret goes with a cluster secret, and there is none")
        return values

    @field_validator(
        "peers",
        "allowed_hosts",
        "trusted_proxies",
        "backup_targets",
        "primary_addresses",
        mode="before",
    )
    @classmethod
    def _split(cls, value: object) -> object:
        if isinstance(value, str):
            return tuple(part.strip() for part in value.split(",") if part.strip())
        return value

    @field_validator("peers")
    @classmethod
    def _check_peers(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for peer in value:
            parse_address(peer)
        return value

    @field_validator("backup_targets")
    @classmethod
    def _check_targets(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        try:
            return tuple(map(canonical, value))
        except InvalidRequest as error:
            raise ValueError(f"a {error.detail}") from None

    @field_validator("primary_addresses")
    @classmethod
    def _check_sources(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for url in value:
            if not re.fullmatch(r"https?://[A-Za-z0-9.:\[\]_-]+(/[A-Za-z0-9._/-]*)?", url):
                raise ValueError("each must be a URL like https://db1.example.com:8080")
        return tuple(url.rstrip("/") for url in value)

    @field_validator("root_path")
    @classmethod
    def _check_root_path(cls, value: str | None) -> str | None:
        path = (value or "").rstrip("/")
        if path and not _ROOT_PATH.fullmatch(path):
            raise ValueError(f"must be a path like /graph, not {value!r}")
        if path and path.split("/")[1] in _OWN_PATHS:
            raise ValueError(f"must not begin with /{path.split('/')[1]}, which the server uses")
        return path or None

    @field_validator("trusted_proxies")
    @classmethod
    def _check_proxies(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for network in value:
            ip_network(network)
        return value

    @field_validator("allowed_hosts")
    @classmethod
    def _check_hosts(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for host in value:
            if not _HOST.fullmatch(host):
                raise ValueError(f"must be names without ports, like db.example.com, not {host!r}")
        return value

    @field_validator("address", "advertise", "peer_address", "bolt_address", "bolt_advertise")
    @classmethod
    def _check_address(cls, value: str | None) -> str | None:
        if value is not None:
            parse_address(value)
        return value

    @field_validator(*_SECRETS)
    @classmethod
    def _check_secret(cls, value: SecretStr | None) -> SecretStr | None:
        """Who has listened may guess as long as it takes."""
        if value is not None and len(value) < SECRET_LENGTH_MIN:
            raise ValueError(f"must have at least {SECRET_LENGTH_MIN} characters")
        return value

    @field_validator("node_id")
    @classmethod
    def _check_node_id(cls, value: str) -> str:
        if not re.match(NODE_ID_PATTERN, value):
            raise ValueError(
                "must be 1 to 64 letters, digits, dots, underscores or hyphens, and begin with "
                "none of the dots and hyphens"
            )
        return value

    @field_validator("zone")
    @classmethod
    def _check_zone(cls, value: str | None) -> str | None:
        if value is not None and not re.fullmatch(ZONE_PATTERN, value):
            raise ValueError(ZONE_RULE)
        return value

    @model_validator(mode="after")
    def _check_together(self) -> NodeSettings:
        host, _ = parse_address(self.advertised)
        if host in _WILDCARD_HOSTS and self.peers:
            raise ValueError(
                f"--advertise is needed: peers cannot reach {self.advertised}, which only says "
                "that this node listens everywhere"
            )
        if self.bolt_advertise is not None and self.bolt_address is None:
            raise ValueError("--bolt-advertise needs --bolt-address")
        if (self.tls_cert is None) != (self.tls_key is None):
            raise ValueError("--tls-cert and --tls-key go together")
        if self.tls_cert is None and self.tls_ca is not None:
            raise ValueError("--tls-ca needs --tls-cert: peers show each other certificates")
        if self.tls_cert is not None and self.no_tls:
            raise ValueError("--no-tls does not go with --tls-cert")
        has_peers = bool(self.peers or self.peer_address)
        if self.tls_cert is not None and has_peers and not (self.peer_address and self.tls_ca):
            raise ValueError("with --tls-cert, peers need --peer-address and --tls-ca")
        if self.failure_timeout_ms < self.suspect_after_ms:
            raise ValueError("--failure-timeout-ms must not be below --suspect-after-ms")
        return self

    @property
    def primary_key(self) -> str | None:
        """With which this node asks the other cluster."""
        return _key_of(self.primary_key_file, None)

    @property
    def advertised(self) -> str:
        """The address under which peers and redirected clients reach this node."""
        return self.advertise or self.address

    @property
    def peer_advertised(self) -> str | None:
        """The address under which peers reach this node, where they have one of their own."""
        return self._reached_at(self.peer_address)

    @property
    def bolt_advertised(self) -> str | None:
        """The address under which drivers of Bolt reach this node, where it serves them."""
        return self.bolt_advertise or self._reached_at(self.bolt_address)

    @property
    def bolt_url(self) -> str:
        """What such a driver is given."""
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
        """Where clients reach this node."""
        return f"{'http' if self.tls_cert is None else 'https'}://{self.advertised}"

    @property
    def hosts(self) -> frozenset[str]:
        """The names under which browsers may reach this node."""
        own = (parse_address(address)[0] for address in (self.address, self.advertised))
        return frozenset((*own, *self.allowed_hosts))

    @property
    def data_path(self) -> Path:
        """The folder of this node's data."""
        return self.data_dir if self.data_dir is not None else Path("data") / self.node_id

    def given(self) -> dict[str, Any]:
        """What somebody has set; it makes the same settings again."""
        read = {name for name in _SECRETS if getattr(self, f"{name}_file")}
        return self.model_dump(exclude_unset=True, exclude_none=True, exclude=read)

    def cluster_config(self) -> ClusterConfig:
        """What the database itself needs to know of these settings."""
        key = _key_of(self.admin_key_file, self.admin_key)
        return replace(
            _DEFAULTS,
            replication_factor=self.replication_factor,
            partition_count=self.partition_count,
            zone=self.zone,
            role=self.role,
            virtual_nodes=self.virtual_nodes,
            raft=replace(_DEFAULTS.raft, tick_ms=self.tick_ms, election_ticks=self.election_ticks),
            membership=replace(
                _DEFAULTS.membership,
                suspect_after_ms=self.suspect_after_ms,
                failure_timeout_ms=self.failure_timeout_ms,
            ),
            storage=replace(
                _DEFAULTS.storage,
                reserve_bytes=self.disk_reserve_bytes,
                scrub_bytes_per_s=self.scrub_bytes_per_s,
                cache_bytes_max=self.cache_bytes_max,
            ),
            replication=replace(
                _DEFAULTS.replication,
                history_retention_ms=self.history_retention_ms,
                node_failure_timeout_ms=self.node_failure_timeout_ms,
                consistency_check_interval_ms=self.consistency_check_interval_ms,
                consistency_check_share=self.consistency_check_share,
                snapshot_bytes_per_s=self.snapshot_bytes_per_s,
                dedupe_retention_ms=min(
                    _DEFAULTS.replication.dedupe_retention_ms, self.history_retention_ms
                ),
            ),
            limits=replace(
                _DEFAULTS.limits,
                timeout_ms=self.timeout_ms,
                body_bytes_max=self.body_bytes_max,
                inflight_requests_max=self.inflight_requests_max,
                key_requests_per_s_max=self.key_requests_per_s_max,
                key_bytes_per_s_max=self.key_bytes_per_s_max,
                key_reads_max=self.key_reads_max,
                key_subscribers_max=self.key_subscribers_max,
                key_idempotency_max=self.key_idempotency_max,
                inflight_reads_max=self.inflight_reads_max,
                detach_edges_max=self.detach_edges_max,
                transaction_operations_max=self.transaction_operations_max,
                transaction_bytes_max=self.transaction_bytes_max,
                transaction_detach_edges_max=self.transaction_detach_edges_max,
            ),
            keys=KeyConfig(
                admin=b"" if key is None else sha256(key.encode()).digest(),
                trusted_ms=self.keys_trusted_ms,
            ),
            backup=replace(_DEFAULTS.backup, targets=self.backup_targets),
        )


S = TypeVar("S", bound=BaseSettings)


def load_settings(cls: type[S], given: Mapping[str, Any]) -> S:
    """Settings from what the command line gave (None: not given), else environment, else default.

    Raises :class:`SettingError` with one line for the first thing that is wrong.
    """
    try:
        return cls(**{name: value for name, value in given.items() if value is not None})
    except ValidationError as error:
        raise SettingError(_explain(error, given)) from None


def _secret_in(path: Path) -> str:
    """What the file says, but for the end of its line. Raises ValueError."""
    try:
        secret = path.read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is no text"
        raise ValueError(f"cannot read the secret in {path}: {why}") from None
    if not secret:
        raise ValueError(f"there is no secret in {path}")
    return secret


def child_environment() -> dict[str, str]:
    """This process's environment for a child, without settings that were meant for ourselves."""
    return {name: value for name, value in os.environ.items() if not name.startswith(PREFIX)}


def variables_of(settings: NodeSettings, *, but: str) -> dict[str, str]:
    """The environment in which a child has these settings, but for one."""
    given = settings.given().items()
    return {PREFIX + name.upper(): _as_variable(value) for name, value in given if name != but}


def _as_variable(value: object) -> str:
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    return ",".join(value) if isinstance(value, tuple) else str(value)


def _explain(error: ValidationError, given: Mapping[str, Any]) -> str:
    first = error.errors(include_url=False)[0]
    why = first["msg"].removeprefix("Value error, ")
    if not first["loc"]:
        return why
    name = str(first["loc"][0])
    where = option_of(name) if given.get(name) is not None else variable_of(name)
    return f"{where}: {why[:1].lower()}{why[1:]}"


@dataclass(frozen=True, slots=True)
class _Row:
    option: str
    variable: str
    default: str
    description: str


def described_settings() -> dict[str, list[tuple[str, Any, str]]]:
    """Of a node and of the client: the name, the default and the description of each."""
    of_node = [
        (name, field.default, field.description or "")
        for name, field in NodeSettings.model_fields.items()
    ]
    of_client = [
        (one.name, one.default, one.metadata["description"]) for one in fields(ClientSettings)
    ]
    return {"A node: `kotoba-cluster`": of_node, "The client: `kotoba`": of_client}


def _rows(settings: Iterable[tuple[str, Any, str]]) -> list[_Row]:
    rows = []
    for name, default, description in settings:
        shown = "" if default is None or default == () else f"`{_shown(default)}`"
        option = "none" if name in VARIABLES_ONLY else f"`{option_of(name)}`"
        rows.append(_Row(option, PREFIX + name.upper(), shown, description))
    return rows


def _shown(default: object) -> str:
    return str(default).lower() if isinstance(default, bool) else str(default)


def configuration_markdown() -> str:
    """The text of ``docs/configuration.md``."""
    lines = [
        "# Configuration",
        "",
        "Every setting is an option of the command line and an environment variable; the option",
        "wins, and an empty variable is none. This page is generated:",
        "`python -m kotoba_server.settings > docs/configuration.md`.",
    ]
    for title, settings in described_settings().items():
        lines += [
            "",
            f"## {title}",
            "",
            "| option | variable | default | |",
            "| --- | --- | --- | --- |",
        ]
        lines += [
            f"| {row.option} | `{row.variable}` | {row.default} | {row.description} |"
            for row in _rows(settings)
        ]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    print(configuration_markdown(), end="")
