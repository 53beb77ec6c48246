"""What a connection keeps through a move: logins, settings, transactions and subscriptions."""

from contextlib import suppress
from hashlib import sha1

import pytest

from respkv.proxy import client_socket, frames, monitoring
from tests.harness.simulated import SimulatedServer
from tests.proxy.simulated import SimulatedProxy, drop_link, lose_replies, texts

INVALIDATE_ALL = [b"invalidate", None]
TOO_MUCH = "ERR the command was not run: over 1 GiB of the client's input is waiting"


def test_the_login_and_the_settings_are_restored(server, proxy) -> None:
    server.nodes[0].pipeline("ACL SETUSER app on >pw ~* +@all -client|setname")
    client = proxy.client(
        "HELLO 3 AUTH app pw SETNAME me", "SELECT 2", "CLIENT NO-EVICT on", "CLIENT NO-TOUCH on",
        "CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO LIB-VER 1",
    )  # fmt: skip

    def settings() -> list[bytes]:
        names = (b"name=", b"db=", b"flags=", b"user=", b"resp=", b"lib-")
        return [each for each in client.call("CLIENT", "INFO").split() if each.startswith(names)]

    before = settings()
    drop_link(proxy)
    assert settings() == before
    assert client.call("RESET") == b"RESET"
    before = settings()
    drop_link(proxy)
    assert settings() == before
    assert proxy.client().call("ACL", "WHOAMI") == b"default"


def test_a_replaced_password_does_not_survive_a_move(server, proxy) -> None:
    server.nodes[0].pipeline("ACL SETUSER app on >pw ~* +@all")
    client = proxy.client("AUTH app pw")
    drop_link(proxy)
    server.nodes[0].pipeline("ACL SETUSER app <pw >new")
    assert "was not run: WRONGPASS" in str(client.call("SET", "k", "v"))
    assert (client.reply(), server.nodes[0].call("GET", "k")) == ("closed", None)


def test_a_client_of_another_host_is_not_local(server, proxy) -> None:
    assert proxy.client().call("PING") == b"PONG"
    assert "DENIED" in str(proxy.client(address="192.0.2.7").call("PING"))


def test_a_long_request_needs_a_login(server, proxy) -> None:
    value = b"x" * 600_000
    request = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$600000\r\n" + value + b"\r\n"

    def send_in_parts(client) -> None:
        for at in range(0, len(request), 100_000):
            client.send_bytes(request[at : at + 100_000])

    send_in_parts(client := proxy.client())
    assert client.reply() == b"OK"
    server.nodes[0].call("CONFIG", "SET", "requirepass", "pw")
    send_in_parts(client := proxy.client())
    assert texts(client.replies(2)) == ["ERR Protocol error: unauthenticated bulk length", "closed"]
    client = proxy.client()
    client.send_all("MONITOR", "AUTH pw")
    send_in_parts(client)
    assert texts(client.replies(3)) == ["NOAUTH Authentication required.", b"OK", b"OK"]


def test_a_protocol_error_follows_the_earlier_replies(proxy) -> None:
    client = proxy.client()
    client.send_bytes(b"INCR n\r\n*1\r\n$x\r\nINCR n\r\n")
    assert texts(client.replies(3)) == [1, "ERR Protocol error: invalid bulk length", "closed"]


def test_an_http_request_runs_nothing(server, proxy) -> None:
    client = proxy.client()
    client.send_bytes(b"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET k v\r\n")
    assert (client.reply(), server.nodes[0].call("GET", "k")) == ("closed", None)


def test_an_open_transaction_is_queued_again(proxy) -> None:
    client = proxy.client("MULTI", "INCR n", "BLPOP l 0")
    drop_link(proxy)
    assert client.pipeline("INCR n", "EXEC") == [b"QUEUED", [1, None, 2]]
    client.pipeline("MULTI", "INCR n", "NOSUCH")
    drop_link(proxy)
    assert str(client.call("EXEC")).startswith("EXECABORT")


@pytest.mark.parametrize("last", ["EXEC", "EXEC IFEQ n 1"])
@pytest.mark.parametrize("queued", ["INCR n", "GET n"])
def test_exec_returns_null_after_its_watch_was_lost(server, proxy, queued, last) -> None:
    client = proxy.client("SET n 1", "WATCH n")
    drop_link(proxy)
    replies = client.pipeline("MULTI", queued, last, "MULTI", "INCR n", "EXEC")
    assert replies == [b"OK", b"QUEUED", None, b"OK", b"QUEUED", [2]]


