"""A takeover in chosen histories, and a few seeds; `python -m tests takeovers` runs more."""

import pytest

from respkv.base.errors import LogFailed
from respkv.replication.replica.snapshots.damage_recovery import INSTALLED_PER_BYTE
from tests.replication.replica.test_redelivery import items, take
from tests.simulation.runs import run_seed
from tests.simulation.sites.seeds import Drill
from tests.simulation.sites.two_sites import TwoSites, consent_to, is_complete, node_id, parsed

LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


def lose(nodes):
    for node in nodes:
        node.machine.may_exit = True
        node.machine.crash(power_loss=True)


def save_checkpoint(sites, node):
    manager = node.machine.member.partitions.snapshot_managers[0]
    node.machine.handle(lambda: manager.checkpointer.save(lambda _: None, is_urgent=True))
    sites.wait(3)
    return manager


@pytest.mark.parametrize(
    "seed", [1, 2, *[pytest.param(at, marks=pytest.mark.slow) for at in (3, 4)]]
)
def test_seed(seed):
    assert run_seed(Drill, seed, 60).failure == ""


@pytest.mark.parametrize(("layout", "factor"), [("ab", 0), ("aabb", 0), ("aabb", 2)])
def test_all_state_survives_and_the_old_nodes_stop(layout, factor):
    with TwoSites(layout, factor=factor) as sites:
        sites.lead_at("a")
        old, new = sites.a[0], sites.b[0]
        once = "RESPKV.ONCE", "client", "1", "INCR", "{k}count"
        for argv in (
            ("SET", "{k}", "value", "EX", "1000"),
            ("ACL", "SETUSER", "app", "on", ">secret"),
            ("FUNCTION", "LOAD", LIBRARY),
        ):
            assert isinstance(sites.ask(old, *argv), bytes)
        assert sites.ask(old, *once) == 1
        lose(sites.a)
        plan = sites.plan()
        assert plan["doubts"] == []
        assert [each["id"] for each in plan["lost"]] == list(map(node_id, sites.a))
        assert 0 < new.machine.now_ms() - plan["last_contact_ms"] < 5000
        began = sites.world.now
        assert sites.confirm(plan) == plan
        assert sites.ask(new, *once) == 1
        assert sites.ask(new, "INCR", "{k}count") == 2
        assert sites.world.now - began < 2_000_000
        assert 900 < sites.ask(new, "TTL", "{k}") <= 1000
        assert sites.ask(new, "FCALL", "one", "1", "{k}") == 1
        assert sites.ask(new, "AUTH", "app", "secret") == b"OK"
        sites.until("it completes", lambda: is_complete(new, plan))
        for node in sites.a:
            for _ in range(2):
                assert "has taken over" in node.launch_until_exit()
        assert "no quorum is lost" in str(new.call("RESPKV.TAKEOVER"))


@pytest.mark.parametrize("layout", ["ab", "aabb"])
def test_the_unconfirmed_jobs_of_the_lost_site_return(layout):
    with TwoSites(layout) as sites:
        sites.lead_at("a")
        take(sites.a[0], "confirmed").call("PING")
        take(sites.a[0], "1"), take(sites.a[-1], "2")
        survivor = take(sites.b[0], "3")
        sites.wait(0.5)
        lose(sites.a)
        sites.take_over()
        sites.wait(4)
        assert items(sites.b[0]) == [b"2", b"1"]
        assert survivor.call("PING") == b"PONG"


@pytest.mark.parametrize(("layout", "factor"), [("aab", 0), ("aab", 3)])
def test_a_minority_is_refused(layout, factor):
    with TwoSites(layout, factor=factor) as sites:
        sites.cut()
        assert "fewer than half" in (refusal := sites.plan(sites.b[0]))
        assert "restore --from-dir" in refusal


def test_a_quorum_needs_no_takeover():
    with TwoSites("abb") as sites:
        lose(sites.a)
        assert "no quorum is lost" in sites.plan()


