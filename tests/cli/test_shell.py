"""`respkv cli`: its output, its prompt in a terminal, and what it does when a connection is lost."""

import os
import select
import socket
import subprocess
import sys
from contextlib import closing

import pytest
import redis

from respkv.cli.shell.prompt import Commands, PrivateHistory
from respkv.cli.shell.replies import Reply, format_raw
from respkv.cli.shell.session import Session
from respkv.tools.remote.client import Unreachable
from respkv.tools.remote.target import Target
from tests.harness.dev_cluster import environment, respkv
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

CLI = (sys.executable, "-m", "respkv", "cli")
SCRIPT = rb"""FLUSHALL
SET k "OK \x00\xff\n\"\\"
GET k
INCR k

MGET k none
RPUSH l 1 2 3 4 5 6 7 8 9 ''
LRANGE l 0 -1
KEYS none
XADD x 1-1 a b
XREAD STREAMS x 0
HSET h a 1 b 2
HGETALL none
ZADD z 1.5 a
SADD s a
MULTI
HGETALL h
ZRANGE z 0 -1 WITHSCORES
SMEMBERS s
EXEC
EVAL "redis.setresp(3) return {true, false}" 0
"""


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("shell") / "data") as server:
        yield server.port


def connect(port):
    return closing(Session(Target("127.0.0.1", port, ""), 0, False, True))


def run(session, line):
    return format_raw(session.run(line.encode().split(), lambda _: None)).decode()


@pytest.mark.usefixtures("redis_programs")
@pytest.mark.parametrize("options", ["", "--no-raw", "-3", "-3 --no-raw"])
def test_replies_look_as_in_redis_cli(port, options):
    ours, theirs = [
        subprocess.run(
            [*program, "-p", str(port), *options.split()],
            input=SCRIPT, capture_output=True, env=environment(), timeout=60,
        )
        for program in (CLI, ["redis-cli"])
    ]  # fmt: skip
    assert ours.stdout.split(b"\n") == theirs.stdout.split(b"\n")
    assert ours.returncode == 1


def cli(port, *words, text=b"", program=CLI, **variables):
    done = subprocess.run(
        [*program, "-p", str(port), *words],
        input=text, capture_output=True, env={**environment(), **variables}, timeout=120,
    )  # fmt: skip
    return done.returncode, done.stdout, done.stderr.decode()


@pytest.mark.system
@pytest.mark.usefixtures("redis_programs")
@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--scan", b""),
        ("--scan --no-raw -3 --pattern b*", b""),
        ("--scan --pattern none", b""),
        ("--no-raw -x ECHO", b"\0\xff\r\n"),
        ("--no-raw -x ECHO", b""),
        ("--no-raw --eval /dev/stdin a b , -c , d", b"return {KEYS, ARGV}"),
        ("--no-raw --eval /dev/stdin a,b", b"return {KEYS, ARGV}"),
        ("--pipe", b""),
        ("--pipe", b"SET a 1\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\nLPUSH a 1\nINCR a"),
    ],
)
def test_modes_work_as_in_redis_cli(port, words, text):
    with redis.Redis(port=port, db=7) as client:
        client.mset({"a": 1, "b c": 2, b"b\xff": 3})
    ours, theirs = [
        cli(port, "-n", "7", *words.split(), text=text, program=program)
        for program in (CLI, ["redis-cli"])
    ]
    assert ours == theirs


@pytest.mark.system
@pytest.mark.parametrize(
    ("end", "message"),
    [
        (b"*3\r\n$3\r\nSET\r\n$3\r\ncut\r\n$20\r\nabc", "ends within a command"),
        (b"*x\r\nSET cut 1\n", "invalid multibulk length"),
        (b"MULTI\nSET cut 1\n", "without EXEC"),
        (b"QUIT\nSET cut 1\n", "ended early"),
        (b"BLPOP nothing 0\n", "no reply for 1 s"),
        (b"MULTI\nLPUSH whole 1\nEXEC\n", "WRONGTYPE"),
    ],
)
def test_a_pipe_fails_unless_all_its_input_has_run(port, end, message):
    with redis.Redis(port=port) as client:
        client.delete("whole")
        timeout = "1" if b"BLPOP" in end else "0"
        status, _, errors = cli(
            port, "--pipe", "--pipe-timeout", timeout, text=b"SET whole 1\n" + end
        )
        assert (status, message in errors) == (1, True), errors
        assert client.mget("whole", "cut") == [b"1", None]


