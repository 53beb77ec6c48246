"""Connections compared with redis-server: pipelines, CLIENT REPLY, slow readers and INFO."""

import contextlib
import re
import socket
import subprocess
from pathlib import Path

import pytest
import redis

from tests.data.commands.sessions import masked
from tests.harness.client import BytesClient, Client
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.server.node.sessions import Sockets, redis_at

pytestmark = pytest.mark.system


def stream(path: Path | int, pipeline: bytes) -> bytes:
    """Send a pipeline followed by QUIT, and return all replies."""
    with Client(path).socket as connection:
        connection.sendall(pipeline.replace(b"|", b"\r\n") + b"\r\nQUIT\r\n")
        answer = b""
        while received := connection.recv(65536):
            answer += received
        return answer


@pytest.mark.parametrize(
    "pipeline",
    [
        b"SET a 1|CLIENT REPLY SKIP|GET a|GET a",
        b"SET a 1|GET a|CLIENT REPLY OFF|GET a|SET a 2|PING",
        b"SET a 1|CLIENT REPLY OFF|SET a 3|CLIENT REPLY ON|GET a",
        b"CLIENT REPLY SKIP|CLIENT REPLY SKIP|PING|PING",
        b"CLIENT REPLY OFF|CLIENT REPLY SKIP|PING|CLIENT REPLY ON|PING",
        b"CLIENT REPLY SKIP|CLIENT REPLY ON|PING",
        b"CLIENT REPLY SKIP|NOSUCH|PING",
        b"CLIENT REPLY SKIP|MULTI|SET a 1|EXEC",
        b"DEL a|GET a|HELLO 3 SETNAME x|GET a|RESET|GET a|SET a 1|GET nosuch",
        b"SET a 1|HELLO 3|GET nosuch|RESET|GET nosuch",
        b"SET a 1|MULTI|SELECT 3|SET a 2|EXEC|GET a|SELECT 0|GET a|SELECT 3|GET a|FLUSHALL",
        b"WATCH k|SET k 1|MULTI|SELECT 3|EXEC|SET z 1|SELECT 0|EXISTS z|FLUSHALL",
        b"WATCH k|MULTI|SELECT 3|EXEC|SET z 1|SELECT 0|EXISTS z|FLUSHALL",
        b"MULTI|SELECT 3|SELECT 77|EXEC|SET z 1|SELECT 3|EXISTS z|FLUSHALL",
        b"CLIENT PAUSE 20|SET a 1|GET a|NOSUCH|CLIENT PAUSE 20 WRITE|SET a 2|GET a",
        b"CLIENT TRACKING on|GET a|SET a 1|MULTI|GET a|EXEC|SET a 2|PING",
        b"HELLO 3 SETNAME x|CLIENT TRACKING on|GET a|SET a 1|GET a|SET a 2|GET b|PING|SET a 3",
    ],
)
def test_a_pipeline_is_answered_in_order(sockets: Sockets, pipeline: bytes) -> None:
    answers = [stream(path, b"FLUSHALL|" + pipeline) for path in sockets]
    assert masked(answers[1]) == masked(answers[0]).replace(b"$6\r\nvalkey", b"$5\r\nredis")


def test_info_has_the_sections_of_both_references(sockets: Sockets, redis_socket: Path) -> None:
    for wanted in ((), ("default",), ("all",), ("everything",), ("server", "CPU"), ("x",)):
        sections = []
        for path in (*sockets, redis_socket):
            with redis_at(path) as client:
                client.response_callbacks.clear()
                text = client.execute_command("INFO", *wanted).decode()
            titles = [line for line in text.split("\r\n") if line.startswith("# ")]
            sections.append(
                {*titles}
                - {
                    "# Latencystats",
                    "# Hotkeys",  # only Redis has it
                    "# Respkv",
                    "# Partitions",
                    "# Activity",
                    "# Storage",
                    "# Search",
                }
            )
        assert sections[1] == sections[0] & sections[2], wanted