def test_the_consent_must_name_the_lost_nodes():
    with TwoSites("ab") as sites:
        lose(sites.a)
        sites.plan()
        assert "nothing was changed" in str(sites.b[0].call("RESPKV.TAKEOVER", "CONFIRM", "other"))
        assert not sites.has_taken_over()


def test_an_older_disk_needs_accept_loss():
    with TwoSites("ab") as sites:
        (a,), (b,) = sites.a, sites.b
        image = b.machine.disk.durable_image()
        assert a.call("SET", "key", "forgotten") == b"OK"
        lose([a, b])
        b.machine.disk = image
        b.launch()
        plan = sites.plan()
        assert "has not caught up" in plan["doubts"][0]
        assert "nothing was changed" in sites.confirm(plan | {"doubts": []})
        assert not sites.has_taken_over()
        sites.take_over()
        assert sites.ask(b, "GET", "key") is None


def test_a_survivor_that_does_not_sync_needs_accept_loss():
    with TwoSites("ab", "--appendfsync", "everysec") as sites:
        lose(sites.a)
        assert "appendfsync always" in sites.plan()["doubts"][0]


def test_half_of_the_voters_cannot_remove_one_of_the_other_half():
    """The link fails when the removal of b2 is decided, and before the voters change."""
    with TwoSites("aabb") as sites:
        sites.lead_at("a")
        a1, a2, _, b2 = sites.cluster.nodes
        b2.kill()
        sites.wait(2)
        a1.raw_client().send("RESPKV.MEMBERS", "REMOVE", node_id(b2))
        while not any(node.machine.member.topology.removed for node in (a1, a2)):
            sites.wait(0.001)
        sites.cut()
        b2.launch()
        sites.wait(3)
        assert a1.call("SET", "key", "split brain") != b"OK"


def test_a_takeover_that_one_survivor_has_stored_never_takes_effect_later():
    with TwoSites("aabb") as sites:
        a1, _, b1, b2 = sites.cluster.nodes
        sites.cut()
        plan = sites.plan()
        sites.cluster.delay(b2, b1, 0.02)
        client = b1.raw_client()
        client.send(*consent_to(plan))
        sites.wait(0.01)  # b2 has answered the survey
        sites.cut([b1], [b2])
        assert "a takeover is undecided" in parsed(client.reply())
        b1.kill()
        sites.heal()
        assert sites.ask(a1, "SET", "key", "later") == b"OK"
        sites.cut()
        b1.launch()
        sites.wait(4)
        assert not sites.has_taken_over()
        sites.heal()
        assert sites.ask(b1, "GET", "key") == b"later"


def test_a_takeover_that_all_survivors_have_stored_takes_effect_after_a_crash():
    with TwoSites("aabb") as sites:
        a1, _, b1, b2 = sites.cluster.nodes
        sites.cut()
        plan = sites.plan()
        sites.cluster.delay(b2, b1, 0.02)
        b1.raw_client().send(*consent_to(plan))
        while not b2.machine.member.membership.pending_takeover:
            sites.wait(0.001)
        sites.cut([b1], [b2])
        b1.kill()
        b2.kill()
        b2.launch()
        sites.heal()
        sites.wait(4)
        assert "Start or reconnect" in b2.info("respkv")["alarm_takeover_pending"]
        assert a1.call("SET", "key", "split brain") != b"OK"
        for node in sites.a:
            node.machine.may_exit = True
        b1.launch()
        sites.until("it completes", lambda: is_complete(b1, plan))
        assert "alarm_takeover_pending" not in b2.info("respkv")


def test_a_survivor_that_hears_a_lost_node_after_the_survey_refuses():
    with TwoSites("aabb") as sites:
        a1, _, b1, b2 = sites.cluster.nodes
        sites.cut()
        plan = sites.plan()
        sites.cluster.delay(b2, b1, 0.7)
        client = b1.raw_client()
        client.send(*consent_to(plan))
        sites.wait(0.01)
        sites.cut_links.difference_update(sites.links([a1], [b2]))
        assert "nothing was changed" in parsed(client.reply())
        sites.heal()
        assert sites.ask(b1, "SET", "key", "1") == b"OK"
        assert not sites.has_taken_over()


