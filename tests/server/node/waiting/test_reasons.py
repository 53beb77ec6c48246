"""Every reason to wait keeps its rules, in every placement where it can occur."""

import pytest

from respkv.data.commands.table import AFTER_REPLIES, BLOCKING, DIVIDES, INDEXED, resolve
from respkv.server.node.waiting.reasons import CANCEL, DISCARD, REASONS, RUN
from tests.server.node.waiting.scenarios import SCENARIOS, SECONDS
from tests.server.node.waiting.stage import INCREMENT, READ, STEP, server_end, staged, succeeded

BY_NAME = {reason.name: reason for reason in REASONS}
CASES = [
    pytest.param(name, placement, marks=[pytest.mark.slow] * placement.endswith("lease"))
    for name, scenario in SCENARIOS.items()
    for placement in scenario.placements
]
PAUSE = "CLIENT PAUSE 60000 WRITE"


class WaitingClient:
    """A client that has sent two steps around a scenario's commands, and now waits."""

    def __init__(self, stage, scenario):
        self.reason, self.before = BY_NAME[scenario.reason], stage.count()
        self.client = stage.node.raw_client()
        self.client.call("PING")
        self.middle = scenario.prepare(stage, self.client) or []
        self.client.send_all(*STEP, *self.middle, *STEP, "ECHO end")
        stage.until_waiting(self.client, scenario.reason)

    def finish(self):
        """Return the counter's values in the replies of both steps."""
        replies = []
        with self.client:
            while (reply := self.client.reply()) != b"end":
                replies += succeeded([reply])
        first = replies[-2 * len(STEP) - len(self.middle) :][: len(STEP)]
        return list(map(int, first)), list(map(int, replies[-len(STEP) :]))

    def may_be_divided(self):
        calls = [each.split() if isinstance(each, str) else each for each in self.middle]
        flags = [resolve([word.encode() for word in call]).flags for call in calls]
        declared = AFTER_REPLIES | BLOCKING | DIVIDES | INDEXED
        return self.reason.divides or any(each & declared for each in flags)


def check_pipelines_stay_whole(stage, scenario):
    held = WaitingClient(stage, scenario)
    rivals = [node.raw_client() for node in stage.writable]
    for rival in rivals:
        rival.send_all(*STEP)
    first, second = held.finish()
    steps = [first, second]
    for rival in rivals:
        with rival:
            steps.append(list(map(int, succeeded(rival.replies(len(STEP))))))
    for before, written, after in steps:
        assert written == after, steps
        assert written == before + 1 or scenario.reason == "client-pause", steps
    if not (held.middle and held.may_be_divided()):
        assert second[0] == first[-1], steps
    assert stage.count() == held.before + len(steps)


def check_a_pause_freezes_the_data(stage, scenario, *pause):
    held = WaitingClient(stage, scenario)
    stage.send_aside(INCREMENT)
    stage.run(*pause)
    frozen = stage.run(READ, "DBSIZE")
    stage.cluster.advance(2 * SECONDS)
    assert stage.run(READ, "DBSIZE") == frozen
    stage.run("CLIENT UNPAUSE")
    held.finish()
    stage.cluster.advance(0.05)
    assert stage.count() == held.before + 3


def check_a_close_follows_the_table(stage, scenario, how):
    held = WaitingClient(stage, scenario)
    session = server_end(held.client)._protocol.session
    if held.reason.on_close == CANCEL or held.reason.is_reported_blocked:
        stage.until(lambda: b" flags=b " in stage.run("CLIENT LIST")[0])
    getattr(held.client.socket, how)()
    stage.until(lambda: session.id not in stage.machine.node.clients, lambda: "the client stays")
    stage.cluster.advance(2 * SECONDS)
    increments = {RUN: 2, CANCEL: 1, DISCARD: 0}[held.reason.on_close]
    if scenario.reason == "read-ahead" and not stage.machine.led:
        # A follower's freeze is an outage, which makes a closed client's writes late.
        increments = 0
    assert stage.run(INCREMENT) == [held.before + increments + 1]
    assert session.inbox.wait is None
    assert not session.inbox.has_requests
    info = stage.node.info("clients", "respkv")
    assert info["connected_clients"] == "2"  # the operator, and the client that asks
    assert info["blocked_clients"] == info["admission_waiting_clients"] == "0"
    assert stage.run("RPUSH {t}empty x", "PUBLISH news x") == [1, 0]
    assert stage.run("LPOP {t}empty", PAUSE, "CLIENT UNPAUSE") == [b"x", b"OK", b"OK"]


def test_every_reason_has_a_scenario():
    assert sorted({each.reason for each in SCENARIOS.values()}) == sorted(
        each.name for each in REASONS
    )


@pytest.mark.slow
@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize(("name", "placement"), CASES)
def test_a_wait_keeps_its_rules(name, placement):
    """The checks share a deployment, whose start costs more than they do."""
    scenario = SCENARIOS[name]
    with staged(placement, *scenario.options) as stage:
        check_pipelines_stay_whole(stage, scenario)
        check_a_pause_freezes_the_data(stage, scenario, PAUSE)
        check_a_pause_freezes_the_data(stage, scenario, "MULTI", PAUSE, "EXEC")
        check_a_close_follows_the_table(stage, scenario, "close")
        check_a_close_follows_the_table(stage, scenario, "reset")