def test_a_watched_transaction_that_has_run_gets_its_reply(proxy) -> None:
    client = proxy.client("WATCH n", "MULTI", "INCR n")
    lose_replies(proxy, client, "EXEC")
    assert client.reply() == [1]
    assert client.pipeline("MULTI", "INCR n", "EXEC")[-1] == [2]


def test_commands_behind_a_refused_multi_are_not_resent(server, proxy) -> None:
    server.nodes[0].pipeline("ACL SETUSER app on >pw ~* +@all -multi")
    client = proxy.client("AUTH app pw")
    lose_replies(proxy, client, "MULTI", "INCR n", "EXEC")
    assert all("is unknown" in each for each in texts(client.replies(3)))
    assert server.nodes[0].call("GET", "n") == b"1"


def test_a_read_is_not_repeated_after_a_later_write(server, proxy) -> None:
    client = proxy.client("MSET balance 1 lock me")
    lose_replies(proxy, client, "GET balance", "DEL lock")
    while not proxy.link.is_dropping:
        server.advance(0.001)
    server.nodes[0].call("SET", "balance", "2")
    assert client.replies(2) == [b"1", 1]


def test_a_script_that_has_run_needs_no_source(server, proxy) -> None:
    client = proxy.client()
    sha = client.call("SCRIPT", "LOAD", "return redis.call('INCR', 'n')")
    lose_replies(proxy, client, ["EVALSHA", sha, "0"])
    while not proxy.link.is_dropping:
        server.advance(0.001)
    server.nodes[0].call("SCRIPT", "FLUSH")
    assert client.reply() == 1


def test_a_reply_that_was_too_large_to_keep_affects_no_other(server, proxy) -> None:
    client = proxy.client("SETRANGE big 3000000 x")
    lose_replies(proxy, client, "INCR n", "GET big", "INCR n", "STRLEN big")
    first, lost, *rest = client.replies(4)
    assert (first, str(lost).split()[0], rest) == (1, "ONCEREPLY", [2, 3000001])


def test_many_large_reads_before_a_write_are_not_logged(server, proxy) -> None:
    client = proxy.client("SETRANGE big 20000 x")
    lose_replies(proxy, client, *["GET big"] * 100, "INCR n")
    *values, number = client.replies(101)
    assert ({len(each) for each in values}, number) == ({20001}, 1)
    assert proxy.link.sent.count(b"RESPKV.ONCE") == 1


def test_publish_and_ping_do_not_end_a_batch(server, proxy) -> None:
    client = proxy.client("PING")
    server.nodes[0].pause()
    client.send_all("INCR n", "PUBLISH c m", "PING", "INCR n")
    server.advance(0.01)
    assert proxy.link.sent.count(b"INCR") == 2


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_subscriber_gets_messages_and_is_closed_at_a_move(server, proxy, protocol) -> None:
    client = proxy.client(f"HELLO {protocol}")
    client.send_all("SUBSCRIBE a b", "PSUBSCRIBE p*", "UNSUBSCRIBE", "SUNSUBSCRIBE", "SUBSCRIBE c")
    assert [each[2] for each in client.replies(7)] == [1, 2, 3, 2, 1, 0, 2]
    server.nodes[0].call("PUBLISH", "c", "m")
    assert client.reply() == [b"message", b"c", b"m"]
    drop_link(proxy)
    assert client.reply() == "closed"


def test_a_subscriber_is_closed_only_after_its_batch_is_answered(proxy) -> None:
    client = proxy.client("HELLO 3", "SUBSCRIBE c")
    lose_replies(proxy, client, "INCR n", "GET n", "SELECT 0", "INCR n")
    assert client.replies(5) == [1, b"1", b"OK", 2, "closed"]


def test_a_subscriber_stays_without_disconnect_on_gap() -> None:
    with SimulatedServer("--disconnect-on-gap", "no") as server:
        proxy = SimulatedProxy(server)
        client = proxy.client("SUBSCRIBE a")
        proxy.link.replies_left = 40  # within the second confirmation
        client.send("SUBSCRIBE", "b", "c")
        assert client.replies(2) == [[b"subscribe", b"b", 2], [b"subscribe", b"c", 3]]
        server.nodes[0].call("PUBLISH", "a", "m")
        assert client.reply() == [b"message", b"a", b"m"]


