"""Blocking calls through a failure: no element is lost or doubled, and timeouts go on."""

import pytest

from tests.proxy.simulated import SimulatedProxy, drop_link, lose_replies


@pytest.mark.parametrize("key", ["celery", "mail"])
def test_a_pop_whose_reply_was_lost_gives_its_element_once(server, proxy, key) -> None:
    client = proxy.client(f"RPUSH {key} a b")
    lose_replies(proxy, client, f"BLPOP {key} 0")
    assert client.reply() == [key.encode(), b"a"]
    server.advance(2)
    assert client.call("LRANGE", key, "0", "-1") == [b"b"]


def test_a_job_in_progress_is_not_returned_after_its_node_has_died(cluster) -> None:
    proxy = SimulatedProxy(cluster, cluster.followers()[0])
    client = proxy.client("RPUSH celery a", "BLPOP celery 0")
    proxy.node.kill()
    cluster.advance(1)
    assert proxy.node.info()["redelivery_unconfirmed"] == "0"
    assert client.call("LLEN", "celery") == 0


@pytest.mark.slow
def test_a_job_that_has_not_reached_a_dead_proxy_returns(server, proxy) -> None:
    client = proxy.client("PING")
    client.send("BLPOP", "celery", "0")
    server.advance(0.1)
    proxy.die(with_host=True)
    server.nodes[0].call("RPUSH", "celery", "a")
    server.advance(10)
    proxy.link.reset()  # TCP's timeout
    server.advance(55)
    assert server.nodes[0].call("LLEN", "celery") == 1


@pytest.mark.parametrize(
    ("fill", "pop", "read"),
    [
        ("RPUSH k a b c", "BLPOP other k 0", "LRANGE k 0 -1"),
        ("RPUSH k a b c", "BLMPOP 0 2 other k RIGHT COUNT 2", "LRANGE k 0 -1"),
        ("RPUSH k a b c", "LMPOP 1 k LEFT COUNT 2", "LRANGE k 0 -1"),
        ("RPUSH k a b c", "RPOP k 2", "LRANGE k 0 -1"),
        ("RPUSH celery a b c", "BRPOP celery 0", "LRANGE celery 0 -1"),
        ("ZADD k 1.5 a 2 b inf c", "BZPOPMAX k 0", "ZRANGE k 0 -1 WITHSCORES"),
        ("ZADD k 1.5 a 2 b inf c", "BZMPOP 0 1 k MIN COUNT 2", "ZRANGE k 0 -1 WITHSCORES"),
        ("SADD k 1 2 3", "SPOP k 2", "SORT k"),
    ],
)
def test_a_pop_is_undone_for_a_client_that_has_left(server, proxy, fill, pop, read) -> None:
    node, client = server.nodes[0], proxy.client("HELLO 3", fill)
    before = node.pipeline(read)
    proxy.link.replies_left = 0
    client.send_all(pop)
    while not proxy.link.is_dropping:
        server.advance(0.001)
    client.close()
    assert node.pipeline(read) != before
    server.advance(0.5)
    assert node.pipeline(read) == before
    assert not proxy.proxy.shared.sessions


def test_a_blocked_client_that_closes_takes_nothing(server, proxy) -> None:
    client = proxy.client()
    client.send("BLPOP", "l", "0")
    server.advance(0.1)
    proxy.link.abort = lambda: None  # the node does not notice
    client.close()
    server.advance(0.1)
    assert server.nodes[0].pipeline("RPUSH l a", "LLEN l") == [1, 1]


@pytest.mark.parametrize("may_push", [True, False])
def test_a_late_pop_goes_back_to_its_list_if_it_can(server, proxy, may_push) -> None:
    node = server.nodes[0]
    node.pipeline(f"ACL SETUSER worker on >pw ~* +@all {'' if may_push else '-lpush'}", "RPUSH l a")
    client = proxy.client("AUTH worker pw")
    lose_replies(proxy, client, "BLPOP l 1")
    while not proxy.link.is_dropping:
        server.advance(0.001)
    node.pause()
    server.advance(2.5)
    node.resume()
    assert client.reply() == (None if may_push else [b"l", b"a"])
    assert node.call("LLEN", "l") == may_push


