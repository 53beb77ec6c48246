"""Requests to an S3 bucket through obstore, with timeouts, and with retries during an outage."""

import math
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Any, Final, NamedTuple

import obstore.store
from obstore.exceptions import BaseError

from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.store.s3_failures import (
    NO_CONDITIONAL_WRITES,
    Failure,
    Kind,
    classify,
    timed_out,
)
from respkv.tools.backup.store.s3_settings import PADDING, S3Settings

FIRST_CONTACT_SECONDS: Final = 5  # the timeout until the store has answered once
FIRST_RETRY_SECONDS: Final = 1  # how long requests are retried until then
OUTAGE_SECONDS: Final = 60  # how long they are retried afterwards
SILENCE_SECONDS: Final = 10  # a request fails if the store sends nothing for this long
CLEANUP_SECONDS: Final = 2  # the timeout of a request that only tidies up; it is not retried
UPLOAD_SECONDS: Final = 60  # for each `UPLOAD_BYTES`: the store is silent during an upload
UPLOAD_BYTES: Final = 8 << 20
SMALL_BYTES: Final = 256 << 10  # uploads up to this size get `SILENCE_SECONDS`

Guard = Callable[[], None]  # runs before each attempt, and raises to prevent it


class Stored(NamedTuple):
    """An object's contents, and the ETag that identifies this version."""

    data: bytes
    etag: str


class Missing(BackupError):
    """The object does not exist."""


class Conflict(BackupError):
    """The condition of a write does not hold."""


def note(message: str) -> None:
    """Say on standard error why the tool is waiting."""
    sys.stderr.write(f"respkv: {message}\n")
    sys.stderr.flush()