def test_tracking_is_restored_after_a_full_invalidation(server, proxy) -> None:
    client = proxy.client("HELLO 3", "CLIENT TRACKING on OPTIN", "CLIENT CACHING yes")
    drop_link(proxy)
    assert client.replies(2) == [INVALIDATE_ALL] * 2
    assert client.call("GET", "k") is None
    server.nodes[0].call("SET", "k", "v")
    assert client.reply() == [b"invalidate", [b"k"]]


def test_the_pop_of_a_tracking_client_outlasts_an_outage(cluster) -> None:
    leader = cluster.leader()
    client = SimulatedProxy(cluster, leader).client("HELLO 3", "CLIENT TRACKING on OPTIN")
    followers = [node for node in cluster.nodes if node is not leader]
    for node in followers:
        node.pause()
    client.send_all("BLPOP q 2")
    cluster.advance(6)
    cluster.resume(*followers)
    while (reply := client.reply()) == INVALIDATE_ALL:
        pass
    assert reply is None


def test_a_recovered_read_is_invalidated(proxy) -> None:
    client = proxy.client("HELLO 3", "SET k v", "CLIENT TRACKING on")
    lose_replies(proxy, client, "GET k", "INCR n")
    assert client.replies(4) == [INVALIDATE_ALL, b"v", 1, INVALIDATE_ALL]


@pytest.mark.parametrize(
    ("commands", "name"),
    [
        (["MONITOR"], "MONITOR"),
        (["CLIENT REPLY on"], "CLIENT REPLY"),
        (["CLIENT TRACKING on REDIRECT 0"], "CLIENT TRACKING"),
        (["RESPKV.ONCE me 1798912800000000 GET k"], "RESPKV.ONCE"),
        (["MULTI", "SELECT 1"], "SELECT in MULTI"),
    ],
)
def test_a_pinned_session_is_logged_once_and_closed_by_a_failure(proxy, caplog, commands, name):
    for _ in range(2):
        client = proxy.client("CLIENT SETINFO LIB-NAME lib")
        client.pipeline(*commands)
        drop_link(proxy)
        assert client.reply() == "closed"
    assert caplog.text.count(f"lib has sent {name}, so a failure will close") == 1
    assert "respkv_proxy_pins_total 2\n" in monitoring.metrics(proxy.proxy)


def test_quit_closes_and_is_no_pin_to_report(proxy) -> None:
    client = proxy.client()
    client.send_all("INCR n", "QUIT", "INCR n")
    assert client.replies(3) == [1, b"OK", "closed"]
    assert (proxy.report.pins, proxy.client().call("GET", "n")) == (0, b"1")
    assert "respkv_proxy_lost_links_total 0\n" in monitoring.metrics(proxy.proxy)


def test_the_slow_log_shows_the_plain_command_and_the_name(server, proxy) -> None:
    server.nodes[0].call("CONFIG", "SET", "slowlog-log-slower-than", "0")
    proxy.client("CLIENT SETNAME me", "SET k v")
    entries = server.nodes[0].call("SLOWLOG", "GET")
    assert ([b"SET", b"k", b"v"], b"me") in [(entry[3], entry[5]) for entry in entries]


def test_a_slow_client_stops_the_replies_but_is_still_read(server, proxy) -> None:
    client = proxy.client("SET n 0")
    client.socket.session.pause_writing()
    for _ in range(30):
        client.send_all(["SET", "k", "x" * 50_000], "INCR n")
    server.advance(0.5)
    assert int(server.nodes[0].call("GET", "n")) < 30
    assert client.socket.far._reads
    client.socket.session.resume_writing()
    assert client.replies(60)[-1] == 30


def test_a_long_reply_is_streamed_and_a_failure_cuts_it(server, proxy, monkeypatch) -> None:
    monkeypatch.setattr(frames, "STREAMED_BYTES", 1000)
    client = proxy.client("SETRANGE big 5000 x")
    receive = proxy.link.data_received
    proxy.link.data_received = lambda data: [
        receive(data[at : at + 700]) for at in range(0, len(data), 700)
    ]
    assert client.pipeline("GET big", "INCR n") == [bytes(5000) + b"x", 1]
    proxy.link.replies_left = 3000
    assert client.call("GET", "big") == "closed"