@pytest.mark.system
@pytest.mark.parametrize(
    ("words", "end", "problem", "ran"),
    [
        ([], b'SET cut 12" record\n', "line 4: Invalid argument(s): unbalanced quotes", (2, 4)),
        ([], b"MULTI\nSET cut 1\nSET 'a\nEXEC\n", "line 6: Invalid", (2, 4)),
        ([], b"MULTI\nSET cut 1\n", "line 4: the input ends without EXEC", (2, 4)),
        ([], b"SELECT 99\n", "line 4: the command has failed", (2, 4)),
        ([], b"SHUTDOWN x\nSYNC\n", "line 5: not sent", (3, 5)),
        ([], b"*3\r\n", "line 4: RESP needs --pipe", (2, 4)),
        (["--pipe"], "*3\r\n$3\r\nSET\r\n$3\r\ncut\r\n$3\r\nZoë\r\n".encode(), "line 10: ", (2, 4)),
        (["--pipe"], b"MULTI\nSET cut 1\nSET 'a\nEXEC\n", "line 6: Invalid", (2, 4)),
    ],
)
def test_input_that_stops_says_where_and_how_much_has_run(port, words, end, problem, ran):
    with redis.Redis(port=port) as client:
        client.delete("whole")
        text = b"INCR whole\r\n\r\nINCR whole\r\n" + end + b"SET cut 1\n"
        status, _, errors = cli(port, *words, text=text)
        assert (status, f"respkv cli: {problem}" in errors) == (1, True), errors
        assert "{} commands before line {} have run".format(*ran) in errors
        assert client.mget("whole", "cut") == [b"2", None]


def test_the_server_refuses_a_length_that_counts_characters(port):
    command = "*3\r\n$3\r\nSET\r\n$3\r\ncut\r\n$3\r\nZoë\r\n".encode()
    with socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_SECONDS) as connection:
        connection.sendall(b"PING\r\n" + command + b"PING\r\n")
        with connection.makefile("rb") as replies:
            assert replies.read() == b"+PONG\r\n-ERR Protocol error: invalid CRLF in request\r\n"
    with redis.Redis(port=port) as client:
        assert not client.execute_command("RESPKV.ONCE", "id", 1, "RESPKV.PIPELINE", command)
        assert not client.exists("cut")


@pytest.mark.system
def test_a_pipe_reads_while_it_sends(port):
    status, output, _ = cli(port, "--pipe", text=b"ECHO %s\n" % (b"x" * 20_000) * 3_000)
    assert (status, output.splitlines()[-1]) == (0, b"errors: 0, replies: 3000")


@pytest.mark.system
@pytest.mark.parametrize("kind", [LocalCluster, LocalReplicated])
def test_a_scan_lists_the_keys_of_all_nodes(tmp_path, kind):
    keys = {b"key:%d" % number for number in range(50)}
    with kind(tmp_path) as cluster:
        assert cli(cluster.nodes[0].port, text=b"".join(b"SET %s 1\n" % k for k in keys))[0] == 0
        for node in cluster.nodes:
            status, output, _ = cli(node.port, "--scan", "--count", "3")
            assert (status, set(output.split())) == (0, keys)


@pytest.mark.system
def test_the_password_of_redis_cli_is_the_last_choice(port, tmp_path):
    assert cli(port, "PING", REDISCLI_AUTH="of another server")[:2] == (0, b"PONG\n")
    with ServerProcess(tmp_path / "data", "--requirepass", "right") as server:
        at = server.port
        assert cli(at, "PING", REDISCLI_AUTH="right") == (0, b"PONG\n", "")
        assert cli(at, "-a", "right", "PING", REDISCLI_AUTH="wrong") == (0, b"PONG\n", "")
        assert cli(at, "PING", REDISCLI_AUTH="wrong", RESPKV_REQUIREPASS="right")[0] == 0
        assert cli(at, "PING", REDISCLI_AUTH="wrong")[0] == 1
        assert cli(at, "--password=", "PING", REDISCLI_AUTH="right")[0] == 1
        for mode in ("--scan", "--pipe"):
            status, _, errors = cli(at, mode, "--pipe-timeout", "0", text=b"PING\n")
            assert (status, "NOAUTH" in errors) == (1, True)


@pytest.mark.system
def test_options_end_at_the_command(port):
    assert respkv("cli", "-u", f"redis://127.0.0.1:{port}/3", "SET", "-p", "--").stdout == "OK\n"
    assert (
        respkv("cli", "-h", "127.0.0.1", "-p", str(port), "-n", "3", "GET", "-p").stdout == "--\n"
    )


