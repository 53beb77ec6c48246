"""Configuration, ACL and TLS files of Redis 6, Redis 8 and Valkey 9 are read."""

import grp
import os
from contextlib import closing
from pathlib import Path

import pytest

import respkv.server.daemon.commands  # noqa: F401  (declares all commands)
from respkv.base.config import Config, ConfigError, read_config
from respkv.data.acl.file import parse_acl_file
from respkv.data.acl.user import hash_of
from respkv.server.node.acl.files import declared_users
from respkv.server.node.host.certificates import Certificates
from tests.data.commands.prose import decoded
from tests.data.commands.reference import REDIS_8, VALKEY, Reference
from tests.harness.certificates import Authority, openssl
from tests.harness.dev_cluster import respkv as run_respkv
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster


@pytest.mark.reference
def test_every_parameter_of_the_newer_servers_is_accepted(tmp_path: Path) -> None:
    for kind in VALKEY, REDIS_8:
        with closing(Reference(tmp_path, kind=kind)) as server:
            for name, value in decoded(server.call([b"CONFIG", b"GET", b"*"], 3)).items():
                Config().set(name.decode(), value.decode(), "CONFIG GET")


def test_import_mode_is_refused_unless_it_is_off() -> None:
    Config().set("import-mode", "NO", "line 1")
    with pytest.raises(ConfigError, match="keys would expire"):
        Config().set("import-mode", "yes", "line 1")


@pytest.mark.parametrize(
    ("line", "warns"),
    [
        ("repl-throttling-enabled no", False),
        ('backupdirname "backupdir"', False),
        ('tls-groups ""', False),
        ("cluster-bus-port-protected-mode no", False),
        ("repl-compression zstd", True),
        ("hash-min-template-entries 4", True),
        ("tls-alt-key-file-pass secret", True),
        ("search-max-aggregate-results 10", True),
        ("rdbcompression LZ4", True),
        ("cluster-slave-no-failover if-empty", True),
        ("notify-keyspace-events Kpg", True),
    ],
)
def test_harmless_lines_of_valkey_9_2_and_redis_8_12(
    tmp_path: Path, line: str, warns: bool
) -> None:
    (tmp_path / "conf").write_text(line)
    warnings = read_config(str(tmp_path / "conf"), []).pop_warnings()
    assert bool(warnings) == warns
    assert "secret" not in str(warnings)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("preload-file rdb:/restore/dump.rdb", "respkv import"),
        ("tls-expected-peer-name node.example.com", "cluster-secret-file"),
        ("tls-groups X25519", "OPENSSL_CONF"),
        ("json-auto-create-deep-paths yes", "each level"),
        ("loadmodule /lib/rejson.so json-auto-create-deep-paths yes", "each level"),
        ("role reader ~* +@read", "give each user"),
        ("cluster-bus-port-protected-mode yes", "cluster-secret-file"),
    ],
)
def test_a_protection_is_not_ignored(tmp_path: Path, line: str, advice: str) -> None:
    (tmp_path / "conf").write_text(line)
    with pytest.raises(ConfigError, match=f"line 1: .*{advice}"):
        read_config(str(tmp_path / "conf"), [])


def test_a_mandatory_secret_protects_the_bus() -> None:
    flags = [("cluster-bus-port-protected-mode", "yes"), ("cluster-secret", "s")]
    assert not read_config(None, flags).pop_warnings()
    with pytest.raises(ConfigError, match="cluster-secret-optional"):
        read_config(None, [*flags, ("cluster-secret-optional", "yes")])


@pytest.mark.system
def test_the_unix_socket_gets_its_group_or_the_server_stops(tmp_path: Path) -> None:
    usable = [each for each in grp.getgrall() if not os.getuid() or each.gr_gid in os.getgroups()]
    group, path = (usable or [grp.getgrgid(os.getgid())])[-1], tmp_path / "s"
    options = "--unixsocket", str(path), "--unixsocketgroup"
    with ServerProcess(tmp_path / "data", *options, group.gr_name):
        assert path.stat().st_gid == group.gr_gid
    place = "--port", "0", "--dir", str(tmp_path / "data")
    done = run_respkv("server", *place, *options, "no-such-group")
    assert done.returncode == 1
    assert "choose another --unixsocketgroup" in done.stderr