def test_info_counts_hits_misses_expired_keys_and_errors(sockets: Sockets) -> None:
    counted = []
    for path in sockets:
        with redis_at(path, single_connection_client=True) as client:
            client.flushall()
            client.config_resetstat()
            client.mset({"a": 1, "b": 2})
            client.mget("a", "b", "c")
            client.get("a")
            client.get("nosuch")
            client.exists("a", "nosuch")
            client.ttl("a")
            client.type("nosuch")
            client.strlen("a")
            client.getrange("b", 0, 1)
            for line in ("WATCH a nosuch", "MULTI", "EXEC", "RANDOMKEY", "SCAN 0 TYPE string"):
                client.execute_command(*line.split())
            client.append("a", "x")
            client.set("short", 1, px=1)
            wait_until(lambda client=client: client.dbsize() < 3)
            for wrong in (("SET", "a"), ("NOSUCH",), ("INCR", "a")):
                with pytest.raises(redis.ResponseError):
                    client.execute_command(*wrong)
            stats = client.info("stats")
            names = "keyspace_hits keyspace_misses expired_keys evicted_keys total_error_replies"
            calls = client.info("commandstats")
            counted.append(
                (
                    {name: stats[name] for name in names.split()},
                    {name: calls[f"cmdstat_{name}"]["calls"] for name in ("mget", "get", "append")},
                    calls["cmdstat_set"]["rejected_calls"],
                    client.info("errorstats"),
                )
            )
    assert counted[1] == counted[0]


def test_info_counts_calls_from_clients_transactions_and_scripts(sockets: Sockets) -> None:
    counted = []
    for path in sockets:
        with redis_at(path, single_connection_client=True) as client:
            client.flushall()
            known = client.script_load("return redis.pcall('INCR', KEYS[1])")
            client.config_resetstat()
            client.set("text", "x")
            for command in (
                *(("LPUSH", "text", 1), ("INCR", "text"), ("SET", "a"), ("EVALSHA", "0" * 40, 0)),
                *(("OBJECT", "ENCODING"), ("OBJECT", "ENCODING", "text"), ("CLIENT", "NOSUCH")),
                *(("MULTI",), ("INCR", "a"), ("LPUSH", "text", 1), ("EXEC",)),
                *(("MULTI",), ("DECR", "a"), ("DISCARD",)),
                *(("WATCH", "a"), ("DEL", "a"), ("MULTI",), ("DECR", "a"), ("EXEC",)),
                *(
                    ("EVALSHA", known, 1, "text"),
                    ("EVAL", "return redis.call('GET', KEYS[1])", 1, "a"),
                ),
                *(("EVAL", "return redis.call('LPUSH', KEYS[1], 1)", 1, "text"), ("PING",)),
            ):
                with contextlib.suppress(redis.ResponseError):
                    client.execute_command(*command)
            stats = client.info("commandstats")
            assert min(stats["cmdstat_set"]["usec"], stats["cmdstat_set"]["usec_per_call"]) > 0
            # Redis counts a command once it has finished
            for name in ("cmdstat_info", "cmdstat_config|resetstat"):
                stats.pop(name, None)
            for times in stats.values():
                del times["usec"], times["usec_per_call"]
            counted.append(stats)
    assert counted[1] == counted[0]


def are_blocked(admin: redis.Redis, clients: int) -> bool:
    return sum("b" in client["flags"] for client in admin.client_list()) == clients


def test_a_paused_client_shows_as_blocked_and_can_be_killed(sockets: Sockets) -> None:
    for path in sockets:
        with redis_at(path, single_connection_client=True) as admin:
            admin.flushall()
            waiting = BytesClient(path)
            number = int(waiting.call([b"CLIENT", b"ID"])[1:])
            admin.execute_command("CLIENT PAUSE", 60_000, "WRITE")
            waiting.send([b"SET", b"a", b"b"])
            wait_until(lambda: are_blocked(admin, 1))
            assert admin.client_kill_filter(_id=number) == 1
            assert waiting.reply() == b""
            waiting.close()
            admin.client_unpause()
            assert admin.get("a") is None


