"""CONFIG for every parameter: names, ranges and errors are those of Valkey or of Redis."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from respkv.base.config import Config, ConfigError, read_config
from respkv.base.config.ignored_directives import IGNORED
from respkv.base.config.options import ALIASES, OPTIONS
from respkv.base.config.rewrite import rewritten
from respkv.base.config.secrets import SECRETS
from respkv.base.config.tokenizer import to_text
from respkv.data.wire.reply import encode
from tests.data.commands.reference import REDIS_8, VALKEY, Reference
from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

VALUES = (
    b"x", b"", b"-1", b"0", b"1", b"01", b"-0", b"+1", b"2", b"63", b"100", b"101", b"1000",
    b"1001", b"65535", b"65536", b"2147483647", b"2147483648", b"4294967296", b"-2147483649",
    b"9223372036854775807", b"9223372036854775808", b"99999999999999999999", b"1kb", b"2MB",
    b"9" * 5_000, b"-" + b"9" * 5_000, b"9" * 127, b"9" * 128 + b"gb", b"9" * 5_000 + b"%",
    b"1.5gb", b"3g", b"7b", b"1kkb", b"10%", b"101%", b"-5%", b"yes", b"YES", b"no", b"always",
    b"a b", b"900 1", b"900 1 300", b"900 1 300 10", b"0 1", b"900 -1", b"KEA", b"nxKt",
    b"KQ", b"0 0", b"0 200 800", b"3000 1 2", b"50 99.9", b"50 101", b"{title}", b"{x}",
    b"AKEn", b"nothing", b"C", b"64", b"65",
)  # fmt: skip

# Setting these would break the test, or behaves differently in respkv by design.
NOT_COMPARED = {
    "port", "bind", "unixsocket", "unixsocketperm", "logfile", "requirepass", "maxclients",
    "cluster-announce-ip", "client-output-buffer-limit",
    "activedefrag", "oom-score-adj", "replicaof", "tls-port", "dir",
    "maxmemory-clients", "min-replicas-to-write",
}  # fmt: skip
# Redis accepts these, and then fails to apply them because no TLS files are configured.
TLS = {name for name in OPTIONS if name.startswith("tls-")}


Servers = tuple[BytesClient, BytesClient, BytesClient]


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    """Connections to Valkey, Redis and respkv."""
    with contextlib.ExitStack() as stack:
        paths = []
        for kind in VALKEY, REDIS_8:
            directory = tmp_path_factory.mktemp(kind)
            stack.callback(Reference(directory, kind=kind).close)
            paths.append(directory / "redis.sock")
        paths.append(directory / "ours.sock")
        stack.enter_context(ServerProcess(directory / "data", "--unixsocket", str(paths[-1])))
        yield tuple(stack.enter_context(contextlib.closing(BytesClient(path))) for path in paths)


def values_of(server: BytesClient, *patterns: bytes) -> dict[bytes, bytes]:
    """Return the reply of CONFIG GET."""
    words = server.call([b"CONFIG", b"GET", *patterns]).split(b"\r\n")
    return dict(zip(words[2::4], words[4::4], strict=True))


def common_names(servers: Servers) -> set[bytes]:
    """Return the parameters that both references have, also those that no pattern matches."""
    named = [name.encode() for name in (*OPTIONS, *ALIASES, *IGNORED)]
    valkeys, redises = (values_of(server, b"*", *named) for server in servers[:2])
    return valkeys.keys() & redises.keys()


def test_every_parameter_of_both_references_is_known(servers: Servers) -> None:
    names = common_names(servers)
    assert names - values_of(servers[2], *names).keys() == set()


@pytest.mark.parametrize(
    "pattern",
    [
        b"h?", b"H*", b"[hg]z", b"[^a-g]z", b"[!h]z", b"[h", b"h[z", b"hz*", b"\\h*", b"*[]", b"", b"*delay",
        b"*[" + b"m" * 30_000, b"h" + b"[" * 30_000, b"*" * 30_000,
    ],
)  # fmt: skip
def test_a_pattern_matches_the_same_parameters(servers: Servers, pattern: bytes) -> None:
    names = common_names(servers)
    *theirs, ours = (values_of(server, pattern).keys() & names for server in servers)
    assert theirs[0] & theirs[1] <= ours <= theirs[0] | theirs[1]


# These defaults differ because the log is always on and synced, or because the test sets them.
OTHER_DEFAULTS = {
    b"appendfsync", b"appendonly", b"bind", b"dir", b"enable-debug-command", b"port", b"save",
    b"unixsocket", b"unixsocketperm",
    b"disable-thp",  # respkv does not fork, so huge pages do no harm
}  # fmt: skip


def test_each_default_is_that_of_a_reference(servers: Servers) -> None:
    names = common_names(servers) - OTHER_DEFAULTS
    valkeys, redises, ours = (values_of(server, *names) for server in servers)
    assert {name for name in names if ours[name] not in (valkeys[name], redises[name])} == set()


def test_the_same_parameters_are_immutable(servers: Servers) -> None:
    for name in common_names(servers):
        *theirs, ours = (
            b"can't set" in server.call([b"CONFIG", b"SET", name, values_of(server, name)[name]])
            for server in servers
        )
        assert ours in theirs, name


@pytest.mark.parametrize("name", sorted({*OPTIONS, *ALIASES}))
def test_a_parameter_accepts_and_refuses_the_same_values(servers: Servers, name: str) -> None:
    known = name.encode()
    before = [values_of(server, known) for server in servers]
    assert before[-1]
    if not all(before) or ALIASES.get(name, name) in NOT_COMPARED or name in TLS:
        return
    for text in VALUES:
        *theirs, ours = (
            (reply, reply == b"+OK\r\n" and values_of(server, known))
            for server in servers
            for reply in [server.call([b"CONFIG", b"SET", known, text])]
        )
        assert ours in theirs, text
    for server, values in zip(servers, before, strict=True):
        server.call([b"CONFIG", b"SET", known, values[known]])


@pytest.mark.parametrize(
    "line",
    [
        "SET hash-max-ziplist-entries 3 zset-max-ziplist-value 9",
        "SET hash-max-ziplist-entries 3 hash-max-listpack-entries 4",
        "SET hash-max-ziplist-entries 5 HASH-MAX-ZIPLIST-ENTRIES 6",
        "SET hash-max-listpack-entries 7 hz x",
        "SET slave-priority x replica-priority 1",
        "SET hz 20 appendfsync sometimes",
        "SET dbfilename other.rdb",
        "SET hz 20 dir /tmp nosuch 1",
        "SET hz 20 io-threads 2",
        "SET hz 20 hz",
        "GET hash-max-*",
        "GET lua-time-limit busy-reply-threshold",
        "GET slave-*",
        "GET hz",
    ],
)
def test_several_parameters_change_together_or_not_at_all(servers: Servers, line: str) -> None:
    argv = [b"CONFIG", *line.encode().split()]
    names = b"hz", b"hash-max-listpack-entries", b"zset-max-listpack-value"
    *theirs, ours = (
        (sorted(server.call(argv).split(b"\r\n")), values_of(server, *names)) for server in servers
    )
    assert ours in theirs


def test_loglevel_nothing_silences_warnings(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, redis.Redis(port=server.port) as client:
        client.config_set("loglevel", "nothing")
        client.config_set("hz", 20)
        client.config_set("loglevel", "warning")
        client.config_set("locale-collate", "C")
    assert "are ignored: locale-collate" in server.log.read_text()
    assert "are ignored: hz" not in server.log.read_text()


def test_ignored_options_are_logged_once(tmp_path: Path) -> None:
    file = tmp_path / "respkv.conf"
    log = tmp_path / "log"
    file.write_text(f"slave-priority 7\nlogfile {log}\n")
    with (
        ServerProcess(tmp_path / "data", str(file)) as server,
        redis.Redis(port=server.port, single_connection_client=True) as client,
    ):
        client.config_set("hz", 20)
        client.config_set("hz", 30, "replica-priority", 8)
        client.config_set("maxmemory-samples", 6)
        client.config_set("save", "60 1", "appendonly", "no")
        client.execute_command("CONFIG REWRITE")
    prefix = "these options are ignored: "
    logged = [line.partition(prefix)[2] for line in log.read_text().splitlines() if prefix in line]
    assert logged == ["replica-priority", "hz", "save, appendonly"]
    lines = file.read_text().splitlines()
    assert lines[0] == "replica-priority 8"
    assert {"hz 30", "maxmemory-samples 6"} <= set(lines)


def test_encodings_follow_their_thresholds_before_and_after_a_restart(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with (
        ServerProcess(data) as server,
        redis.Redis(port=server.port, decode_responses=True) as client,
    ):
        client.hset("h", mapping={str(field): "v" for field in range(5)})
        assert client.object("encoding", "h") == "listpack"
        client.config_set("hash-max-ziplist-entries", 4)
        assert client.object("encoding", "h") == "hashtable"
    with (
        ServerProcess(data, "--hash-max-listpack-entries", "4") as server,
        redis.Redis(port=server.port, decode_responses=True) as client,
    ):
        assert client.object("encoding", "h") == "hashtable"
        client.config_set("hash-max-listpack-entries", 5)
        assert client.object("encoding", "h") == "listpack"


def test_appendfsync_changes_while_the_server_runs(tmp_path: Path) -> None:
    with (
        ServerProcess(tmp_path / "data") as server,
        redis.Redis(port=server.port, decode_responses=True) as client,
    ):
        for policy in ("everysec", "always", "no", "always"):
            client.config_set("appendfsync", policy)
            assert client.info("respkv")["appendfsync"] == policy
            for number in range(20):
                client.set(f"{policy}:{number}", number)
    with (
        ServerProcess(tmp_path / "data") as server,
        redis.Redis(port=server.port, decode_responses=True) as client,
    ):
        assert client.dbsize() == 60


SPECIAL_VALUES = [
    b"a\nb", b"a\r\nhz 499", b"\n", b"a b", b" a  b ", b"'", b'"', b'a "b" c', b"\\", b"\\n", b"a\\",
    b"#a", b"a\tb", b"\0", b"a\0b", b"\xff\xfe", b"\xc3\xa4", b"a\xc2\x85b", b"\xe2\x80\xa8", b"\x0b\x0c\x1c",
    b"\\x41", b"%s{}$HOME", b"x" * 100_000, bytes(range(256)),
]  # fmt: skip


def test_every_value_survives_config_rewrite(tmp_path: Path) -> None:
    names = ["masterauth", "masteruser", "bind-source-addr", "replica-announce-ip", "tls-ciphers"]
    file = tmp_path / "respkv.conf"
    comment = "# a comment \u2028 of one line\nhz 20\n"
    file.write_text(comment + 'masteruser "old"\n')
    socket = tmp_path / "ours.sock"
    options = ("--enable-protected-configs", "yes", "--unixsocket", str(socket))
    server = ServerProcess(tmp_path / "data", str(file), *options)
    for at in range(0, len(SPECIAL_VALUES), len(names)):
        wanted = [
            (name.encode(), text if name == "masterauth" else text.partition(b"\0")[0])
            for name, text in zip(names, SPECIAL_VALUES[at:], strict=False)
        ]
        with server:
            client = BytesClient(socket)
            for name, text in wanted:
                assert client.call([b"CONFIG", b"SET", name, text]) == b"+OK\r\n"
            assert client.call([b"CONFIG", b"REWRITE"]) == b"+OK\r\n"
            client.close()
        with server:
            client = BytesClient(socket)
            for name, text in [*wanted, (b"hz", b"20")]:
                assert client.call([b"CONFIG", b"GET", name]) == encode([name, text], 2)
            client.close()
    assert file.read_text().startswith(comment + "masteruser ")


def test_every_accepted_value_can_be_read_back_from_a_rewritten_file(tmp_path: Path) -> None:
    file = tmp_path / "respkv.conf"
    for text in (*VALUES, *SPECIAL_VALUES, b"normal 1mb 1kb 5", b"10.0.0.1:1 [::1]:2"):
        config = Config()
        # These options open the named file
        for name in OPTIONS.keys() - {f"{secret}-file" for secret in SECRETS}:
            with contextlib.suppress(ConfigError):
                config.set(name, to_text(text), "here")
        # CONFIG SET refuses more replicas than exist
        config.set("min-replicas-to-write", "0", "here")
        file.write_bytes(rewritten(config, b"# mine\nhz 9\nHZ 10\nsave 7 7"))
        again = read_config(str(file), [])
        assert os.path.abspath(again["dir"]) == os.path.abspath(config["dir"])
        config.set("dir", again["dir"], "here")
        assert [again.text(name) for name in OPTIONS] == [config.text(name) for name in OPTIONS]


def test_a_password_may_be_any_bytes(tmp_path: Path) -> None:
    password = bytes(range(1, 256))
    with ServerProcess(tmp_path / "data") as server:
        with redis.Redis(port=server.port, single_connection_client=True) as client:
            client.config_set("requirepass", password)
        with redis.Redis(port=server.port, password=password) as client:
            assert client.ping()
        with (
            redis.Redis(port=server.port, password=password[:-1] + b"\xfe") as client,
            pytest.raises(redis.AuthenticationError),
        ):
            client.ping()


@pytest.mark.parametrize("address", ["a\0b", "a" * 70 + ".example", "a..b", "\xff"])
def test_an_invalid_bind_address_leaves_the_server_listening(
    servers: Servers, address: str
) -> None:
    reply = servers[2].call([b"CONFIG", b"SET", b"bind", address.encode("latin-1")])
    assert b"Failed to bind to specified addresses" in reply
    port = int(servers[2].call([b"CONFIG", b"GET", b"port"]).split(b"\r\n")[4])
    with redis.Redis(port=port) as client:
        assert client.ping()


def test_connections_are_accepted_with_any_tcp_keepalive(servers: Servers) -> None:
    """Linux allows at most 32,767 seconds; Redis and respkv accept larger values."""
    for server in servers:
        port = int(server.call([b"CONFIG", b"GET", b"port"]).split(b"\r\n")[4])
        for seconds in (b"32767", b"32768", b"2147483647", b"0", b"300"):
            assert server.call([b"CONFIG", b"SET", b"tcp-keepalive", seconds]) == b"+OK\r\n"
            if port:
                with redis.Redis(port=port) as client:
                    assert client.ping()
