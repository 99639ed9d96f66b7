"""Object store settings: validates the environment variables before obstore reads them.

obstore panics on a malformed URL or header value, and none of its errors names the variable. The
messages here name the variable and never quote its value, which may be a secret.
"""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

__all__ = ["PREFIXES", "client_options", "malformed_setting", "unparsable_setting"]

PREFIXES: Final = {"s3": "AWS_", "gs": "GOOGLE_", "az": "AZURE_"}
"""The prefix of the variables that apply to each URL scheme."""

_URLS: Final = re.compile(
    r"AWS_(ENDPOINT(_URL(_S3|_STS)?)?|(STS|METADATA)_ENDPOINT|CONTAINER_CREDENTIALS_FULL_URI)"
    r"|AZURE_((STORAGE_|MSI_|IDENTITY_)?ENDPOINT|(STORAGE_)?AUTHORITY_HOST)"
    r"|GOOGLE_BASE_URL"
)
_SINGLE_WORDS: Final = re.compile(
    r"AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|(SESSION_)?TOKEN|(DEFAULT_)?REGION|ROLE_ARN"
    r"|SSE_KMS_KEY_ID|CONTAINER_CREDENTIALS_RELATIVE_URI)"
    r"|AZURE_(STORAGE_)?(ACCOUNT_(NAME|KEY)|ACCESS_KEY|SAS_(KEY|TOKEN)|TOKEN|CLIENT_(ID|SECRET)"
    r"|TENANT_ID)"
)
_URL_CHARACTERS: Final = re.compile(r'[^\s<>"`{}|\\^]+')

_CLIENT_OPTIONS: Final = (
    "allow_http",
    "allow_invalid_certificates",
    "connect_timeout",
    "default_content_type",
    "http1_only",
    "http2_keep_alive_interval",
    "http2_keep_alive_timeout",
    "http2_keep_alive_while_idle",
    "http2_max_frame_size",
    "http2_only",
    "pool_idle_timeout",
    "pool_max_idle_per_host",
    "proxy_ca_certificate",
    "proxy_excludes",
    "proxy_url",
    "randomize_addresses",
    "read_timeout",
    "timeout",
    "user_agent",
)


def client_options(prefix: str, environment: Mapping[str, str], timeout_s: int) -> dict[str, str]:
    """The options of obstore's HTTP client, with ``timeout_s`` as the default timeout.

    Once it is given any option, obstore drops its own defaults and ignores variables such as
    ``AWS_ALLOW_HTTP``, so both are repeated here.
    """
    options = {"timeout": f"{timeout_s}s", "allow_http": str(prefix == "GOOGLE_").lower()}
    for option in _CLIENT_OPTIONS:
        if (value := environment.get(prefix + option.upper())) is not None:
            options[option] = value
    return options


def malformed_setting(prefix: str, environment: Mapping[str, str]) -> str | None:
    """Describe the first malformed variable whose name starts with ``prefix``, if there is one."""
    for name, value in sorted(environment.items()):
        is_url = _URLS.fullmatch(name) is not None
        if not name.startswith(prefix) or not (is_url or _SINGLE_WORDS.fullmatch(name)):
            continue
        if "\n" in value or "\r" in value:
            return f"{name} contains a line break"
        if not value.isprintable() or value != value.strip():
            return f"{name} contains a control character, or starts or ends with a space"
        if is_url and not _is_url(value):
            return f"{name} must be a URL like https://host:port"
    return None


def _is_url(value: str) -> bool:
    try:
        url = urlsplit(value)
        is_complete = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        return False
    return is_complete and _URL_CHARACTERS.fullmatch(value) is not None


def unparsable_setting(prefix: str, environment: Mapping[str, str], error: str) -> str | None:
    """Name the variable that obstore's ``error`` is about, if it is one about parsing a value."""
    found = re.search(r'[Ff]ailed to parse "(.*?)" as (\w+)', error, re.DOTALL)
    if found is None:
        return None
    names = sorted(
        name for name, value in environment.items() if name.startswith(prefix) and value == found[1]
    )
    return f"{' or '.join(names)} is not a valid {found[2]}" if names else None
