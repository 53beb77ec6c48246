"""A user with all commands cannot reach forbidden keys indirectly through any of them."""

import socket
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

import respkv.server.daemon.commands  # noqa: F401 - declares all commands
from respkv.cli.probe import probe
from respkv.data.commands.table import ADMIN, CONNECTION, INTERNAL, TABLE
from tests.harness.client import InlineClient
from tests.harness.local_cluster import replies_of
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

LIBRARY = (
    "#!lua name=l\\nredis.register_function('get', function() return redis.call('GET', 'x') end)"
    "\\nredis.register_function('spin', function() while true do end end)"
)


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    options = (
        *("--user", "bob on >pw ~[a-s]* %W~written &own &__key* +@all"),
        *("--enable-debug-command", "yes", "--slowlog-log-slower-than", "0"),
        *("--notify-keyspace-events", "KA", "--busy-reply-threshold", "10"),
    )
    with ServerProcess(tmp_path_factory.mktemp("users") / "data", *options) as server:
        with InlineClient(server) as admin:
            replies = admin.pipeline(
                *("MSET x hidden written hidden", "RPUSH list x", "GEOADD places 1 1 here"),
                *("XADD xs 1 f hidden", "XGROUP CREATE xs g 0", "XGROUP CREATE a g 0 MKSTREAM"),
                f'FUNCTION LOAD "{LIBRARY}"',
            )
            assert not any(isinstance(reply, str) for reply in replies)
        yield server


@pytest.mark.parametrize(
    "line",
    [
        *("COPY x b", "RENAME written b", "SET written 1 GET", "LCS b x", "BITOP OR b x", "DUMP x"),
        *("SORT list BY nosort GET *", "SORT_RO list BY *", "SORT list STORE by GET *"),
        "SORT list ALPHA STORE by STORE x",
        "GEORADIUS places 1 1 1 km STORE b STORE x",
        "GEORADIUSBYMEMBER places here 1 km STOREDIST b STOREDIST x",
        "XREADGROUP COUNT 1 GROUP g streams streams a xs > >",
        *("DEBUG DIGEST-VALUE x", "DEBUG OBJECT x", "MEMORY USAGE x", "FCALL get 0"),
        "EVAL_RO \"return redis.call('GET', 'x')\" 0",
        "EVAL \"return redis.call('SORT', 'list', 'ALPHA', 'GET', '*')\" 0",
    ],
)
def test_indirect_access_is_refused_alone_and_in_a_transaction(
    guarded: ServerProcess, line: str
) -> None:
    with InlineClient(guarded, "bob pw") as bob:
        for replies in (bob.pipeline(line), bob.pipeline("MULTI", line, "EXEC")):
            assert any(
                word in str(replies) for word in ("NOPERM", "ACL perm", "ACL failure in script")
            )


def test_clients_cannot_call_log_only_commands(guarded: ServerProcess) -> None:
    internal = {
        name.decode(): abs(command.arity)
        for name, command in TABLE.items()
        if command.flags & (INTERNAL | CONNECTION | ADMIN) == INTERNAL
    }
    assert "RESPKV.EVAL" in internal
    for login in ("", "bob pw"):
        with InlineClient(guarded, login) as talk:
            for name, arity in internal.items():
                line = name + " 0" * (arity - 1)
                for reply in (
                    *talk.pipeline(line, line),
                    talk.pipeline("MULTI", line, "DISCARD")[1],
                ):
                    assert reply.startswith("ERR unknown command"), line


@pytest.mark.parametrize("login", ["AUTH bob pw", "HELLO 2 AUTH bob pw"])
def test_commands_after_a_login_in_a_transaction_run_as_the_new_user(
    guarded: ServerProcess, login: str
) -> None:
    with InlineClient(guarded) as talk:
        replies = talk.pipeline("MULTI", "SET b 1", login, "EXEC", "GET x", "SET x taken")
        assert [str(reply)[:6] for reply in replies[-2:]] == ["NOPERM"] * 2


def test_scripts_of_a_tracking_client_run_as_its_current_user(guarded: ServerProcess) -> None:
    script = "EVAL \"return redis.call('GET', 'x')\" 0"
    with InlineClient(guarded) as talk:
        assert talk.pipeline("CLIENT TRACKING ON", script) == [b"OK", b"hidden"]
        assert talk("AUTH bob pw") == b"OK"
        assert "ACL failure in script" in talk(script)