@pytest.mark.parametrize("limit", ["normal 1mb 0 0", "normal 0 100kb 0"], ids=["hard", "soft"])
def test_a_client_that_does_not_read_is_closed_at_its_limit(tmp_path: Path, limit: str) -> None:
    with (
        ServerProcess(tmp_path / "data", "--client-output-buffer-limit", limit) as server,
        redis.Redis(port=server.port) as client,
    ):
        client.set("big", b"x" * 1_000_000)
        with socket.create_connection(("127.0.0.1", server.port)) as slow:
            slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            slow.sendall(b"GET big\r\n" * 20)
            wait_until(lambda: client.info("clients")["connected_clients"] == 1)
        assert client.strlen("big") == 1_000_000  # other clients are unaffected


def test_new_connections_follow_tcp_keepalive(tmp_path: Path) -> None:
    def timer_after(*setting: str) -> str:
        """Return the server's timer for a new connection, as `ss` shows it."""
        if setting:
            assert server.ask(" ".join(["CONFIG SET", *setting]).encode()) == b"+OK\r\n"
        with socket.create_connection(("127.0.0.1", server.port)) as client:
            words = "ss", "-Htno", f"sport = :{server.port} dport = :{client.getsockname()[1]}"
            wait_until(lambda: subprocess.check_output(words))
            return subprocess.check_output(words, text=True)

    with ServerProcess(tmp_path / "data") as server:
        assert re.search("keepalive,[45]min", timer_after())
        assert re.search("keepalive,(19|20)min", timer_after("tcp-keepalive", "1200"))
        assert re.search("keepalive,(19|20)min", timer_after("bind", "127.0.0.1"))
        assert "keepalive" not in timer_after("tcp-keepalive", "0")


def test_config_rewrite_preserves_comments_and_its_output_is_readable(tmp_path: Path) -> None:
    file = tmp_path / "respkv.conf"
    file.write_text("# mine\ntimeout 5\n\nmaxclients 50 \nhz 10\ntimeout 6\n# end\n")
    options = (str(file), "--tcp-keepalive", "77")
    with (
        ServerProcess(tmp_path / "data", *options) as server,
        redis.Redis(port=server.port, single_connection_client=True) as client,
    ):
        client.config_set("timeout", 9, "requirepass", 'a "b" \\ c')
        client.execute_command("AUTH", 'a "b" \\ c')
        client.execute_command("CONFIG REWRITE")
    lines = file.read_text().splitlines()
    assert lines[:6] == ["# mine", "timeout 9", "", "maxclients 50", "hz 10", "# end"]
    assert lines[6] == "# Generated by CONFIG REWRITE"
    assert "tcp-keepalive 77" in lines
    with (
        ServerProcess(tmp_path / "data", str(file)) as server,
        redis.Redis(port=server.port, password='a "b" \\ c') as client,
    ):
        assert client.config_get("t*")["timeout"] in ("9", b"9")
        client.execute_command("CONFIG REWRITE")
        assert [line for line in file.read_text().splitlines() if "port" not in line] == [
            line for line in lines if "port" not in line
        ]


def test_save_waits_for_the_snapshot_while_others_are_served(sockets: Sockets) -> None:
    for path in sockets:
        with redis_at(path, socket_timeout=WAIT_TIMEOUT_SECONDS) as client:
            client.set("saved", "1")
            before = client.lastsave()
            assert client.save() is True
            assert client.lastsave() >= before
            assert client.info("persistence")["rdb_bgsave_in_progress"] == 0


def test_clients_that_disconnect_while_paused_are_freed(server: ServerProcess) -> None:
    with redis.Redis(port=server.port) as admin:
        admin.execute_command("CLIENT PAUSE", 60_000, "WRITE")
        paused = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(5)]
        addresses = {"{}:{}".format(*connection.getsockname()) for connection in paused}
        for connection in paused:
            connection.sendall(b"SET paused v\r\n")

        def are_waiting() -> bool:
            """Check by address, since clients of other tests may still be disconnecting."""
            clients = admin.client_list()
            return addresses <= {each["addr"] for each in clients if "b" in each["flags"]}

        wait_until(are_waiting, lambda: str(admin.client_list()))
        for connection in paused:
            connection.close()
        wait_until(lambda: addresses.isdisjoint(each["addr"] for each in admin.client_list()))
        admin.execute_command("CLIENT UNPAUSE")
        assert admin.get("paused") is None


