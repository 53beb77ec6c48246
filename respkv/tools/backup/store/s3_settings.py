"""Where an S3 backup is and how to reach it: the URL, and the standard AWS_* variables.

A rejected URL or value is never repeated in a message, because it may hold a secret.
"""

import codecs
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from respkv.tools.backup.errors import BackupError

PADDING: Final = " \t\r\n\ufeff"  # what an editor leaves around a value that comes from a file
_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_SECRETS: Final = ("AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_ENDPOINTS: Final = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT")  # by precedence
# obstore uses a role if one of these groups is complete. Otherwise it asks the instance metadata
# service, which outside of a cloud means a long wait.
_ROLES: Final = (
    ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
)
_ENDPOINT: Final = re.compile(r"https?://([\w.-]+|\[[\da-fA-F:.]+\])(:\d{1,5})?(/[\w./~-]*)?", re.A)
_USE_KEYS: Final = f"set {' and '.join(_KEYS)}"


@dataclass(frozen=True)
class S3Settings:
    """The settings that respkv checks. obstore reads the keys and the region itself."""

    bucket: str
    prefix: str
    endpoint: str  # empty: Amazon S3
    ca_bundle: bytes = field(repr=False)  # PEM; trusted in addition to the system's certificates
    has_keys: bool  # False: the credentials come from a role
    secrets: list[str] = field(repr=False)

    @property
    def url(self) -> str:
        """The backup's URL, without a trailing slash."""
        return f"s3://{self.bucket}/{self.prefix}".rstrip("/")

    @property
    def server(self) -> str:
        """The store's name in messages."""
        return self.endpoint or "Amazon S3"


def read_settings(url: str, variables: Mapping[str, str]) -> S3Settings:
    """Return the settings for an `s3://` URL. An empty variable counts as unset.

    Raises:
        BackupError: the URL or a variable is invalid, or there are no credentials.
    """
    bucket, prefix = _split_url(url)
    variables = {name: value.strip(PADDING) for name, value in variables.items()}
    for name in (*_KEYS, "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION"):
        if not re.fullmatch(r"[ -~]*", variables.get(name, "")):
            raise BackupError(f"{name} has a line break or a non-ASCII character: correct it")
    secrets = [variables[name] for name in _SECRETS if variables.get(name)]
    return S3Settings(
        bucket, prefix, _endpoint(variables), _ca_bundle(variables), _has_keys(variables), secrets
    )


def _split_url(url: str) -> tuple[str, str]:
    bucket, _, prefix = url.removeprefix("s3://").rstrip("/").partition("/")
    if "@" in url or "?" in url:
        raise BackupError(
            f"an s3:// URL takes no credentials or options ('@', '?'): remove them, and {_USE_KEYS}"
        )
    if not re.fullmatch(r"\w[\w.-]*", bucket, re.ASCII):
        raise BackupError(
            "the URL has no valid bucket name: use s3://BUCKET/PREFIX, and name the server in "
            "AWS_ENDPOINT_URL"
        )
    if prefix and (not prefix.isprintable() or {"", ".", ".."} & set(prefix.split("/"))):
        raise BackupError("the URL's prefix has '//', '.', '..' or a control character: remove it")
    return bucket, prefix


def _endpoint(variables: Mapping[str, str]) -> str:
    for name in _ENDPOINTS:
        if endpoint := variables.get(name):
            if "@" in endpoint:
                raise BackupError(f"{name} takes no credentials: remove them, and {_USE_KEYS}")
            match = _ENDPOINT.fullmatch(endpoint)
            if not match or (match[2] and int(match[2][1:]) > 65535):
                raise BackupError(f"{name} must be https://HOST[:PORT] or http://HOST[:PORT]")
            return endpoint.rstrip("/")
    return ""


def _ca_bundle(variables: Mapping[str, str]) -> bytes:
    path = variables.get("AWS_CA_BUNDLE")
    if not path:
        return b""
    try:
        with open(path, "rb") as file:
            bundle = file.read().replace(codecs.BOM_UTF8, b"")
    except OSError as error:
        problem = error.strerror
    else:
        if b"BEGIN CERTIFICATE" in bundle:
            return bundle
        problem = "it holds no certificate, or is not UTF-8"
    raise BackupError(f"cannot use {path}: {problem}; set AWS_CA_BUNDLE to a PEM file, or unset it")


def _has_keys(variables: Mapping[str, str]) -> bool:
    """Return whether keys are set; raise unless they are, or a role is asked for explicitly."""
    missing = [name for name in _KEYS if not variables.get(name)]
    if not missing:
        return True
    if len(missing) == 1:
        raise BackupError(f"{missing[0]} is not set: {_USE_KEYS}")
    has_role = any(all(map(variables.get, names)) for names in _ROLES)
    if has_role or variables.get("AWS_EC2_METADATA_DISABLED", "").lower() == "false":
        return False
    raise BackupError(
        f"there are no credentials for S3: {_USE_KEYS}, or, to use the role of an EC2 instance, "
        "AWS_EC2_METADATA_DISABLED=false"
    )