def test_a_full_disk_refuses_and_defers_nothing(monkeypatch):
    def fail(_):
        raise OSError(28, "No space left on device")

    with TwoSites("ab") as sites:
        sites.cut()
        plan = sites.plan()
        with monkeypatch.context() as patch:
            patch.setattr(sites.b[0].machine.member.membership._file, "write", fail)
            assert "No space left on device; nothing was changed" in sites.confirm(plan)
        sites.heal()
        sites.wait(4)
        assert sites.ask(sites.a[0], "SET", "key", "1") == b"OK"
        assert not sites.has_taken_over()


def test_a_failed_write_that_has_stored_the_takeover_is_no_refusal(monkeypatch):
    def fail(_):
        raise OSError(5, "Input/output error")

    with TwoSites("ab") as sites:
        (b,) = sites.b
        sites.cut()
        plan = sites.plan()
        monkeypatch.setattr(b.machine.disk, "sync_directory", fail)
        with pytest.raises(LogFailed, match="this node stops"):
            sites.confirm(plan)
        monkeypatch.undo()
        sites.cluster._network.failure = None
        b.kill()
        b.launch()
        sites.until("it completes", lambda: is_complete(b, plan))


def test_an_outdated_node_does_not_stop_a_quorum():
    with TwoSites("ab") as sites:
        (a,), (b,) = sites.a, sites.b
        image = b.machine.disk.durable_image()
        joining = sites.cluster.start_joining_node()
        sites.ask(a, "RESPKV.MEMBERS", "ADD", joining)
        sites.a.append(sites.cluster.nodes[-1])
        sites.until("it votes", lambda: a.info("respkv")["voter_sets"].count("/") == 2)
        sites.cut()
        b.kill()
        b.machine.disk = image
        b.launch()
        assert sites.take_over()["doubts"]
        sites.heal()
        sites.until("the alarm", lambda: "alarm_taken_over" in a.info("respkv"))
        assert sites.ask(a, "SET", "key", "1") == b"OK"


def test_an_old_node_that_missed_a_change_of_the_voters_serves_nothing():
    with TwoSites("aab") as sites:
        a1, a2 = sites.a
        joining = sites.cluster.start_joining_node()
        a2.kill()
        sites.ask(a1, "RESPKV.MEMBERS", "ADD", joining)
        sites.until("it votes", lambda: a1.info("respkv")["voter_sets"].count("/") == 3)
        sites.wait(2)
        lose([a1])
        sites.wait(2)
        assert sites.take_over()["doubts"] == []
        a1.launch_until_exit()
        a2.launch()
        alarm = sites.until("the alarm", lambda: a2.info("respkv").get("alarm_taken_over"))
        assert "stop this node" in alarm
        assert isinstance(a2.call("GET", "key"), Exception)


def test_a_witness_cannot_take_over():
    with TwoSites("ab") as sites:
        sites.cut()
        member = sites.b[0].machine.member
        replica = member.partitions.groups[0]
        member.witnesses._become_witness(replica, replica.raft.last_index + 1)
        assert "complete and undamaged" in sites.plan()


def test_a_surviving_majority_must_have_what_it_has_witnessed():
    """Only the metadata group has lost its quorum."""
    with TwoSites("aaabb", "--cluster-partitions", "1", factor=3) as sites:
        nodes = sites.cluster.nodes
        survivors = [at for at in nodes if 0 in at.machine.partitions and not at.machine.led]
        lose([node for node in nodes if node not in survivors])
        member = survivors[0].machine.member
        replica = member.partitions.groups[0]
        member.witnesses._become_witness(replica, replica.raft.last_index + 1)
        sites.wait(3)
        assert "complete and undamaged" in sites.plan(survivors[0])


def test_a_survivor_that_has_discarded_its_data_cannot_take_over():
    with TwoSites("ab") as sites:
        sites.lead_at("a")
        (a,), (b,) = sites.a, sites.b
        for number in range(20):
            a.call("SET", f"key{number}", "x" * 5000)
        manager = save_checkpoint(sites, b)
        sites.cut()
        recovery = next(each for each in vars(manager).values() if hasattr(each, "make_room"))
        size = int((b.machine.disk.free_bytes("") + 100) / INSTALLED_PER_BYTE)
        b.machine.handle(lambda: recovery.make_room(size))
        assert "complete and undamaged" in sites.plan()