@pytest.mark.parametrize("line", ["BLPOP k 9223360000000000", "WAIT 1 9223360000000000000"])
def test_the_maximum_timeout_does_not_expire_early(server: ServerProcess, line: str) -> None:
    with (
        redis.Redis(port=server.port, protocol=3) as admin,
        socket.create_connection(("127.0.0.1", server.port)) as waiting,
    ):
        waiting.settimeout(WAIT_TIMEOUT_SECONDS)
        waiting.sendall(b"CLIENT ID\r\n")
        number = int(waiting.recv(100)[1:])
        waiting.sendall(line.encode() + b"\r\n")
        wait_until(lambda: admin.info("clients")["blocked_clients"])
        assert admin.client_unblock(number, error=True)
        assert waiting.recv(100).startswith(b"-UNBLOCKED ")


ECHO: bytes = b"*2\r\n$4\r\nECHO\r\n$1000\r\n" + b"x" * 1_000 + b"\r\n"


@pytest.mark.parametrize(
    "first",
    [b"PING", b"CLIENT PAUSE 50|SET a 1", b"BLPOP nosuch 0.05", b"LRANGE long 0 -1", b"HELLO 3|SAVE"],
)  # fmt: skip
def test_an_entire_pipeline_can_be_sent_before_any_reply_is_read(
    sockets: Sockets, first: bytes
) -> None:
    """The pipeline is larger than the socket buffers of both directions together."""
    count = 10_000
    for path in sockets:
        with redis_at(path) as client:
            client.flushall()
            client.rpush("long", *range(50_000))
        answer = stream(path, first + b"|" + ECHO * count + b"PING")
        assert answer.endswith(
            (b"$1000\r\n" + b"x" * 1_000 + b"\r\n") * count + b"+PONG\r\n+OK\r\n"
        )


def test_the_query_buffer_of_a_blocked_client_is_bounded(tmp_path: Path) -> None:
    """As in Redis: beyond client-query-buffer-limit the client is closed."""
    path = tmp_path / "s"
    options = ("--unixsocket", str(path), "--client-query-buffer-limit", "2mb")
    with ServerProcess(tmp_path / "data", *options):
        waiting = BytesClient(path)
        waiting.send([b"BLPOP", b"nosuch", b"0"])
        waiting.send_bytes(ECHO * 1_000)
        other = BytesClient(path)
        wait_until(lambda: b"blocked_clients:1" in other.call([b"INFO", b"clients"]))
        waiting.send_bytes(ECHO * 2_000)
        assert waiting.reply() == b""
        assert b"blocked_clients:0" in other.call([b"INFO", b"clients"])
        waiting.close()
        other.close()


@pytest.mark.parametrize("first", [b"CLIENT PAUSE 50|SET a 1", b"LRANGE long 0 -1"])
def test_a_client_that_half_closes_while_waiting_gets_every_reply(
    server: ServerProcess, first: bytes
) -> None:
    with (
        redis.Redis(port=server.port) as client,
        socket.create_connection(("127.0.0.1", server.port), WAIT_TIMEOUT_SECONDS) as connection,
    ):
        client.rpush("long", *range(50_000))
        connection.sendall(first.replace(b"|", b"\r\n") + b"\r\n")
        connection.sendall(ECHO * 1_000 + b"INCR n\r\n")
        connection.shutdown(socket.SHUT_WR)
        answer = b""
        while received := connection.recv(1 << 20):
            answer += received
    assert answer.count(b"$1000\r\n") == 1_000
    assert answer.endswith(b"\r\n:1\r\n")