class Bucket:
    """The objects under one prefix. Methods are thread-safe, and raise `BackupError`.

    Once an outage has outlasted the retries, all requests fail at once, so that the other threads
    and the cleanup do not each wait again. It is no outage if the store answers other requests.
    """

    def __init__(self, settings: S3Settings) -> None:
        self.url = settings.url
        self.strips_quotes = False  # of the ETag in If-Match; the lease finds out what works
        self._settings = settings
        self._clients: dict[tuple[int, bool], obstore.store.S3Store] = {}
        self._sends_checksums = False  # only on demand, because some stores reject them
        self._has_contact = False
        self._answered_at = 0.0
        self._final_error = ""
        self._retrying: set[int] = set()  # threads
        self._mutex = threading.Lock()
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            os.environ[name] = os.environ[name].strip(PADDING)
            if not os.environ[name]:
                del os.environ[name]  # obstore would use the empty value

    def get(self, name: str, is_cleanup: bool = False) -> Stored | None:
        """Return an object, or None if the store says that it does not exist."""

        def download() -> Stored:
            result = self._client().get(name)
            etag = result.meta["e_tag"] or ""
            return Stored(bytes(result.bytes()), etag)

        with suppress(Missing):
            return self._request("read", name, download, is_cleanup=is_cleanup)
        return None

    def exists(self, name: str) -> bool:
        """Return whether an object exists. Unlike HEAD, GET explains its errors."""
        with suppress(Missing):
            self._request("read", name, lambda: self._client().get(name).meta)  # not the body
            return True
        return False

    def put(self, name: str, data: bytes) -> None:
        """Create or replace an object."""
        self._request("write", name, lambda: self._upload(name, data, "overwrite"))

    def put_if(
        self,
        name: str,
        data: bytes,
        etag: str | None,
        guard: Guard | None = None,
        is_cleanup: bool = False,
    ) -> str | None:
        """Write an object if it has this ETag, or, for None, does not exist; return the new ETag.

        Return None if the condition does not hold. The cause may be an earlier attempt of this very
        call, whose reply was lost.
        """
        if etag is not None and self.strips_quotes:
            etag = etag.strip('"')
        mode = "create" if etag is None else {"e_tag": etag}
        try:
            written = self._request(
                "write", name, lambda: self._upload(name, data, mode), guard, is_cleanup
            )
        except Conflict, Missing:
            return None
        if not written:
            raise BackupError(f"the store of {self.url} sends no ETags: {NO_CONDITIONAL_WRITES}")
        return written

    def delete(self, names: list[str], guard: Guard | None) -> None:
        """Delete up to 1,000 objects with one request."""
        self._request("delete from", "", lambda: self._client().delete(names), guard)

    def prefixes(self) -> list[str]:
        """Return the folders. Some stores include those that have become empty."""
        listing = self._request("list", "", lambda: self._client().list_with_delimiter())
        return list(listing["common_prefixes"])

    def names(self, folder: str, limit: int | None = None) -> list[str]:
        """Return the full names of a folder's objects; with `limit`, possibly only that many."""

        def collect() -> list[str]:
            names: list[str] = []
            for chunk in self._client().list(folder, chunk_size=limit or 1000):
                names += [each["path"] for each in chunk if each["path"] != folder]
                if limit and len(names) >= limit:
                    break
            return names

        return self._request("list", folder, collect)

    def _upload(self, name: str, data: bytes, mode: Any) -> str | None:
        seconds = UPLOAD_SECONDS * (1 + len(data) // UPLOAD_BYTES)
        client = self._client(seconds if len(data) > SMALL_BYTES else SILENCE_SECONDS)
        # An interrupted multipart upload would leave parts that no listing shows.
        return client.put(name, data, mode=mode, use_multipart=False)["e_tag"]

    def _client(self, silence_seconds: int = SILENCE_SECONDS) -> obstore.store.S3Store:
        variant = silence_seconds, self._sends_checksums
        if variant not in self._clients:
            settings = self._settings
            config: Any = {"conditional_put": "etag"}
            if self._sends_checksums:
                config["checksum_algorithm"] = "SHA256"
            if settings.endpoint:
                config["endpoint"] = settings.endpoint
            options: Any = {
                "allow_http": settings.endpoint.startswith("http://"),
                "read_timeout": f"{silence_seconds}s",
                "timeout": "1day",
            }
            if settings.ca_bundle:
                options["root_certificate"] = settings.ca_bundle
            self._clients[variant] = obstore.store.S3Store(
                settings.bucket,
                prefix=settings.prefix or None,
                config=config,
                client_options=options,
                retry_config={"max_retries": 0},
            )
        return self._clients[variant]

    def _request[Result](
        self,
        action: str,
        name: str,
        call: Callable[[], Result],
        guard: Guard | None = None,
        is_cleanup: bool = False,
    ) -> Result:
        """Return the result of `call`, which is repeated after transient failures."""
        is_cleanup = is_cleanup or isinstance(sys.exception(), KeyboardInterrupt)
        failed = f"cannot {action} {self.url}/{name}".rstrip("/")
        deadline = time.monotonic() + (OUTAGE_SECONDS if self._has_contact else FIRST_RETRY_SECONDS)
        pause, failed_at = 0.1, math.inf  # of the first failure
        must_retry = self._has_contact  # at least once: a pause of this process is no outage
        while not self._final_error:
            if guard is not None:
                guard()
            had_checksum = self._sends_checksums
            outcome = self._attempt(call, is_cleanup)
            if not isinstance(outcome, Failure):
                self._answered()
                return outcome
            failed_at = min(failed_at, time.monotonic())
            message = f"{failed}: {outcome.cause}; {outcome.advice}"
            if outcome.kind is Kind.NEEDS_CHECKSUM and not had_checksum:
                self._sends_checksums = True
                continue
            if outcome.kind in (Kind.PERMANENT, Kind.NEEDS_CHECKSUM):
                raise BackupError(message)
            if outcome.kind is not Kind.TRANSIENT:
                self._answered()
                raise Missing(message) if outcome.kind is Kind.MISSING else Conflict(message)
            if is_cleanup or (time.monotonic() > deadline and not must_retry):
                if not is_cleanup and self._answered_at > failed_at:
                    with self._mutex:
                        self._retrying.discard(threading.get_ident())
                    raise BackupError(message)
                self._final_error = message
                break
            self._begin_retrying(outcome)
            time.sleep(pause)
            pause, must_retry = min(2 * pause, 1.0), False
        raise BackupError(self._final_error)

    def _attempt[Result](self, call: Callable[[], Result], is_cleanup: bool) -> Result | Failure:
        """Run `call` on a thread of its own, because Ctrl-C cannot interrupt a call of obstore."""
        future: Future[Result] = Future()

        def run() -> None:
            try:
                future.set_result(call())
            except BaseException as error:
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        timeout = None if self._has_contact else FIRST_CONTACT_SECONDS
        if not wait([future], CLEANUP_SECONDS if is_cleanup else timeout).done:
            return timed_out(self._settings)
        try:
            return future.result()
        except (BaseError, OSError, ValueError) as error:
            return classify(error, self._settings)

    def _begin_retrying(self, failure: Failure) -> None:
        with self._mutex:
            if self._has_contact:
                if not self._retrying:
                    note(f"{failure.cause}; retrying for up to {OUTAGE_SECONDS} s")
                self._retrying.add(threading.get_ident())

    def _answered(self) -> None:
        with self._mutex:
            self._has_contact, self._answered_at = True, time.monotonic()
            if self._retrying == {threading.get_ident()}:
                note(f"{self._settings.server} is available again")
            self._retrying.discard(threading.get_ident())