def test_old_nodes_stop_only_once_the_survivors_serve():
    with TwoSites("aabb") as sites:
        b1, b2 = sites.b
        sites.cut()
        plan = sites.plan()
        assert sites.confirm(plan) == plan
        b2.kill()
        sites.heal()
        sites.wait(3)
        assert all(node.is_running for node in sites.a)
        for node in sites.a:
            node.machine.may_exit = True
        b2.launch()
        sites.until("they stop", lambda: not any(node.is_running for node in sites.a))
        assert sites.ask(b1, "SET", "key", "1") == b"OK"


@pytest.mark.parametrize("informed", [0, 2])
def test_a_write_that_one_of_three_survivors_has_is_kept(informed):
    with TwoSites("aaabbb") as sites:
        sites.lead_at("a")
        holder = sites.b[informed]
        others = [node for node in sites.b if node is not holder]
        sites.cut(sites.a, others)
        assert sites.a[0].call("SET", "key", "kept") == b"OK"
        lose(sites.a)
        plan = sites.plan(others[0])
        assert sites.confirm(plan, others[0])["doubts"] == []
        holder.kill()
        sites.wait(3)
        holder.launch()
        assert sites.ask(others[0], "GET", "key") == b"kept"
        sites.until("all vote", lambda: holder.info("respkv")["voter_sets"].count("/") == 2)


def test_writes_do_not_wait_for_a_survivor_that_is_behind():
    with TwoSites("aabb") as sites:
        sites.lead_at("a")
        a1, _, b1, b2 = sites.cluster.nodes
        sites.cut(sites.a, [b2])
        for number in range(20):
            a1.call("SET", "key", str(number))
        save_checkpoint(sites, b1)
        lose(sites.a)
        plan = sites.plan(b2)
        assert sites.confirm(plan, b2)["doubts"] == []
        b2.pause()
        assert sites.ask(b1, "INCR", "key") == 20
        b2.resume()
        assert sites.ask(b2, "GET", "key") == b"20"


def test_the_lease_of_the_old_leader_ends_before_the_first_write():
    with TwoSites("ab", "--read-consistency", "lease") as sites:
        sites.lead_at("a")
        (a,), (b,) = sites.a, sites.b
        a.pipeline("SET key old", "GET key")
        sites.wait(0.3)
        a.call("GET", "key")
        sites.cut()
        b.machine.member.partitions.peer_state(a.machine.number, False)
        assert sites.confirm(sites.plan())["doubts"] == []
        b.kill()
        b.launch()
        sites.until("b leads", lambda: b.machine.led)
        assert a.call("GET", "key") != b"old"


def test_a_lease_that_a_lagging_survivor_backs_ends_before_the_first_write(monkeypatch):
    with TwoSites("aabb", "--read-consistency", "lease") as sites:
        sites.lead_at("a")
        (a,) = [node for node in sites.a if node.machine.led]
        b1, b2 = sites.b
        lagging = b2.machine.member.partitions
        monkeypatch.setattr(lagging.groups[0].raft, "_handle_append", lambda _: None)
        assert a.call("SET", "key", "old") == b"OK"
        sites.cut(sites.a, [b1])
        sites.wait(2)
        assert a.call("GET", "key") == b"old"
        sites.cut()
        for node in sites.a:  # as if a proxy refused the connections
            lagging.peer_state(node.machine.number, False)
        assert parsed(sites.ask(b1, *consent_to(sites.plan())))["doubts"] == []
        assert sites.ask(b1, "SET", "key", "new") == b"OK"
        assert a.call("GET", "key") != b"old"


