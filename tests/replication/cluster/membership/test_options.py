"""Cluster options: accepted values, and the error messages for invalid ones."""

import pytest

from respkv.base.config import Config, ConfigError


def config_with(name: str, text: str) -> Config:
    config = Config()
    config.set(name, text, "here")
    return config


@pytest.mark.parametrize(
    ("text", "peers", "shown"),
    [
        ("", (), ""),
        ("a:1", (("a", 1),), "a:1"),
        ("a:1,b:2, c:3 d:4", (("a", 1), ("b", 2), ("c", 3), ("d", 4)), "a:1,b:2,c:3,d:4"),
        ("[::1]:7000,n-1.example:7001", (("::1", 7000), ("n-1.example", 7001)), "[::1]:7000,n-1.example:7001"),
    ],
)  # fmt: skip
def test_peers(text: str, peers: object, shown: str) -> None:
    config = config_with("cluster-peers", text)
    assert (config["cluster-peers"], config.text("cluster-peers")) == (peers, shown)
    assert config_with("cluster-peers", shown)["cluster-peers"] == peers


@pytest.mark.parametrize(
    ("text", "ports", "announced"),
    [
        ("", [], []),
        ("7001 localhost:7001", [7001], [("localhost", 7001)]),
        ("7001 n-1.example:1 7002 [::1]:2", [7001, 7002], [("n-1.example", 1), ("::1", 2)]),
    ],
)
def test_client_listeners(text: str, ports: object, announced: object) -> None:
    config = config_with("client-listener", text)
    listeners = config["client-listener"]
    assert (listeners.ports, listeners.announced) == (ports, announced)
    assert config.text("client-listener") == text


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("client-listener", "7001", "expected a port to listen on and the host:port to advertise"),
        ("client-listener", "localhost:7001 7001", "such as 7001 localhost:7001"),
        ("client-listener", "0 localhost:7001", "such as 7001 localhost:7001"),
        ("client-listener", "7001 localhost", "'localhost' is not of the form host:port"),
        ("client-listener", "7001 localhost:65536", "'localhost:65536' is not of the form"),
        ("client-listener", "7001 ::1:7001", "an IPv6 address needs brackets, as in [::1]"),
        ("client-listener", "7001 a,b:7001", "argument must be an address"),
        ("client-listener", "7001 a:1 7001 b:1", "7001 is listed twice"),
        ("cluster-peers", "a", "'a' is not of the form host:port"),
        ("cluster-peers", ":1", "':1' is not of the form host:port"),
        ("cluster-peers", "a:0", "'a:0' is not of the form host:port"),
        ("cluster-peers", "a:65536", "'a:65536' is not of the form host:port"),
        ("cluster-peers", "a:1,b:2,a:1", "an address is listed twice"),
        ("cluster-partitions", "1025", "argument must be at most 1024, or a power of two"),
        ("cluster-announce-hostname", "two words", "Hostnames may only contain alphanumeric "),
        ("cluster-announce-hostname", "h" * 256, "Hostnames must be less than 256 characters"),
        ("cluster-announce-ip", "1.2.3.4 master", "argument must be an address"),
        ("cluster-enabled", "maybe", "argument must be 'yes' or 'no'"),
    ],
)
def test_refusals(name: str, text: str, why: str) -> None:
    with pytest.raises(ConfigError) as refused:
        config_with(name, text)
    assert why in str(refused.value)


def test_ignored_redis_directives_are_accepted_with_a_warning() -> None:
    config = Config()
    for name, text in (("cluster-require-full-coverage", "no"), ("cluster-migration-barrier", "1")):
        config.set(name, text, "here")
    assert config.pop_warnings() == [
        "these options are ignored: cluster-require-full-coverage"  # the other is the default
    ]


def test_cluster_node_timeout_is_stored_and_logged_once_as_ignored() -> None:
    """The election timeout is 600 to 1,200 ms by default, whatever this option says."""
    config = Config()
    for text in ("15000", "5000"):
        config.set("cluster-node-timeout", text, "here")
    assert config.text("cluster-node-timeout") == "5000"
    assert config.pop_warnings() == ["these options are ignored: cluster-node-timeout"]
    config.set("cluster-node-timeout", "6000", "here")
    assert config.pop_warnings() == []