def test_newer_values_get_a_substitute_and_a_warning(tmp_path: Path) -> None:
    file = tmp_path / "valkey.conf"
    file.write_text(
        "maxmemory-policy allkeys-lrm\nnotify-keyspace-events ExoS\nshutdown-on-sigterm safe now\n"
        "commandlog-execution-slower-than 5\nuser default on >secret ~* &* alldbs +@all\n"
    )
    config = read_config(str(file), [])
    names = "maxmemory-policy", "notify-keyspace-events", "slowlog-log-slower-than", "requirepass"
    assert [config[name] for name in names] == ["allkeys-lru", "xE", 5, "secret"]
    assert "line 1: 'maxmemory-policy allkeys-lrm' is not supported" in config.pop_warnings()[0]
    assert read_config(None, [("maxmemory-samples", "100")])["maxmemory-samples"] == 64


def test_the_help_lists_the_directives_without_effect() -> None:
    listed = run_respkv("server", "--help").stdout.splitlines()[-1].split()
    assert {"hz", "locale-collate", "lookahead"} <= set(listed)
    assert "maxmemory" not in listed


@pytest.mark.parametrize(
    "line",
    [
        b"user\ta\ton\t>pw\t~k\t+get\t(+set)",
        b"user a on >pw\t~k +get (+set)  # not +del",
        b"user a on >pw ~k alldbs +get (alldbs +set)",
        b"user a on >pw ~k +get +@cuckoo -TS.GET +stralgo (+set -@array)",
        b"user a on >pw resetroles ~k +get +@pathhash -bless|set +acl|digest (+set -zmove)",
    ],
)
def test_spellings_of_one_user(line: bytes) -> None:
    file = parse_acl_file(b"users", line)
    assert not file.errors
    assert file.rules == parse_acl_file(b"users", b"user a on >pw ~k +get (+set)").rules


def test_a_password_may_contain_a_tab() -> None:
    assert hash_of(b"p\tw") in parse_acl_file(b"users", b"user a >p\tw on").rules[b"a"]


@pytest.mark.parametrize(
    ("rule", "cause"),
    [
        (b"db=1", b"databases"),
        (b"role=reader", b"roles are not supported"),
        (b"on\nrole reader +get", b"users:2: ACL roles are not supported"),
        (b"#ours", b"comment"),
        (b"-flushal", b"Unknown"),
        ("on\xa0+get".encode(), b"Unicode"),
    ],
)
def test_an_invalid_rule_is_explained(rule: bytes, cause: bytes) -> None:
    assert cause in parse_acl_file(b"users", b"user a " + rule).errors


@pytest.mark.parametrize(
    ("rules", "cause"),
    [
        (
            ">open sesame +get",
            "Word 5 of the line is not a valid rule. If it is a part of the pass",
        ),
        (">open -sesame +sesame", "Word 5 of the line is not a valid rule. If it is a part of the"),
        ("(+get ~k) sesame", "Word 6 of the line is not a valid rule. A password begins with >"),
        ("(+get >sesame)", "A selector in parentheses has an invalid rule"),
    ],
)
@pytest.mark.parametrize("is_acl_file", [False, True])
def test_a_stray_word_is_located_but_not_shown(
    tmp_path: Path, rules: str, cause: str, is_acl_file: bool
) -> None:
    file = tmp_path / "file"
    file.write_text(f"\nuser default on {rules}\n")
    config = (
        read_config(None, [("aclfile", str(file))]) if is_acl_file else read_config(str(file), [])
    )
    with pytest.raises(ConfigError, match=f"file(:| line )2: .*{cause}") as refusal:
        declared_users(config)
    assert "sesame" not in str(refusal.value).replace(str(file), "")


def test_acl_pubsub_default_applies_to_new_users_without_channel_rules() -> None:
    rules = parse_acl_file(b"users", b"user a (+get)\nuser b &x\nuser c resetchannels", True).rules
    assert [each.count(b"&*") for each in rules.values()] == [2, 0, 0]
    with SimulatedReplicatedCluster() as cluster:
        node = cluster.followers()[0]
        node.pipeline("ACL SETUSER a", "ACL SETUSER b", "CONFIG SET acl-pubsub-default allchannels")
        node.pipeline("ACL SETUSER a on", "ACL SETUSER b reset", "ACL SETUSER c")
        assert [b"&*" in line for line in node.call("ACL", "LIST")[:3]] == [False, True, True]


def test_tls_files_are_found_in_dir_and_an_authority_may_be_marked_trusted(tmp_path: Path) -> None:
    certificate, key, *_ = map(Path, Authority(tmp_path).issue("node"))
    openssl("x509", "-in", certificate, "-addtrust", "clientAuth", "-out", tmp_path / "trusted.pem")
    options = {"dir": str(tmp_path), "tls-port": "1", "tls-ca-cert-file": "trusted.pem"}
    options |= {"tls-cert-file": certificate.name, "tls-key-file": key.name}
    certificates = Certificates(read_config(None, list(options.items())))
    certificates.read()
    assert certificates.expiries["tls-ca-cert-file"] == certificates.expiries["tls-cert-file"]