@pytest.mark.system
def test_a_write_whose_reply_is_lost_is_not_repeated(port):
    with redis.Redis(port=port) as client, Process() as shell:
        pipes = dict.fromkeys(("stdin", "stderr"), subprocess.PIPE)
        shell.spawn([*CLI, "-p", str(port)], env=environment(), **pipes)
        shell.process.stdin.write(b"BLPOP jobs 0\nSET later 1\n")
        shell.process.stdin.flush()
        wait_until(lambda: client.info()["blocked_clients"])
        client.client_kill_filter(_type="normal", skipme=True)
        assert b"may or may not have run" in shell.process.communicate(timeout=60)[1]
        assert (shell.process.returncode, client.get("later")) == (1, None)


@pytest.mark.system
@pytest.mark.parametrize("start", ["MULTI", "WATCH lost"])
def test_no_command_runs_outside_its_lost_transaction(port, start):
    with connect(port) as session, connect(port) as other:
        number = run(session, "CLIENT ID")
        run(session, start)
        run(other, f"CLIENT KILL ID {number}")
        run(other, "PING")
        for line in ("INCR lost", "INCR lost", "EXEC"):
            with pytest.raises(Unreachable):
                run(session, line)
        assert run(session, "EXISTS lost") == "0"


@pytest.mark.system
def test_a_redirect_that_a_script_returns_is_not_followed(port):
    script = b"redis.call('INCR', KEYS[1]) return {err='MOVED 1 127.0.0.1:%d'}" % port
    with connect(port) as session:
        assert session.run([b"EVAL", script, b"1", b"runs"], print).error
        assert run(session, "GET runs") == "1"


@pytest.mark.system
@pytest.mark.parametrize("kind", [LocalCluster, LocalReplicated])
def test_a_session_follows_redirects_and_outlives_its_node(tmp_path, kind):
    with kind(tmp_path) as cluster, connect(cluster.nodes[0].port) as session:
        run(session, "SELECT 2" if kind is LocalReplicated else "PING")
        for key in "abcdef":
            assert [run(session, line) for line in ("MULTI", f"INCR {key}", "EXEC")][-1] == "1"
        assert [run(session, f"EVAL return(7) 1 {key}") for key in "abcdef"] == ["7"] * 6

        with connect(cluster.nodes[0].port) as unmoved:
            run(unmoved, "SELECT 2" if kind is LocalReplicated else "PING")
            cluster.nodes[0].kill()
            with pytest.raises(Unreachable, match="was meant for"):
                run(unmoved, "SHUTDOWN")
            wait_until(lambda: [run(unmoved, f"GET {key}") for key in "abcdef"] == ["1"] * 6)


@pytest.mark.system
def test_a_node_that_lists_too_few_members_does_not_hide_the_others(tmp_path):
    with LocalReplicated(tmp_path) as cluster, connect(cluster.nodes[0].port) as session:
        run(session, "SET key 1")
        cluster.nodes[0].kill()
        alone = LocalNode(tmp_path / "alone", "--cluster-enabled", "no")
        alone.port = cluster.nodes[0].port
        alone.peers = f"127.0.0.1:{alone.port}"
        with alone:
            wait_until(lambda: b"myself" in alone.call("RESPKV.CLUSTER", "NODES"))
            assert run(session, "EXISTS key") == "0"
        wait_until(lambda: run(session, "GET key") == "1")


@pytest.mark.system
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ("CLIENT REPLY SKIP; ECHO 1; ECHO 2", "2"),
        ("client reply off; CLIENT REPLY SKIP; ECHO 1; ECHO 2; CLIENT REPLY ON", "OK"),
        ("CLIENT REPLY OFF; SET muted 1; RESET; GETDEL muted", "RESET 1"),
        ("MULTI; CLIENT REPLY OFF; DISCARD", "OK QUEUED OK"),
        ("MULTI; UNSUBSCRIBE a b; EXEC", "OK QUEUED unsubscribe a 0 unsubscribe b 0"),
        ("MULTI; SUBSCRIBE a; EXEC", "OK QUEUED subscribe a 1"),
        (
            "MULTI; PSUBSCRIBE a b; SELECT 5; SET k 5; EXEC; GET k",
            "OK QUEUED QUEUED QUEUED psubscribe a 1 psubscribe b 2 OK OK 5",
        ),
    ],
)
def test_each_command_gets_its_own_reply(port, protocol, lines, expected):
    shown = []
    with connect(port) as session:
        run(session, f"HELLO {protocol}")
        for line in f"{lines}; ECHO last".split(";"):
            session.run(line.encode().split(), shown.append)
    assert b" ".join(map(format_raw, shown)).decode().split() == [*expected.split(), "last"]


