"""`--replay` and `--pause` on linked wallets, while transfers go on, in all modes."""

import random
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager

import pytest

from respkv.tools.backup.undo import undo as undo_module
from respkv.tools.backup.undo.pause import Pause
from respkv.tools.remote.client import RespClient
from tests.harness.wait import wait_until
from tests.tools.backup.tools import create, fail, quiet_moment
from tests.tools.backup.undoing import conflicts_of, logged_in, repeating, replay

pytestmark = pytest.mark.system

WALLETS = [f"{{bank}}wallet:{number}" for number in range(48)]
TRANSFER = "redis.call('DECRBY', KEYS[1], ARGV[1]); redis.call('INCRBY', KEYS[2], ARGV[1])"
# The tool loses its first attempt, pauses at once, and is killed in the pause or after its UNDO.
KILLED = """
import os, sys
from respkv.cli.backup.restore import restore
from respkv.tools.backup.undo import pause, undo
undo.RETRY_SECONDS, undo.replies_to = 0, lambda _, asked: [0] * len(asked)
end_with = pause.Pause.end_with
def dying(*arguments):
    if sys.argv[1] == "before" or end_with(*arguments) == [1]:
        os._exit(9)
    return [0]
pause.Pause.end_with = dying
restore(sys.argv[2:])
"""


class Bank:
    """Wallets that the bad user has damaged in one step, and their balances without that."""

    def __init__(self, deployment, url, is_replicated):
        self.deployment, self.url = deployment, url
        self.good = logged_in(deployment, "good")
        self.port = deployment.port if is_replicated else deployment.router()(WALLETS[0])
        self._ports = deployment.ports if is_replicated else [self.port]
        self._transfers = []
        deployment.run(*[("SET", key, "1000") for key in WALLETS])
        self._bad = logged_in(deployment, "bad")
        self.since = quiet_moment()
        self.damage()
        create(url, deployment)

    def damage(self):
        self._bad.run(["MSET", *[word for key in WALLETS for word in (key, "7")]])

    @contextmanager
    def busy(self, clients, seconds=0.0):
        with ExitStack() as stack:
            ports = (self._ports * clients)[:clients]
            connections = [stack.enter_context(self.good.connect(port)) for port in ports]
            writes = [lambda each=each: self.transfer(each) for each in connections]
            stack.enter_context(repeating(*writes, seconds=seconds))
            self.await_transfers()
            yield
            self.await_transfers()

    def await_transfers(self):
        count = len(self._transfers) + 5
        wait_until(lambda: len(self._transfers) >= count)

    def transfer(self, client):
        rng = random.Random(len(self._transfers))
        pair, amount = rng.sample(WALLETS, 2), str(rng.randrange(1, 50))
        if rng.random() < 0.5:
            assert client.call("EVAL", TRANSFER, "2", *pair, amount) is None
        else:
            calls = ("DECRBY", pair[0], amount), ("INCRBY", pair[1], amount)
            assert isinstance(client.pipeline("MULTI", *calls, "EXEC")[-1], list)
        self._transfers.append((*pair, int(amount)))

    def replay(self, *options):
        return replay(self.deployment, self.url, self.since, *options)

    def check(self, start):
        expected = dict.fromkeys(WALLETS, start)
        for payer, payee, amount in self._transfers:
            expected[payer] -= amount
            expected[payee] += amount
        assert list(map(int, self.deployment.run(("MGET", *WALLETS))[0])) == [*expected.values()]

    def paused_ms(self):
        return int(self.deployment.info("paused_timeout_milliseconds", self.port))


@pytest.fixture(params=["source", "replicated", "cluster"])
def bank(request, url):
    return Bank(request.getfixturevalue(request.param), url, request.param == "replicated")


@pytest.fixture
def always_late(bank, monkeypatch):
    """Let a transfer get ahead of each UNDO without a pause, however fast the machine is."""
    replies_to = undo_module.replies_to

    def late(*arguments):
        with bank.good.connect(bank.port) as client:
            bank.transfer(client)
        return replies_to(*arguments)

    monkeypatch.setattr(undo_module, "replies_to", late)
    monkeypatch.setattr(undo_module, "RETRY_SECONDS", 0.2)


def test_at_a_low_rate_no_pause_is_needed(bank):
    with bank.busy(1, seconds=0.05):
        assert bank.replay()["restored"] == len(WALLETS)
        bank.await_transfers()
        assert bank.replay()["restored"] == 0
    bank.check(1000)


