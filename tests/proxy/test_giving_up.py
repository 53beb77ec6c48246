"""Long outages, clients that leave, and the end of the proxy: errors, and nothing done twice."""

import pytest

from tests.proxy.simulated import SimulatedProxy, drop_link, lose_replies, texts

UNKNOWN = "ERR the outcome of the command is unknown: no node was available in time"
NOT_RUN = "ERR the command was not run: no node was available in time"


def client_of(proxy, library: str, version: str):
    return proxy.client(f"CLIENT SETINFO LIB-NAME {library}", f"CLIENT SETINFO LIB-VER {version}")


@pytest.mark.parametrize(
    ("library", "version", "option", "seconds"),
    [
        ("ioredis", "6.2.0", 0, 30),
        ("redis-py(django-redis_v7)", "8.2.1", 0, 4.5),
        ("redis-py", "7.1.0", 0, 30),
        ("redis-py(celery_v5.7.0)", "8.2.1", 0, 30),
        ("go-redis(,go1.27)", "9.22.0", 0, 4.5),
        ("go-redis(,go1.27)", "9.21.0", 0, 2.7),
        ("redis-client(sidekiq_v8.1.7)", "0.31.0", 0, 2.7),
        ("redis-py", "8.2.1", 10, 10),
        ("ioredis", "6.2.0", 1, 1),
    ],
)
def test_a_long_outage_gives_errors_in_time(server, library, version, option, seconds) -> None:
    proxy = SimulatedProxy(server, give_up_seconds=option)
    client = client_of(proxy, library, version)
    server.nodes[0].pause()
    began = proxy.now()
    client.send_all("INCR n", "SELECT 0", "INCR n")
    assert texts(client.replies(4)) == [UNKNOWN, UNKNOWN, NOT_RUN, "closed"]
    assert seconds <= proxy.now() - began < seconds + 0.2
    server.nodes[0].resume()
    server.advance(1)
    assert server.nodes[0].call("GET", "n") in (None, b"1")
    assert not proxy.proxy.shared.sessions


@pytest.mark.parametrize(
    ("library", "timeout", "seconds"),
    [("redis-py", 2, 4.5), ("redis-py", 5, 9.5), ("redis-client", 2, 4.7), ("rueidis", 2, 30)],
)
def test_a_blocking_call_gets_its_error_in_time(server, proxy, library, timeout, seconds) -> None:
    client = client_of(proxy, library, "8.2.1")
    server.nodes[0].pause()
    began = proxy.now()
    assert texts(client.pipeline(f"BLMOVE a b LEFT RIGHT {timeout}")) == [UNKNOWN]
    assert seconds <= proxy.now() - began < seconds + 0.2


@pytest.mark.parametrize(
    ("before", "commands", "seconds"),
    [
        ([], ["BRPOP celery celery\x06\x163 1"], 30),
        ([], ["MULTI", "ZADD unacked_index 1 tag", "HSET unacked tag job", "EXEC"], 30),
        (["MULTI", "ZREM unacked_index tag"], ["EXEC"], 30),
        ([], ["PUBLISH /0.celeryev/worker.heartbeat {}"], 30),
        ([], ["PING"], 30),
        ([], ["PING", "INCR n"], 4.5),
        ([], ["SMEMBERS _kombu.binding.celery"], 30),
        ([], ["EVALSHA digest 1 unacked_mutex token"], 30),
        ([], [["LPUSH", "mail", '{"body": "", "properties": {"delivery_tag": "1"}}']], 30),
        ([], [["LPUSH", "mail", '{"body": ""}']], 4.5),
        ([], ["MULTI", "INCR unacked:n", "EXEC"], 4.5),
        ([], ["RPUSH states unacked"], 4.5),
    ],
)
def test_celery_gets_no_early_error(server, proxy, before, commands, seconds) -> None:
    client = client_of(proxy, "redis-py", "8.2.1")
    client.pipeline(*before)
    server.nodes[0].pause()
    began = proxy.now()
    client.pipeline(*commands)
    assert seconds <= proxy.now() - began < seconds + 0.2


def test_without_a_quorum_a_write_gets_an_error_and_an_idle_client_stays(cluster) -> None:
    proxy = SimulatedProxy(cluster, cluster.leader())
    idle, client = proxy.client("PING"), client_of(proxy, "redis-py", "8.0.0")
    followers = cluster.followers()
    for node in followers:
        node.kill()
    assert texts([client.call("INCR", "n"), client.reply()]) == [UNKNOWN, "closed"]
    cluster.start(*followers)
    assert idle.call("INCR", "n") in (1, 2)


