"""Configuration files are parsed as redis-server 7.0.15 parses them."""

import codecs
from pathlib import Path

import pytest
import redis

from respkv.base.config import Config, ConfigError, read_config
from respkv.base.config.tokenizer import to_bytes
from tests.fuzz.config_search import search
from tests.harness.process import ServerProcess


def read(tmp_path: Path, content: bytes) -> Config:
    file = tmp_path / "respkv.conf"
    file.write_bytes(content)
    return read_config(str(file), [])


def refusal(tmp_path: Path, content: bytes) -> str:
    with pytest.raises(ConfigError) as refused:
        read(tmp_path, content)
    return str(refused.value)


@pytest.mark.reference
def test_generated_lines_are_parsed_as_in_redis() -> None:
    """`python -m tests fuzz-config` tries more lines."""
    assert search(2_000, 7) is None


@pytest.mark.parametrize(
    ("argument", "password"),
    [
        (rb"pa\ss", rb"pa\ss"),
        (rb'"pa\x41s\ts"', b"paAs\ts"),
        (rb'"caf\xc3\xa9"', "café".encode()),
        (rb"'it\'s'", b"it's"),
        (b"foo#bar", b"foo#bar"),
        (rb'"p\xe4ss"', b"p\xe4ss"),
        (b"a\xc2\x85b\xe2\x80\xa8c", b"a\xc2\x85b\xe2\x80\xa8c"),
        (b"secret\r", b"secret"),
        (b'""', b""),
    ],
)
def test_a_password_is_the_bytes_that_redis_reads(
    tmp_path: Path, argument: bytes, password: bytes
) -> None:
    config = read(tmp_path, b"# caf\xc3\xa9\x0c hz 7\nrequirepass " + argument + b"\n")
    assert to_bytes(config["requirepass"]) == password
    assert config["hz"] == 10


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (b"requirepass", "the value is missing"),
        (b"requirepass my secret", "expected one value"),
        (b"requirepass secret # changed by Bob", "put comments on a line of their own"),
        (b'requirepass "secret"s', "unbalanced quotes, or no space after a closing quote"),
        (b"requirepass it's", "unbalanced quotes"),
        (b"maxmemory=100mb", "a space must separate"),
        (b"maxmemory: 100mb", "a space must separate"),
        (b"maxmemory\xc2\xa0100mb", "'maxmemory\\xa0100mb': a space must separate"),
        (b"maxmemroy 100mb", "'maxmemroy': unknown directive; did you mean 'maxmemory'?"),
        (b"maxmemory 100 mb", "expected one value"),
        (b"protected-mode true", "argument must be 'yes' or 'no'"),
        (b"save 900", "Invalid save parameters"),
        (b"save 900 1 # often", "Invalid save parameters"),
        (b"hz 10\0", "unexpected NUL byte"),
    ],
)
def test_lines_that_redis_refuses_are_refused_with_file_and_line_number(
    tmp_path: Path, line: bytes, message: str
) -> None:
    text = refusal(tmp_path, b"hz 9\n" + line + b"\n")
    assert f"{tmp_path}/respkv.conf line 2: " in text
    assert message in text
    assert "secret" not in text


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        (b"aclfile users.acl\nuser alice on", "move this line to the ACL file"),
        (b"user alice on\nuser alice off", "this user is already declared at"),
        (b"user alice on\nuser alice off", "respkv.conf line 1"),
        (b"user default on nopass ~* &* +@all\nrequirepass b", "remove one of the two"),
        (b'rename-command FLUSHALL ""', "restrict access with requirepass"),
        (b"replicaof 10.0.0.1 6379", "copy its data with respkv import"),
        (b"slaveof 10.0.0.1 6379", "copy its data with respkv import"),
        (b"loadmodule /x.so", "remove this line if nothing needs them"),
        (b"search.timeout 5", "remove this line if nothing needs them"),
        (b"min-replicas-to-write 1", "must be 0 in standalone mode"),
        (b"min-replicas-to-write 1\ncluster-peers a:1", "must be at most 0"),
        (b"min-replicas-to-write 2\ncluster-peers a:1 b:1 c:1", "must be at most 1"),
        (
            b"min-replicas-to-write 2\ncluster-enabled yes",
            "must be at most 1, the number of other nodes",
        ),
    ],
)
def test_unsupported_or_conflicting_safety_directives_are_refused_with_a_remedy(
    tmp_path: Path, line: bytes, remedy: str
) -> None:
    assert remedy in refusal(tmp_path, line)


def test_disabled_safety_directives_are_accepted(tmp_path: Path) -> None:
    config = read(
        tmp_path,
        b'aclfile ""\nreplicaof no one\ntls-port 0\ntls-cluster no\nmin-replicas-to-write 0\n'
        b"user default on nopass sanitize-payload ~* &* +@all\n",
    )
    assert config["requirepass"] == ""
    assert config.pop_warnings() == []


@pytest.mark.parametrize("nodes", [b"cluster-peers a:1 b:1 c:1", b"cluster-join a:1"])
def test_min_replicas_that_a_quorum_gives_is_accepted(tmp_path: Path, nodes: bytes) -> None:
    config = read(tmp_path, b"min-replicas-to-write 1\nmin-replicas-max-lag 10\n" + nodes)
    assert config["min-replicas-to-write"] == 1