def test_at_a_high_rate_only_a_pause_succeeds(bank, always_late):
    with bank.busy(3, seconds=0.002):
        assert len(bank.replay("--dry-run", "--pause")["values"]) == len(WALLETS)
        reasons = list(conflicts_of(bank.replay()).values())
        assert (len(reasons), reasons[0][-11:]) == (len(WALLETS), "add --pause")
    bank.check(7)
    with bank.busy(3, seconds=0.002):
        for port in bank.deployment.ports:  # a leader and followers
            assert bank.replay("--pause", "--port", port)["restored"] == len(WALLETS)
            bank.damage()
        assert bank.replay("--pause")["complete"]
    bank.check(1000)


def test_no_pause_is_advised_or_spent_for_a_key_that_is_too_large(source, url, monkeypatch):
    bad, good = logged_in(source, "bad"), logged_in(source, "good")
    source.run(("HSET", "large", "padding", random.Random(0).randbytes(70_000)))
    since = quiet_moment()
    bad.run("HINCRBY large count 100")
    create(url, source)
    replies_to = undo_module.replies_to

    def late(*arguments):
        good.run("HINCRBY large count 1")
        return replies_to(*arguments)

    monkeypatch.setattr(undo_module, "replies_to", late)
    monkeypatch.setattr(undo_module, "RETRY_SECONDS", 0)
    for options in [], ["--pause"]:
        reason = conflicts_of(replay(source, url, since, *options))["large"]
        assert "too large for --pause, so stop its writers" in reason
    monkeypatch.undo()
    assert replay(source, url, since)["complete"]
    assert source.run("HGET large count") == [b"2"]


def test_a_pause_succeeds_although_the_undo_arrives_in_several_packets(
    bank, always_late, monkeypatch
):
    send = RespClient.send

    def slowly(client, requests):
        client._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for at in range(0, len(requests), 1400):
            time.sleep(0.002 if at else 0)  # as on a slow network
            send(client, requests[at : at + 1400])

    monkeypatch.setattr(RespClient, "send", slowly)
    with bank.busy(3, seconds=0.002):
        assert bank.replay("--pause")["restored"] == len(WALLETS)
    bank.check(1000)


@pytest.mark.parametrize("moment", ["before", "after"])
def test_a_tool_that_dies_stops_no_writes_and_can_be_repeated(bank, always_late, moment):
    words = [bank.url, "--undo-user", "bad", "--since", bank.since, "--port", bank.deployment.port]
    command = [sys.executable, "-c", KILLED, moment, *map(str, words)]
    with bank.busy(3, seconds=0.01):
        killed = subprocess.run([*command, "--replay", "--match", "*", "--pause"], timeout=60)
        assert killed.returncode == 9
        assert bank.paused_ms() < 1000
        bank.await_transfers()
        result = bank.replay("--pause")
    assert (result["complete"], result["restored"]) == (True, len(WALLETS) * (moment == "before"))
    bank.check(1000)


@pytest.mark.parametrize("method", ["begin", "end_with"])
def test_the_pause_of_somebody_else_is_not_ended(bank, always_late, monkeypatch, method):
    original, began = getattr(Pause, method), []

    def after_another(*arguments):
        if not began:
            began.append(time.monotonic())
            bank.deployment.call("CLIENT", "PAUSE", "1500", "WRITE", port=bank.port)
        return original(*arguments)

    monkeypatch.setattr(Pause, method, after_another)
    assert bank.replay("--pause")["complete"]
    assert time.monotonic() - began[0] >= 1.5
    bank.check(1000)


@pytest.mark.parametrize("command", ["client|pause", "client|unpause", "info", "multi"])
def test_a_user_who_may_not_pause_is_refused_before_any_write(source, url, command):
    bank = Bank(source, url, False)
    source.call("ACL", "SETUSER", "operator", "on", ">secret", "~*", "&*", "+@all", f"-{command}")
    words = "--undo-user", "bad", "--since", bank.since, "--replay", "--match", "*", "--pause"
    login = "--user", "operator", "--password", "secret"
    error = fail("restore", url, "--port", source.port, *words, *login)
    assert "NOPERM" in error
    assert "Log in as an administrator" in error
    bank.check(7)