@pytest.mark.system
@pytest.mark.parametrize(
    ("words", "status"),
    [("<&-", 0), ("PING >&-", 0), ("PING >/dev/full", 1), ("0>/dev/null", 1), ("SYNC", 1)],
)
def test_an_unusable_stream_gives_at_most_one_message(port, words, status):
    command = ["sh", "-c", f'"$@" -p {port} {words}', "sh", *CLI]
    done = subprocess.run(command, env=environment(), capture_output=True, check=False)
    assert (done.returncode, done.stderr.count(b"\n")) == (status, status)


def test_a_history_may_have_any_line_ends(tmp_path):
    (path := tmp_path / "history").write_bytes(b"\xef\xbb\xbf+GET a\r\n# time\r+GET b")
    assert list(PrivateHistory(str(path), Commands()).load_history_strings()) == ["GET b", "GET a"]


def test_passwords_stay_out_of_the_history(tmp_path):
    commands = Commands()
    commands.docs = dict.fromkeys("AUTH HELLO ACL CONFIG MIGRATE GET".split(), Reply(b"*"))
    history = PrivateHistory(str(tmp_path / "history"), commands)
    for line in (
        "auth pw", '"AUTH" u pw', 'AUTH "pw', "AUHT pw", "pw", "HELLO 3 AUTH u pw",
        "ACL SETUSER u >pw", "acl setusr u >pw", "CONFIG SET hz 10 requirepass pw",
        "config set masterauth pw", "MIGRATE h 1 k 0 1 AUTH2 u pw", "GET author\nAUTH pw",
    ):  # fmt: skip
        history.append_string(line)
    assert list(history.load_history_strings()) == ["GET author"]
    assert (tmp_path / "history").stat().st_mode & 0o077 == 0


@pytest.mark.system
def test_the_shell_in_a_terminal(port, tmp_path):
    ours, theirs = os.openpty()

    def enter(keys, *expected):
        os.write(ours, keys.encode())
        seen = b""
        for text in map(str.encode, expected):
            while text not in seen:
                assert select.select([ours], [], [], WAIT_TIMEOUT_SECONDS)[0], seen
                seen += os.read(ours, 4096)
            seen = seen.partition(text)[2]

    variables = {"HOME": str(tmp_path), "TERM": "xterm", "PROMPT_TOOLKIT_NO_CPR": "1"}
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    command = ["setsid", "--ctty", "--wait", "env", "--default-signal=INT", *CLI, "-p", str(port)]
    with Process() as shell, redis.Redis(port=port) as client:
        shell.spawn(command, env=environment() | variables, **streams)
        prompt = f"{port}>"
        enter("", prompt)
        enter("incrbyf\t", "INCRBYFLOAT", "increment")
        enter(" typed 2\r", '"2"', prompt)
        enter("subscribe news\r", "(integer) 1")
        client.client_kill_filter(_type="pubsub")
        enter("", "may be missed", "(integer) 1")
        client.publish("news", "hello")
        enter("", '3) "hello"')
        enter("\x03", prompt)
        enter("get typed\r", '"2"', prompt)
        enter("\x04")
        assert shell.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    os.close(ours)
    os.close(theirs)
    assert "INCRBYFLOAT typed 2" in (tmp_path / ".respkv_history").read_text()


@pytest.mark.system
@pytest.mark.parametrize(
    ("text", "status"),
    [
        (b"\xef\xbb\xbfSELECT 3\r\nFLUSHDB\r\n", 0),
        ("DEL live\n".encode("utf-16"), 1),
        (b"DEL live\0copy\n", 1),
        (b"DEL other\rGET live\r", 1),
        (b'DEL "other\rlive"\r\r\n', 0),
        (b"SELECT 99\nFLUSHDB\n", 1),
        (b"MULTI\nDEL live\n", 1),
    ],
)
def test_unusual_input_deletes_no_other_key(port, text, status):
    with redis.Redis("127.0.0.1", port) as client:
        client.set("live", 1)
        done = subprocess.run(
            [*CLI, "-p", str(port)], input=text, env=environment(), capture_output=True, check=False
        )
        assert (done.returncode, client.exists("live")) == (status, 1)