def test_an_invalidation_amid_the_handshake_is_no_reply(cluster) -> None:
    proxy = SimulatedProxy(cluster, cluster.followers()[0])
    client = proxy.client("HELLO 3", "CLIENT TRACKING on BCAST PREFIX other")
    writer = cluster.leader().raw_client()
    lose_replies(proxy, client, "INCR n")
    for _ in range(200):
        writer.send("INCR", "other")
        cluster.advance(0.001)
    while isinstance(reply := client.reply(), list):
        assert reply[0] == b"invalidate"
    assert reply == 1


def test_a_probe_is_no_login(server, proxy) -> None:
    server.nodes[0].call("CONFIG", "SET", "requirepass", "pw")
    client = proxy.client("RESPKV.PROBE", seconds=2)
    client.send_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000000\r\n")
    for _ in range(20):
        client.send_bytes(bytes(100_000))
    assert "unauthenticated" in str(client.reply())


def test_a_write_without_a_login_gets_noauth(server, proxy) -> None:
    server.nodes[0].call("CONFIG", "SET", "requirepass", "pw")
    assert "NOAUTH" in str(server.nodes[0].raw_client().pipeline("HSET k a 1 b 2 c 3")[0])
    assert "NOAUTH" in str(proxy.client().pipeline("HSET k a 1 b 2 c 3")[0])


def test_large_reads_after_small_ones_keep_their_replies(server, proxy) -> None:
    client = proxy.client("SETRANGE big 100000 x")
    client.pipeline(*["GET nothing"] * 100)
    lose_replies(proxy, client, *["GET big"] * 100, "INCR n")
    assert not [each for each in client.replies(101) if isinstance(each, Exception)]


def test_a_loaded_script_survives_the_restart_of_a_standalone_server(server, proxy) -> None:
    client = proxy.client()
    sha = client.call("SCRIPT", "LOAD", "return redis.call('INCR', 'n')")
    server.nodes[0].kill()
    client.send("EVALSHA", sha, "0")
    server.start(server.nodes[0])
    assert client.reply() == 1


def test_a_script_of_another_connection_survives_a_restart_within_multi(server, proxy) -> None:
    sha = sha1(b"return 7").hexdigest()
    assert proxy.client().call("EVAL", "return 7", "0") == 7
    client = proxy.client(f"SCRIPT EXISTS {sha}")
    server.nodes[0].kill()
    client.send_all("MULTI", f"EVALSHA {sha} 0", "EXEC")
    server.start(server.nodes[0])
    assert client.replies(3)[2] == [7]


def test_an_endless_request_is_refused(server, proxy, monkeypatch) -> None:
    monkeypatch.setattr(client_socket, "HELD_BYTES_MAX", 1 << 20)
    client = proxy.client("PING")
    client.send_bytes(b"*1000000\r\n" + (b"$100000\r\n" + bytes(100_000) + b"\r\n") * 20)
    assert texts(client.replies(2)) == [TOO_MUCH, "closed"]


@pytest.mark.parametrize("queued", ["SELECT 1", "SET k " + "x" * 600_000], ids=["pin", "long"])
def test_the_check_of_the_login_is_not_queued(proxy, queued) -> None:
    client = proxy.client("MULTI")
    request = client._encode(queued)
    for at in range(0, len(request), 100_000):
        client.send_bytes(request[at : at + 100_000])
    assert (client.reply(), client.call("EXEC")) == (b"QUEUED", [b"OK"])


def test_a_long_command_in_a_first_transaction(proxy) -> None:
    client = proxy.client("MULTI", "HSET k a 1 b 2 c 3")
    assert client.call("EXEC") == [3]


def test_a_busy_subscriber_is_closed_at_a_move(server, proxy) -> None:
    client = proxy.client("HELLO 3", "SUBSCRIBE c")
    lose_replies(proxy, client, "INCR n")
    for _ in range(600):
        with suppress(OSError):
            client.send("INCR", "n")
        server.advance(0.001)
        if not proxy.proxy.shared.sessions:
            break
    assert not proxy.proxy.shared.sessions


def test_a_refused_setting_is_not_restored(proxy) -> None:
    client = proxy.client("SELECT 1", "SET k v")
    assert "out of range" in str(client.pipeline("SELECT 99")[0])
    drop_link(proxy)
    assert client.call("GET", "k") == b"v"
