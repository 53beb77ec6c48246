"""S3 faults that a real server cannot produce on demand, and invalid settings."""

import hashlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.store import open_store, s3_bucket
from respkv.tools.backup.store.s3_settings import read_settings
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tools.backup.store.seaweedfs import SECRET, environment

URL = "s3://bucket/prefix"


class Handler(BaseHTTPRequestHandler):
    """GET and conditional PUT of S3. The server's `fault` may answer a PUT instead."""

    def do_GET(self):
        data = self.server.objects.get(self.name())
        if data is None:
            self.refuse(404, "NoSuchKey")
        else:
            self.reply(200, data, etag_of(data))

    def do_PUT(self):
        self.data = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.fault(self):
            return
        old = self.server.objects.get(self.name())
        if (self.headers["If-None-Match"] and old is not None) or (
            self.headers["If-Match"] not in (None, old is not None and etag_of(old))
        ):
            self.refuse(412, "PreconditionFailed")
        else:
            self.server.objects[self.name()] = self.data
            self.reply(200, b"", etag_of(self.data))

    def name(self):
        return self.path.removeprefix("/bucket/prefix/")

    def refuse(self, status, code, message="No."):
        self.reply(
            status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        )
        return True

    def reply(self, status, body, etag='""'):
        self.send_response(status)
        self.send_header("ETag", etag)
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def etag_of(data):
    return f'"{hashlib.sha256(data).hexdigest()}"'


@pytest.fixture(autouse=True)
def s3(monkeypatch):
    """A server in this process. The environment always has its address, and keys."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.objects, server.fault = {}, lambda _: False
        variables = environment(f"http://127.0.0.1:{server.server_port}")
        for name in os.environ.keys() - variables.keys():
            monkeypatch.delenv(name)
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("header", ["If-None-Match", "If-Match"])
def test_a_store_that_ignores_a_condition_is_named(s3, header):
    s3.fault = lambda request: request.headers.__delitem__(header)
    expected = f"ignores conditional writes .{header}"
    with pytest.raises(BackupError, match=expected), open_store(URL).lock():
        pass
    assert s3.objects == {"writer.lock": b""}


def demand_a_checksum(request):
    message = "Content-MD5 or x-amz-checksum- is required with Object Lock"
    has_checksum = "x-amz-checksum-sha256" in request.headers
    return not has_checksum and request.refuse(400, "InvalidRequest", message)


def demand_unquoted_etags(request):
    if etag := request.headers["If-Match"]:
        request.headers.replace_header("If-Match", f'"{etag}"')


@pytest.mark.parametrize("demand", [demand_a_checksum, demand_unquoted_etags])
def test_writers_adapt_to_the_store_and_release_their_lock(s3, demand):
    s3.fault = demand
    for data in (b"1", b"2"):
        store = open_store(URL)
        with store.lock():
            store.put("head", data)
        assert s3.objects == {"writer.lock": b"", "head": data}


def test_a_store_that_rejects_every_etag_is_named_by_the_first_writer(s3):
    s3.fault = lambda put: put.headers["If-Match"] and put.refuse(412, "PreconditionFailed")
    with pytest.raises(BackupError, match="rejects conditional writes"), open_store(URL).lock():
        pass


def test_an_object_that_the_store_keeps_failing_does_not_stop_the_others(s3, monkeypatch):
    monkeypatch.setattr(s3_bucket, "OUTAGE_SECONDS", 0)
    store, attempts = open_store(URL), []

    def fail_merged(request):
        if request.name() == "merged":
            attempts.append(store.exists("head"))  # as the capture does meanwhile
            return request.refuse(500, "InternalError")
        return False

    s3.fault = fail_merged
    store.put("head", b"1")
    with pytest.raises(BackupError, match="cannot write"):
        store.put("merged", b"")
    store.put("head", b"2")
    assert (attempts, s3.objects, store.exists("merged")) == ([True, True], {"head": b"2"}, False)


def test_credentials_may_come_from_a_file_that_an_editor_saved(s3, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "\ufeffname\r\n")
    logins = []
    s3.fault = lambda request: logins.append(request.headers["Authorization"])
    open_store(URL).put("head", b"1")
    assert "Credential=name/" in logins[0]


def test_a_conditional_write_whose_reply_was_lost_counts_as_done(s3):
    seen = set()

    def drop_first_reply(request):
        if request.name() in seen:
            return False
        seen.add(request.name())
        s3.objects[request.name()] = request.data
        return True

    s3.fault, store = drop_first_reply, open_store(URL)
    with store.lock():
        store.put("head", b"1")
        store.put("head", b"2")
    assert s3.objects == {"writer.lock": b"", "head": b"2"}


@pytest.mark.parametrize("name", ["head", "log-2"])
def test_a_delayed_write_does_not_replace_what_the_next_writer_stored(s3, name):
    arrived, resume = threading.Event(), threading.Event()

    def delay(request):
        if request.data == b"late":
            arrived.set()
            resume.wait(WAIT_TIMEOUT_SECONDS)

    s3.fault, first, second = delay, open_store(URL), open_store(URL)
    with first.lock(), ThreadPoolExecutor(1) as thread:
        first.put("head", b"1")
        first.put("head", b"2")
        late = thread.submit(first.put, name, b"late")
        assert arrived.wait(WAIT_TIMEOUT_SECONDS)
        del s3.objects["writer.lock"]  # instead of waiting until it expires
        with second.lock():
            second.put(name, b"successor")
            resume.set()
            with pytest.raises(BackupError, match="lost the lock"):
                late.result()
            with pytest.raises(BackupError, match="lost the lock"):
                first.delete([name])
    assert s3.objects[name] == b"successor"


@pytest.mark.parametrize(
    ("status", "code", "expected"),
    [
        (507, "XMinioStorageFull", "is full .*respkv backup prune"),
        (403, "QuotaExceeded", "is full .*raise the quota"),
        (400, "AuthorizationHeaderMalformed", "set AWS_REGION"),
        (404, "NoSuchBucket", "the bucket bucket does not exist"),
    ],
)
def test_a_refusal_is_explained_without_the_secret(s3, status, code, expected):
    s3.fault = lambda request: request.refuse(status, code, f"two\nlines {SECRET}")
    with pytest.raises(BackupError, match=f"^cannot write {URL}/head: .*{expected}.*$") as raised:
        open_store(URL).put("head", b"1")
    assert SECRET not in str(raised.value)


@pytest.mark.parametrize(
    ("url", "changes", "expected"),
    [
        (f"s3://id:{SECRET}@bucket", {}, "takes no credentials"),
        (f"s3://id:a/{SECRET}@bucket", {}, "takes no credentials"),
        (f"s3://bucket?key={SECRET}", {}, "takes no credentials"),
        ("s3://", {}, "no valid bucket name"),
        ("s3://bucket/a/../b", {}, "prefix"),
        (URL, {"AWS_ENDPOINT_URL": f"http://id:{SECRET}@127.0.0.1"}, "takes no credentials"),
        (URL, {"AWS_ENDPOINT_URL": "127.0.0.1:9000"}, "must be https://"),
        (URL, {"AWS_SECRET_ACCESS_KEY": f"{SECRET}\nmore"}, "line break"),
        (URL, {"AWS_SECRET_ACCESS_KEY": ""}, "AWS_SECRET_ACCESS_KEY is not set"),
        (URL, {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "set AWS_ACCESS_KEY_ID"),
    ],
)
def test_invalid_settings_are_refused_before_there_is_a_client(url, changes, expected):
    with pytest.raises(BackupError, match=expected) as raised:
        read_settings(url, os.environ | changes)
    assert SECRET not in str(raised.value)
