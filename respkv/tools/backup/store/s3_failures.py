"""Turns obstore's errors into a cause and a next step.

obstore reports the HTTP status and the S3 error code only as text. That text is never shown: it
spans many lines, and its URLs and reply bodies may hold tokens.
"""

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from obstore.exceptions import AlreadyExistsError, PreconditionError

from respkv.tools.backup.store.s3_settings import S3Settings

NO_CONDITIONAL_WRITES: Final = (
    "use a store that supports If-Match and If-None-Match on PUT, or back up to a directory"
)
_WRONG_KEYS: Final = ("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken")
_WRONG_REGION: Final = ("AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion")
_TRANSIENT: Final = ("InternalError", "SlowDown", "ServiceUnavailable", "RequestTimeout")
_CHECK_SERVER: Final = "check that the store is running, and AWS_ENDPOINT_URL"


class Kind(Enum):
    """What a caller does about a failure."""

    MISSING = auto()  # the bucket exists, and the object does not
    CONFLICT = auto()  # the condition of a write does not hold
    NEEDS_CHECKSUM = auto()  # as a bucket with Object Lock does
    TRANSIENT = auto()
    PERMANENT = auto()


@dataclass(frozen=True)
class Failure:
    """Why a request failed."""

    kind: Kind
    cause: str
    advice: str = "try again"


def timed_out(settings: S3Settings) -> Failure:
    """Return the failure of a request that got no reply."""
    advice = _CHECK_SERVER + ("" if settings.has_keys else "; or the role's credentials are late")
    return Failure(Kind.TRANSIENT, f"{settings.server} does not answer (timed out)", advice)


def classify(error: BaseException, settings: S3Settings) -> Failure:
    """Return the failure that an exception of obstore stands for."""
    text = str(error)
    status = int(_find(r"status code: (\d{3})", text) or 0)
    code = _find(r"<Code>([\w.]+)</Code>", text) or _find(r"\(code: ([\w.]+)\)", text)
    requested = _find(r"Error performing [A-Z]+ (\S+)", text)
    if not settings.has_keys and requested and settings.bucket not in requested.partition("?")[0]:
        kind = Kind.PERMANENT if 400 <= status < 500 else Kind.TRANSIENT
        cause = f"the role's credentials are unavailable ({code or status or 'no connection'})"
        return Failure(kind, cause, "check the role, or set AWS_ACCESS_KEY_ID and its secret")
    if code == "NoSuchKey":
        return Failure(Kind.MISSING, "the object does not exist")
    if code != "NoSuchBucket" and isinstance(error, AlreadyExistsError | PreconditionError):
        return Failure(Kind.CONFLICT, "the object has changed")
    if "redirect without LOCATION" in text:
        code = "PermanentRedirect"
    if status or code:
        message = _find(r"<Message>([^<]*)</Message>", text)
        return _of_reply(status, code, _printable(message, settings), settings)
    if "HttpError" in text or "reqwest::Error" in text:
        return _of_connection(text, settings)
    summary = _printable(text.partition("\n")[0].rpartition(" - ")[2], settings)
    advice = "check that AWS_ENDPOINT_URL names an S3 API, and the other AWS_* variables"
    return Failure(Kind.PERMANENT, f"the request to {settings.server} failed ({summary})", advice)


def _of_reply(status: int, code: str, message: str, settings: S3Settings) -> Failure:
    server, kind = settings.server, Kind.PERMANENT
    reply = ": ".join(filter(None, [code or f"HTTP {status}", message]))
    if code == "NoSuchBucket":
        cause = f"the bucket {settings.bucket} does not exist at {server}"
        advice = "create it, or correct the URL"
    elif status == 507 or re.search(r"(?i)quota|storage ?full|insufficient ?(storage|capa)", reply):
        cause = f"{server} is full ({reply})"
        advice = "raise the quota or free some space, for example with respkv backup prune"
    elif status == 400 and re.search(r"(?i)content-?md5|x-amz-checksum", reply):
        kind, cause = Kind.NEEDS_CHECKSUM, f"{server} requires another checksum ({reply})"
        advice = "use a bucket without Object Lock, or a store that accepts SHA-256 checksums"
    elif code in _WRONG_KEYS:
        cause = f"{server} rejects the credentials ({code})"
        advice = "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN"
    elif code in _WRONG_REGION:
        cause, advice = f"{server} refuses ({reply})", "set AWS_REGION to the bucket's region"
    elif code == "RequestTimeTooSkewed":
        cause, advice = f"{server} refuses ({reply})", "correct this machine's clock"
    elif status in (401, 403, 405) or code == "AccessDenied":
        cause = f"{server} denies access ({reply})"
        advice = (
            "use credentials that may list and get objects, and, to write a backup, put and "
            "delete them in a bucket that is not read-only"
        )
    elif status == 501:
        cause, advice = f"{server} lacks a feature ({reply})", NO_CONDITIONAL_WRITES
    elif status >= 500 or status in (408, 429) or code in _TRANSIENT:
        kind, cause = Kind.TRANSIENT, f"{server} is failing ({reply})"
        advice = "check the store's log and its free space"
    elif code:
        cause, advice = f"{server} refuses ({reply})", "check the bucket's settings"
    else:  # a proxy may also answer like this while the store behind it restarts
        kind, cause = Kind.TRANSIENT, f"{server} does not answer as an S3 store ({reply})"
        advice = "check the scheme and the port in AWS_ENDPOINT_URL"
    return Failure(kind, cause, advice)


def _of_connection(text: str, settings: S3Settings) -> Failure:
    if problem := _find(r"InvalidCertificate\(\s*(\w+)", text):
        cause = f"the TLS certificate of {settings.server} is not accepted ({problem})"
        advice = "check its host name and expiry; for a private CA, set AWS_CA_BUNDLE"
        return Failure(Kind.PERMANENT, cause, advice)
    if problem := _find(r"(InvalidMessage|AlertReceived|PeerIncompatible)", text):
        cause = f"the TLS handshake with {settings.server} failed ({problem})"
        advice = "if the store has no TLS, begin AWS_ENDPOINT_URL with http://"
        return Failure(Kind.TRANSIENT, cause, advice)
    if "kind: Timeout" in text or "TimedOut" in text:
        return timed_out(settings)
    problem = "unknown host" if "dns error" in text else _find(r'message: "([\w ]+)"', text)
    cause = f"{settings.server} is unreachable ({problem.lower() or 'connection closed'})"
    return Failure(Kind.TRANSIENT, cause, _CHECK_SERVER)


def _find(pattern: str, text: str) -> str:
    match = re.search(pattern, text)
    return match[1] if match else ""


def _printable(text: str, settings: S3Settings) -> str:
    """Return foreign text as one short line without secrets or URLs."""
    for secret in settings.secrets:
        text = text.replace(secret, "***")
    words = [word for word in text.split() if word.isprintable() and "://" not in word]
    return " ".join(words)[:160].rstrip(".")