@pytest.mark.parametrize("call", ["BLPOP l 2", "XREAD BLOCK 2000 STREAMS s $"])
def test_a_blocking_call_keeps_its_deadline(server, proxy, call) -> None:
    client, began = proxy.client("PING"), proxy.now()
    client.send_all(call)
    server.advance(1)
    drop_link(proxy)
    assert client.reply() is None
    assert 2 <= proxy.now() - began < 2.3


def test_xread_skips_no_entry_that_arrives_during_a_move(server, proxy) -> None:
    client = proxy.client("XADD s 1-1 f old")
    client.send_all("XREAD BLOCK 0 STREAMS s t $ $")
    server.advance(0.1)
    proxy.link.replies_left = 0
    server.nodes[0].call("XADD", "s", "2-1", "f", "new")
    assert client.reply() == [[b"s", [[b"2-1", [b"f", b"new"]]]]]


def test_a_group_read_whose_reply_was_lost_gives_its_entry(server, proxy) -> None:
    client = proxy.client("XGROUP CREATE s g 0 MKSTREAM")
    lose_replies(proxy, client, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
    server.advance(0.1)
    server.nodes[0].call("XADD", "s", "2-1", "f", "v")
    assert client.reply() == [[b"s", [[b"2-1", [b"f", b"v"]]]]]


def test_a_long_call_is_renewed_and_can_still_be_unblocked(server, proxy) -> None:
    client = proxy.client()
    number = client.call("CLIENT", "ID")
    client.send("BLPOP", "l", "0")
    server.advance(62)
    assert proxy.link.sent.count(b"BLPOP") == 2
    assert server.nodes[0].call("CLIENT", "UNBLOCK", f"{number}") == 1
    assert client.reply() is None


def test_a_blocked_call_outlasts_any_number_of_failures(server, proxy) -> None:
    client = proxy.client("PING")
    client.send("BLPOP", "l", "0")
    for _ in range(4):
        server.advance(1.2)
        drop_link(proxy)
    server.nodes[0].call("RPUSH", "l", "a")
    assert client.reply() == [b"l", b"a"]


def test_a_job_is_not_doubled_if_its_worker_closes_while_the_node_is_frozen(cluster) -> None:
    node = cluster.followers()[0]
    proxy = SimulatedProxy(cluster, node)
    client = proxy.client("RPUSH celery a", "BLPOP celery 0")
    node.pause()
    client.close()
    cluster.advance(0.2)
    node.kill()
    cluster.advance(65)
    assert proxy.client().call("LLEN", "celery") == 0


def test_a_job_is_not_lost_if_its_worker_has_closed_before_the_reply(server, proxy) -> None:
    client = proxy.client("RPUSH celery a")
    server.nodes[0].hang_disk(0.2)
    client.send_all("SET beat 1", "BLPOP celery 1")
    server.advance(0.05)
    client.close()
    server.advance(65)
    assert server.nodes[0].call("LLEN", "celery") == 1


@pytest.mark.parametrize("call", ["BLPOP l 1_000", "BLPOP l 0_0"])
def test_an_invalid_timeout_is_refused(server, proxy, call) -> None:
    assert "timeout" in str(proxy.client(seconds=3).pipeline(call)[0])


def test_all_pops_of_a_pipeline_are_undone_for_a_client_that_has_left(server, proxy) -> None:
    client = proxy.client("RPUSH k a b c")
    lose_replies(proxy, client, "LPOP k", "LPOP k")
    while not proxy.link.is_dropping:
        server.advance(0.001)
    client.close()
    server.advance(0.5)
    assert server.nodes[0].call("LRANGE", "k", "0", "-1") == [b"a", b"b", b"c"]


def test_the_commands_behind_a_blocking_call_wait_for_it(server, proxy) -> None:
    client = proxy.client("PING")
    lose_replies(proxy, client, "BLPOP l 0.1", "INCR n")  # a timeout stores no reply
    assert client.replies(2) == [None, 1]