def test_password_of_the_default_user_is_enforced(tmp_path: Path) -> None:
    hashed = b"2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"
    assert read(tmp_path, b"user default on >a ~* &* +@all")["requirepass"] == "a"
    written_by_redis = b'requirepass "x"\nuser default on #' + hashed + b" ~* &* +@all"
    assert read(tmp_path, written_by_redis)["requirepass"] == "x"


def test_repeated_directives_accumulate_or_the_last_wins(tmp_path: Path) -> None:
    config = read(
        tmp_path,
        b"save 7 7\nsave ''\nsave 900 1\nsave 300 10 60 10000\nMaxMemory 1mb\n\tmaxmemory\t2MB \r\n"
        b"client-output-buffer-limit normal 1 2 3\nclient-output-buffer-limit pubsub 4 5 6\n",
    )
    assert config.text("save") == "900 1 300 10 60 10000"
    assert config["maxmemory"] == 2 << 20
    limits = config.text("client-output-buffer-limit")
    assert limits == "normal 1 2 3 slave 268435456 67108864 60 pubsub 4 5 6"


def test_a_size_ends_at_a_zero_byte(tmp_path: Path) -> None:
    assert read(tmp_path, rb'maxmemory "2mb\x00b"')["maxmemory"] == 2 << 20


def test_files_are_included_where_redis_finds_them(tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d" / "1.conf").write_text("hz 20\nmaxclients 7\ninclude 'other file'")
    (tmp_path / "conf.d" / "2.conf").write_text("hz 30")
    (tmp_path / "other file").write_text("timeout 5")
    config = read(
        tmp_path, f"maxclients 9\ndir {tmp_path}\nINCLUDE conf.d/*.conf\ninclude none/*\n".encode()
    )
    assert (config["hz"], config["maxclients"], config["timeout"]) == (30, 7, 5)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("include {}/nowhere.conf", "nowhere.conf: No such file"),
        ("include {}/respkv.conf", "the file includes itself"),
        ("include {}/bad.conf", "bad.conf line 2: 'hz'"),
        ("include a b", "include takes one path"),
        ("include {}", "Is a directory"),
    ],
)
def test_unreadable_included_file_is_reported(tmp_path: Path, line: str, message: str) -> None:
    (tmp_path / "bad.conf").write_text("\nhz x")
    assert message in refusal(tmp_path, line.format(tmp_path).encode())


@pytest.mark.parametrize(
    "mark_and_encoding",
    [
        (b"", "utf-8"),
        (codecs.BOM_UTF8, "utf-8"),
    ],
    ids=str,
)
def test_utf_8_is_read_with_or_without_a_byte_order_mark(
    tmp_path: Path, mark_and_encoding: tuple[bytes, str]
) -> None:
    mark, encoding = mark_and_encoding
    config = read(tmp_path, mark + "# mine\r\nrequirepass пароль\r\nhz 7".encode(encoding))
    assert (config["requirepass"], config["hz"]) == ("пароль", 7)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("requirepass x\n".encode("utf-16-le"), "line 1: unexpected NUL byte; save the file as UTF-8"),
        ("requirepass x\n".encode("utf-16"), "line 1: unexpected NUL byte; save the file as UTF-8"),
        ("requirepass x\n".encode("utf-32"), "line 1: unexpected NUL byte; save the file as UTF-8"),
        (b"hz 7\nrequirepass p\xe4ss\n", "respkv.conf line 2: invalid UTF-8; save the file as UTF-8"),
        (b"# mine\rrequirepass x\r", "save the file with line feeds"),
    ],
)  # fmt: skip
def test_text_whose_encoding_would_hide_lines_is_refused(
    tmp_path: Path, content: bytes, message: str
) -> None:
    assert message in refusal(tmp_path, content)


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("“x”".encode(), "typographic quotes"),
        ("x\xa0".encode(), "Unicode spaces in it, which do not separate arguments"),
    ],
)
def test_suspicious_characters_cause_a_warning(
    tmp_path: Path, argument: bytes, message: str
) -> None:
    config = read(tmp_path, b"requirepass " + argument)
    assert to_bytes(config["requirepass"]) == argument
    (warning,) = config.pop_warnings()
    assert f"line 1: the value of 'requirepass' has {message}" in warning


def test_server_requires_the_password_from_its_file(tmp_path: Path) -> None:
    (tmp_path / "secrets").write_bytes(codecs.BOM_UTF8 + b'requirepass "\\xff\\\\ #\'"\r\n')
    file = tmp_path / "respkv.conf"
    file.write_text(f"include {tmp_path}/secrets\n")
    with ServerProcess(tmp_path / "data", str(file)) as server:
        with redis.Redis(port=server.port, password=b"\xff\\ #'") as client:
            assert client.ping()
        assert server.ask(b"DBSIZE") == b"-NOAUTH Authentication required.\r\n"


def test_the_modules_of_a_stock_configuration_only_cause_warnings(tmp_path: Path) -> None:
    names = b"rejson.so", b"redisearch.so MAXSEARCHRESULTS 10000", b"libjson.so", b"redisbloom.so"
    config = read(tmp_path, b"".join([b"loadmodule /opt/lib/%b\n" % name for name in names]))
    assert ["built in" in each for each in config.pop_warnings()] == [True] * 4
