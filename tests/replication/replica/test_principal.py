"""Permissions are rechecked for commands whose user changes while they are in flight."""

import subprocess
import sys

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import COMMANDS
from respkv.base.script_sha import sha_of
from respkv.data.commands.table import SCRIPT, resolve, resolve_logged
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.principal import Principal
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient
from tests.replication.replica.test_forwarding import Follower

OK = b"+OK\r\n"
NO_KEY = b"-NOPERM No permissions to access a key\r\n"
SETS = b"return redis.call('SET', ARGV[1], 1)"


def change(version: int, item: bytes, action: bytes = b"PUT") -> list[bytes]:
    """Return an ACL change in its logged form."""
    return [b"RESPKV.USERS", b"%d" % version, action, item]


def client_of(name: bytes) -> RecordingClient:
    """Return a client whose commands were authorized against ACL version 1."""
    client = RecordingClient()
    client.principal = Principal(name, 1)
    return client


class Leader(OneVoter):
    """A sole voter on which bob initially has all permissions."""

    def __init__(self, is_speculative: bool) -> None:
        super().__init__(FaultyDisk(SeededRng(1)))
        self.change(1, b"bob on ~* &* +@all")
        self.turns()
        if is_speculative:
            self.submit(RecordingClient(), b"EVAL", b"return 1", b"0")

    def change(self, *fields) -> None:
        """Submit an ACL change."""
        argv = change(*fields)
        self.replica.submit_write(
            RecordingClient(), resolve_logged(argv), [argv], encode_command(argv)
        )

    def keys_among(self, names: bytes) -> bytes:
        """End the turn and return which of these keys exist, also after a restart."""
        self.turns()
        keyspace = self.replica.keyspace
        found = [name for name in names.split() if keyspace.contains(name)]
        self.wal.close()
        again = OneVoter(self.disk).replica.keyspace
        assert [name for name in names.split() if again.contains(name)] == found
        return b" ".join(found)


@pytest.fixture(params=[False, True], ids=["logged first", "beside a script"])
def node(request) -> Leader:
    return Leader(request.param)


@pytest.mark.parametrize("name", [b"bob", b"default"])
def test_each_command_is_checked_against_the_acl_at_its_log_position(
    node: Leader, name: bytes
) -> None:
    client, internal = client_of(name), RecordingClient()
    node.submit(client, b"SET", b"before", b"1")
    node.change(2, name + b" on ~own +@all")
    node.submit(client, b"SET", b"after", b"1")
    node.submit(internal, b"SET", b"other", b"1")
    node.submit(client, b"SET", b"own", b"1")
    node.replica.submit_read(client, resolve([b"GET", b"other"]), [[b"GET", b"other"]])
    assert node.keys_among(b"before after other own") == b"before other own"
    assert client.replies == [OK, NO_KEY, OK, NO_KEY]


def test_nothing_runs_for_a_deleted_user(node: Leader) -> None:
    bob = client_of(b"bob")
    node.change(2, b"bob", b"DROP")
    node.submit(bob, b"SET", b"key", b"1")
    assert node.keys_among(b"key") == b""
    assert bob.replies == [b"-NOPERM the user that sent this command no longer exists\r\n"]


@pytest.mark.parametrize("first", [[b"SET", b"key", b"1"], [b"EVAL", SETS, b"0", b"key"]])
def test_a_transaction_runs_what_is_still_allowed(node: Leader, first: list[bytes]) -> None:
    bob = client_of(b"bob")
    node.change(2, b"bob on ~own +@all")
    argvs = [first, [b"SET", b"own", b"1"]]
    queued = Transaction(bob)
    queued.commands = [(resolve(argv).handler, argv, False) for argv in argvs]
    queued.is_speculative = resolve(first).flags & SCRIPT != 0
    node.replica.submit_transaction(bob, queued, list(map(encode_command, argvs)), [b"EXEC"])
    assert node.keys_among(b"key own") == b"own"
    (reply,) = bob.replies
    assert reply.startswith(b"*2\r\n-")
    assert reply.endswith(OK)


@pytest.mark.parametrize(
    ("rules", "written"),
    [
        (b"~own +@all", b"own"),
        (b"~* +set", b""),
        (b"~* +set +evalsha", b"key own"),
        (b"~* +set +evalsha|" + sha_of(SETS), b"key own"),
    ],
)
def test_a_script_needs_permission_for_itself_and_for_its_calls(
    rules: bytes, written: bytes
) -> None:
    node, bob = Leader(is_speculative=False), client_of(b"bob")
    node.change(2, b"bob on " + rules)
    node.submit(bob, b"EVAL", SETS, b"0", b"key")
    node.submit(bob, b"EVAL", SETS, b"0", b"own")
    assert node.keys_among(b"key own") == written


def test_a_follower_that_missed_an_acl_change_cannot_bypass_it() -> None:
    node, writer, reader = Follower(), client_of(b"default"), client_of(b"default")
    node.write(writer, b"SET", b"key", b"1")
    node.read(reader, b"GET", b"key")
    node.append((encode_command(change(2, b"default on ~own +@all")), COMMANDS), *node.forwarded())
    node.confirm_reads()
    assert writer.replies == reader.replies == [NO_KEY]
    assert not node.replica.keyspace.contains(b"key")


@pytest.mark.slow
def test_a_restore_knows_every_command_that_acl_rules_may_name() -> None:
    """A user with an unknown rule would have no permissions there, and lose its writes."""
    names = "import {}; from respkv.data.acl.selector import all_names; print(sorted(all_names()))"
    tool, server = (
        subprocess.check_output([sys.executable, "-c", names.format(f"respkv.{module}")])
        for module in ("tools.backup.history.cut", "server.daemon.serve")
    )
    assert tool == server