def test_each_command_of_a_run_is_checked(guarded: ServerProcess) -> None:
    with InlineClient(guarded, "bob pw") as bob:
        assert bob("GET missing") is None
        first, second = bob.pipeline("GET missing", "GET x")
        assert (first, second[:6]) == (None, "NOPERM")


def test_monitor_slowlog_and_notifications_hide_values_of_forbidden_keys(
    guarded: ServerProcess,
) -> None:
    with (
        InlineClient(guarded) as admin,
        InlineClient(guarded, "bob pw") as monitor,
        InlineClient(guarded, "bob pw") as bob,
    ):
        assert monitor("MONITOR") == b"OK"
        admin.pipeline(
            *("SET x hidden", "MSET b 1 written hidden", "PUBLISH other hidden"),
            "EVAL \"redis.call('SET', 'x', ARGV[1])\" 0 hidden",
        )
        admin("SET b shown")
        while b"shown" not in (line := monitor.reply()):
            assert b"hidden" not in line
        slow = str(bob("SLOWLOG GET -1"))
        assert ("shown" in slow, "hidden" in slow) == (True, False)
        assert "hidden" in str(admin("SLOWLOG GET -1"))
        bob("SUBSCRIBE __keyspace@0__:x")
        admin("SET x hidden")
        assert bob.reply() == [b"message", b"__keyspace@0__:x", b"set"]


def test_the_arguments_of_a_running_function_are_not_shown(guarded: ServerProcess) -> None:
    with InlineClient(guarded) as admin, InlineClient(guarded, "bob pw") as bob:
        admin.send_all("FCALL spin 1 x hidden")
        wait_until(lambda: bob("FUNCTION STATS")[1] is not None)
        shown = bob("FUNCTION STATS")
        assert bob("FUNCTION KILL") == b"OK"
        admin.reply()
        assert "hidden" not in str(shown)


def test_tools_work_for_a_user_with_admin_permissions(guarded: ServerProcess) -> None:
    assert probe("ping", ["--port", str(guarded.port), "--user", "bob", "--password", "pw"]) == 0
    with InlineClient(guarded, "bob pw") as bob:
        assert "not part of a cluster" in bob("RESPKV.MEMBERS")
        assert bob("RESPKV.USERS 99 ALL").startswith("ERR unknown command")
        assert bob("ACL SETUSER carol on nopass +@all -@admin") == b"OK"
    with InlineClient(guarded, "carol any") as carol:
        assert carol("RESPKV.MEMBERS").startswith("NOPERM")


def test_http_loses_access_when_the_default_user_does(tmp_path: Path) -> None:
    port = listening_port()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def status() -> int:
        try:
            with direct.open(
                f"http://127.0.0.1:{port}/kv/x", timeout=WAIT_TIMEOUT_SECONDS
            ) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            with error:
                return error.code
        except OSError:
            return 0

    with (
        ServerProcess(tmp_path / "data", "--http-port", str(port)) as server,
        InlineClient(server) as admin,
    ):
        admin("SET x 1")
        wait_until(lambda: status() == 200)
        assert admin("ACL SETUSER default resetkeys") == b"OK"
        assert status() == 403
        assert admin("ACL SETUSER default allkeys >sesame") == b"OK"
        assert status() == 401


@pytest.mark.parametrize("change", ["CONFIG SET requirepass sesame", "ACL SETUSER default >sesame"])
@pytest.mark.parametrize("naming", [b"CLIENT SETNAME", b"HELLO 2 SETNAME"])
def test_http_connection_that_has_not_set_its_name_yet_also_loses_access(
    tmp_path: Path, change: str, naming: bytes
) -> None:
    with (
        ServerProcess(tmp_path / "data") as server,
        socket.create_connection(("127.0.0.1", server.port), WAIT_TIMEOUT_SECONDS) as early,
        InlineClient(server) as admin,
    ):
        assert admin(change) == b"OK"
        early.sendall(naming + b" respkv-http\r\n")
        assert replies_of(early, 2)[-1] == "closed"