def test_a_slow_command_at_a_healthy_node_has_no_limit(server, proxy) -> None:
    client = client_of(proxy, "redis-py", "8.0.0")
    server.nodes[0].call("CLIENT", "PAUSE", "6000", "WRITE")
    assert client.call("INCR", "n") == 1


def test_a_blocked_call_has_its_own_timeout_on_top(server, proxy) -> None:
    client = client_of(proxy, "go-redis", "9.22.0")
    client.send("BLPOP", "l", "0")
    server.advance(1)
    server.nodes[0].kill()
    server.advance(6)
    server.start(server.nodes[0])
    server.nodes[0].call("RPUSH", "l", "x")
    assert client.reply() == [b"l", b"x"]


@pytest.mark.parametrize(("command", "attempts"), [("INCR n", 3), ("EVAL return(1) 0", 2)])
def test_a_command_that_fails_each_time_is_given_up(server, proxy, command, attempts) -> None:
    client, sent = proxy.client("PING"), []

    def break_at_the_command(link) -> None:
        write = link.write
        name = command.split()[0].encode()
        link.write = lambda data: (sent.append(1), link.sever()) if name in data else write(data)

    break_at_the_command(proxy.link)
    proxy.on_link = break_at_the_command
    assert "was not run: its node has failed each time" in str(client.pipeline(command)[0])
    assert (len(sent), client.reply()) == (attempts, "closed")


def test_nothing_is_sent_for_a_client_that_has_closed_during_a_failure(server, proxy) -> None:
    client = proxy.client("PING")
    server.nodes[0].kill()
    client.send("SET", "k", "late")
    server.advance(0.3)
    client.close()
    server.advance(1)
    server.start(server.nodes[0])
    server.advance(0.5)
    assert server.nodes[0].call("GET", "k") is None
    assert not proxy.proxy.shared.sessions


def test_a_client_that_has_only_finished_sending_gets_its_replies(proxy) -> None:
    client = proxy.client()
    client.send_bytes(b"INCR n\r\nSELECT 0\r\nINCR n\r\n")
    client.socket.near.write_eof()
    assert client.replies(4) == [1, b"OK", 2, "closed"]


def test_an_administrative_command_is_never_resent(server, proxy) -> None:
    client = proxy.client("PING")
    lose_replies(proxy, client, "INCR n", "CONFIG SET maxclients 77", "GET n")
    unknown = "ERR the outcome of the command is unknown: its node has failed"
    assert texts(client.replies(3)) == [1, unknown, b"1"]


def test_a_close_that_the_node_means_is_passed_on(server, proxy) -> None:
    client = proxy.client("CLIENT SETNAME me")
    assert server.nodes[0].call("CLIENT", "KILL", "NAME", "me") == 1
    assert client.reply() == "closed"


def test_a_stop_finishes_the_batches_and_seals_blocked_calls(server, proxy) -> None:
    idle, blocked, busy = proxy.client("PING"), proxy.client("PING"), proxy.client("PING")
    blocked.send("BLPOP", "l", "0")
    server.nodes[0].hang_disk(0.2)
    busy.send_all("INCR n", "SELECT 0", "INCR n")
    server.advance(0.05)
    proxy.proxy.stop()
    assert idle.reply() == "closed"
    assert busy.replies(4) == [1, b"OK", 2, "closed"]
    assert texts(blocked.replies(2)) == [
        "ERR the command was not run: respkv proxy is closing the connection",
        "closed",
    ]
    assert server.nodes[0].pipeline("RPUSH l x", "LLEN l") == [1, 1]
    assert not proxy.proxy.shared.sessions


def test_a_clock_that_is_behind_an_expired_request_is_adjusted(server) -> None:
    proxy, machine = SimulatedProxy(server), server.nodes[0].machine
    proxy.client("INCR n")
    machine.replicas()[0].keyspace.requests.forget_oldest(machine.now_ms())
    late = SimulatedProxy(server, clock_offset_us=-7200 * 10**6)
    late.proxy.shared.tickets.release_id(proxy.proxy.shared.tickets.take_id())
    assert late.client().pipeline("INCR n", "INCR n") == [2, 3]
    assert late.report.seals == 0
    assert len(late.links) > 2


def test_an_error_that_a_script_returns_is_its_reply(server, proxy) -> None:
    client = proxy.client()
    for text in ("TRYAGAIN later", "ONCEEXPIRED 1", "KILLED twice"):
        script = f"redis.call('INCR', 'n') return redis.error_reply('{text}')"
        assert str(client.call("EVAL", script, "0")) == text
    drop_link(proxy)
    assert client.call("GET", "n") == b"3"