def test_a_loss_is_a_gap_for_the_readers_and_groups_of_the_change_feed():
    with TwoSites("ab") as sites:
        (a,), (b,) = sites.a, sites.b
        a.pipeline("RESPKV.FEED ON __feed__ 1000", "XGROUP CREATE __feed__ group $", "SET key old")
        image = b.machine.disk.durable_image()
        a.call("SET", "key", "lost")
        position = a.call("XRANGE", "__feed__", "-", "+")[-1][0]
        lose([a, b])
        b.machine.disk = image
        b.launch()
        sites.take_over()
        assert str(b.call("XREAD", "STREAMS", "__feed__", position)).startswith("FEEDGAP")
        reply = b.call("XREADGROUP", "GROUP", "group", "me", "STREAMS", "__feed__", ">")
        assert str(reply).startswith("FEEDGAP")


def test_a_node_that_is_removed_before_it_hears_of_its_admission_says_how_to_join():
    with TwoSites("ab") as sites:
        a, b = sites.cluster.nodes
        new_id = sites.cluster.start_joining_node()
        new = sites.cluster.nodes[-1]
        sites.until("the node asks to join", lambda: new.machine.bootstrap_error)
        new.kill()
        sites.ask(a, "RESPKV.MEMBERS", "ADD", new_id)
        sites.until("b knows the node", lambda: b.machine.member.topology.number_of(new_id))
        sites.cut()
        sites.take_over(a)
        new.launch()
        sites.until("it is told", lambda: "with an empty directory" in new.machine.bootstrap_error)


@pytest.mark.parametrize("factor", [0, 2])
def test_a_reader_gets_a_gap_if_the_lost_writes_had_turned_the_change_feed_on(factor):
    with TwoSites("ab", factor=factor) as sites:
        (a,), (b,) = sites.a, sites.b
        name = a.call("RESPKV.FEED", "STREAMS")[-1]
        sites.wait(1)
        image = b.machine.disk.durable_image()
        assert sites.ask(a, "RESPKV.FEED", "ON", name, "1000") == b"OK"
        position = sites.ask(a, "RESPKV.FEED", "STATUS", name)[11]
        lose([a, b])
        b.machine.disk = image
        b.launch()
        sites.take_over()
        assert str(sites.ask(b, "XREAD", "STREAMS", name, position)).startswith("FEEDGAP")
        assert b.call("SAVE") == b"OK"
        b.kill()
        b.launch()
        assert str(sites.ask(b, "XREAD", "STREAMS", name, position)).startswith("FEEDGAP")
        assert sites.ask(b, "RESPKV.FEED", "ON", name, "1000") == b"OK"


@pytest.mark.parametrize("has_earlier_change", [False, True])
def test_users_and_options_still_change_after_partition_0_has_lost_changes(has_earlier_change):
    with TwoSites("aabb", factor=2) as sites:
        a = sites.a[0]
        holders = [node for node in sites.b if 0 in node.machine.partitions]
        (other,) = [node for node in sites.b if node not in holders]
        if has_earlier_change:
            assert sites.ask(a, "ACL", "SETUSER", "leaver", "on") == b"OK"
        image = holders[0].machine.disk.durable_image()
        for name in ("first", "second", "third"):
            assert sites.ask(a, "ACL", "SETUSER", name, "on") == b"OK"
        lose([*sites.a, *sites.b])
        holders[0].machine.disk = image
        other.machine.disk.remove("data/rollback-guard")
        for node in sites.b:
            node.launch()
        assert sites.take_over()["doubts"]
        assert sites.ask(other, "ACL", "SETUSER", "new", "on") == b"OK"
        sites.ask(other, "ACL", "DELUSER", "leaver")
        for node in sites.b:
            assert sites.ask(node, "ACL", "USERS") == [b"default", b"new"]


@pytest.mark.parametrize(
    ("layout", "factor", "expected"),
    [
        ("ab", 0, {"a": "takeover", "b": "takeover"}),
        ("aabb", 2, {"a": "takeover", "b": "takeover"}),
        ("aab", 0, {"a": "restore", "b": "automatic"}),
    ],
)
def test_what_the_loss_of_each_zone_would_mean(layout, factor, expected):
    with TwoSites(layout, factor=factor) as sites:
        assert parsed(sites.a[0].call("RESPKV.MEMBERS"))["zones"] == expected