@pytest.mark.parametrize("role", ["standalone", "leader", "follower"])
def test_a_slow_script_at_a_healthy_node_has_no_limit(request, role) -> None:
    cluster = request.getfixturevalue("server" if role == "standalone" else "cluster")
    proxy = SimulatedProxy(
        cluster, cluster.followers()[0] if role == "follower" else cluster.leader()
    )
    client = client_of(proxy, "go-redis", "9.0.0")
    client.send("EVAL", "while true do end", "0")
    cluster.advance(3.5)
    assert (proxy.report.give_ups, proxy.report.moves) == (0, 0)
    assert proxy.client().call("SCRIPT", "KILL") == b"OK"
    assert "killed" in str(client.reply())


def send_long_pipeline(client) -> int:
    """Send more than the proxy reads ahead, in parts that end between commands."""
    for _ in range(12):
        client.send_all(*[["SET", "k", "x" * 300]] * 499, "INCR n")
    return 12 * 500


def test_each_command_of_a_long_pipeline_gets_an_error(server) -> None:
    proxy = SimulatedProxy(server, give_up_seconds=1)
    client = proxy.client("PING")
    server.nodes[0].kill()
    count = send_long_pipeline(client)
    *replies, last = texts(client.replies(count + 1))
    assert (len(replies), set(replies) - {UNKNOWN}, last) == (count, {NOT_RUN}, "closed")


def test_a_stop_does_not_cut_a_long_pipeline(server, proxy) -> None:
    client = proxy.client("PING")
    server.nodes[0].hang_disk(0.1)
    count = send_long_pipeline(client)
    server.advance(0.05)
    proxy.proxy.stop()
    assert client.replies(count + 1)[-2:] == [12, "closed"]


def test_the_node_sees_the_close_of_a_client_that_waits(server, proxy) -> None:
    client = proxy.client("CLIENT SETNAME me")
    client.send("WAIT", "5", "0")
    server.advance(0.1)
    client.close()
    server.advance(0.5)
    assert b"name=me" not in server.nodes[0].call("CLIENT", "LIST")
    assert not proxy.proxy.shared.sessions


def test_a_publish_that_has_run_is_not_reported_as_not_run(server, proxy) -> None:
    subscriber = server.nodes[0].raw_client()
    subscriber.call("SUBSCRIBE", "c")
    client = proxy.client("PING")

    def lose_the_reply(link) -> None:
        write = link.write

        def tapped(data) -> None:
            if b"PUBLISH" in data:
                link.replies_left = 0
            write(data)

        link.write = tapped

    lose_the_reply(proxy.link)
    proxy.on_link = lose_the_reply
    reply = client.call("PUBLISH", "c", "m")
    assert subscriber.reply() == [b"message", b"c", b"m"]
    assert "was not run" not in str(reply)


@pytest.mark.parametrize("where", ["standalone", "followers", "all"])
def test_hung_disks_give_an_error_before_the_library_resends(request, where) -> None:
    cluster = request.getfixturevalue("server" if where == "standalone" else "cluster")
    proxy = SimulatedProxy(cluster, cluster.leader())
    client = proxy.client("CLIENT SETINFO LIB-NAME redis-py", "CLIENT SETINFO LIB-VER 8.2.1")
    for node in cluster.followers() if where == "followers" else cluster.nodes:
        node.hang_disk(6)
    began = proxy.now()
    client.call("INCR", "n")
    assert proxy.now() - began < 5


def test_the_write_of_a_client_that_has_closed_during_a_failure_is_not_sent(cluster) -> None:
    node = cluster.leader()
    proxy = SimulatedProxy(cluster, node)
    client = proxy.client("PING")
    node.kill()
    cluster.advance(0.005)
    client.send("INCR", "n")
    cluster.advance(0.02)  # its own short timeout
    assert proxy.node is node
    client.close()
    cluster.advance(2)
    assert proxy.client().call("GET", "n") is None


def test_a_stop_answers_the_second_half_of_a_pipeline(server, proxy) -> None:
    client = proxy.client("PING")
    server.nodes[0].hang_disk(0.2)
    client.send("INCR", "n")
    server.advance(0.01)
    proxy.proxy.stop()
    client.send("INCR", "n")  # redis-py writes a pipeline in parts that end between commands
    assert "closed" not in client.replies(2)
