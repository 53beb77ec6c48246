"""Takeovers after the loss of a site, in both modes.

Clients push to lists and read them at both sites. Meanwhile a node may be added, removed or killed,
or partitions may split. Then the links between the sites fail one by one, and the far site may lose
power. A survivor may come back with an older copy of its disk, or without writes that it had not
synced. While the operator takes over, survivors crash, a disk fills, links return for a moment or
for good, and a second operator does the same at another node. At the end, all nodes start again.
With `read-consistency local`, each node also has a reader that keeps its lease alive.

The checker holds the command to what it said:

- Without doubts, no acknowledged write is lost, no read is stale, and the old nodes stop.
- With doubts, no later write is lost, and a reader of the change feed is told of a gap.
- If nothing was changed, the takeover never takes effect, and no node stops.
"""

import random
import sys
from contextlib import suppress
from functools import partial

from respkv.base.errors import NOTHING_CHANGED
from respkv.testing.simulation.violation import Violation
from tests.simulation.runs import run_seeds
from tests.simulation.sites.two_sites import (
    BRIEF,
    TwoSites,
    consent_to,
    is_complete,
    node_id,
    parsed,
)

# Layouts with their replication factors; 0 is replicated mode.
SHAPES = [
    ("ab", 0), ("aabb", 0), ("aabb", 2), ("aabb", 0), ("ab", 2), ("aabb", 4), ("aaabbb", 0),
    ("aab", 0), ("aabb", 0), ("aabb", 2), ("aabb", 3),
]  # fmt: skip
EVENTS = ("none", "none", "remove", "remove a stopped node", "add", "kill", "split")
FORGETTING = ("", "", "", "", "", "restart", "older disk", "fsync off")
FAULTS = ("crash", "crash", "flap", "heal", "second operator", "full disk", "cut a survivor")
PUSH = "redis.call('rpush', KEYS[1], ARGV[1]) return redis.call('incr', KEYS[2])"
TAGS = "ab"  # in different partitions

UNCHANGED, UNKNOWN, DECIDED = "unchanged", "unknown", "decided"


class Drill:
    """One seed."""

    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        layout, self.factor = SHAPES[seed % len(SHAPES)]
        self.has_equal_halves = len(layout) % 2 == self.factor % 2 == 0
        self.event, self.forgetting = rng.choice(EVENTS), rng.choice(FORGETTING)
        draw = rng.random()
        has_holders = not self.factor and len(layout) < 4  # others may shrink to three voters
        self.has_local_reads = draw > (0.2 if has_holders else 0.8)
        consistency = "local" if self.has_local_reads else "lease" if draw < 0.2 else "readindex"
        options = ["--read-consistency", consistency]
        options += ["--appendfsync", "no"] * (self.forgetting == "fsync off")
        self.sites = TwoSites(layout, *options, factor=self.factor, seed=seed)
        self.world, self.cluster = self.sites.world, self.sites.cluster
        self.may_forget = self.forgetting in ("older disk", "fsync off")
        self.acknowledged = []  # tag, position, value, when it was sent, the client's site
        self.clients, self.stale_reads = [], []
        self.outcomes = []  # of the operators' requests, with their plans
        self.decided_at = None
        self.has_clients, self.is_divided, self.pushes = True, False, 0
        self.leaving = self.feed_start = None

    def before_write(self, keyspace, argv):
        pass

    def run(self, seconds):
        with self.sites as sites:
            if not self.factor:
                sites.ask(sites.a[0], "RESPKV.FEED", "ON", "__feed__", "100000")
                self.feed_start = sites.ask(sites.a[0], "RESPKV.FEED", "STATUS", "__feed__")[11]
            for site in (sites.a, sites.a, sites.b):
                self.clients.append(self.cluster.spawn(partial(self.client, site)))
            for node in self.cluster.nodes if self.has_local_reads else ():
                self.clients.append(self.cluster.spawn(partial(self.reader, node)))
            self.lose_site()
            self.operate_under_faults()
            self.check()

    # --- clients -----------------------------------------------------------------------------

    def client(self, site):
        while self.has_clients:
            with suppress(OSError):
                self.rng.choice([self.push, self.push, self.read])(site, self.rng.choice(TAGS))
            self.sites.wait(0.3 if self.is_divided else 0.03)

    def reader(self, node):
        while self.has_clients:
            replica = node.machine.booted and node.machine.partitions.get(0)
            before = replica and replica.lease_reads
            with suppress(OSError):
                self.read([node], self.rng.choice(TAGS))
            if replica and replica.lease_reads > before:
                self.world.count(f"reads in a {'leader' if replica.leads else 'follower'}'s lease")
            self.sites.wait(0.02 + 0.08 * self.rng.random())

    def stop_clients(self):
        """Wait for their last replies, since a write in flight may follow the final read."""
        self.has_clients = False
        for task in self.clients:
            task.result()

    def send(self, site, *commands):
        within = site if self.is_divided else None
        return self.sites.routed(self.rng.choice(site), *commands, within=within)

    def push(self, site, tag):
        self.pushes += 1
        value, keys, sent_at = str(self.pushes), keys_of(tag), self.world.now
        transaction = ["MULTI", f"RPUSH {keys[0]} {value}", f"INCR {keys[1]}", "EXEC"]
        reply = self.send(
            site, *self.rng.choice([transaction, [["EVAL", PUSH, "2", *keys, value]]])
        )
        position = reply[-1] if isinstance(reply, list) else reply
        if isinstance(position, int):
            self.acknowledged.append((tag, position, value.encode(), sent_at, site))

    def read(self, site, tag):
        least = max([each[1] for each in self.acknowledged if each[0] == tag], default=0)
        length = self.send(site, f"LLEN {keys_of(tag)[0]}")
        if isinstance(length, int) and length < least:
            self.stale_reads.append((tag, length, least))

    # --- the loss of the site ----------------------------------------------------------------

    def lose_site(self):
        sites, rng = self.sites, self.rng
        delay_us_max = 25_000 if self.has_local_reads else 75_000  # a lease must outlast its grant
        self.cluster._network.delays.update(
            {link: rng.randrange(5_000, delay_us_max) for link in sites.links()}
        )
        sites.wait(1 if self.has_local_reads else 0.3)
        forgetful = rng.choice(sites.b)
        image = forgetful.machine.disk.durable_image()
        stopped = self.begin_event()
        sites.wait(rng.random() ** 2 * 1.5)
        links = rng.sample(sites.links(), len(sites.links()))
        spread = rng.random() ** 2 * 1.5
        for link in links:
            sites.cut_links.add(link)
            sites.wait(rng.random() * spread / len(links))
        sites.wait(0.1)
        self.is_divided = True
        for node in self.cluster.nodes:
            node.machine.may_exit = True
        if rng.random() < 0.5:
            for node in sites.a:
                node.machine.crash(power_loss=True)
        if self.forgetting:
            forgetful.machine.crash(power_loss=True)
            if self.forgetting == "older disk":
                forgetful.machine.disk = image
            forgetful.launch()
        if stopped in sites.b and not stopped.is_running:
            stopped.launch()
        sites.wait(1.3)

    def begin_event(self):
        """Begin a change of the cluster; return the node that it has stopped, if any."""
        sites, stopped = self.sites, None
        words, node = [], self.rng.choice(sites.a[1:] + sites.b[1:] or sites.a)
        if self.event in ("kill", "remove a stopped node"):
            stopped = node
            node.kill()
        if self.event.startswith("remove") and len(sites.b) > 1:
            words, self.leaving = ["REMOVE", node_id(node)], node
            node.machine.may_exit = True
            sites.wait(1.5 * (stopped is not None))
        elif self.event == "add":
            words = ["ADD", self.cluster.start_joining_node()]
            site = self.rng.choice([sites.a, sites.b])
            site.append(self.cluster.nodes[-1])
            site[-1].machine.config.set("cluster-zone", "a" if site is sites.a else "b", "test")
            sites.wait(0.3)
        elif self.event == "split" and self.factor:
            words = ["PARTITIONS", "4"]
        if words and sites.a[0].is_running:
            sites.a[0].raw_client().send("RESPKV.MEMBERS", *words)
        return stopped

    # --- the command -------------------------------------------------------------------------

    def operate_under_faults(self):
        sites, rng = self.sites, self.rng
        faults = rng.sample(FAULTS, rng.randrange(3))
        if self.may_forget:  # the old nodes would find that out, and stop the survivor
            faults = [each for each in faults if each not in ("flap", "heal")]
        if rng.random() < 0.7:  # so that the steps of the command are further apart
            for node in sites.b[1:]:
                for link in sites.links([node], [at for at in sites.b if at is not node]):
                    self.cluster._network.delays[link] = rng.randrange(1_000, 40_000)
        for _ in range(12):
            node = rng.choice(sites.b)
            plan = _attempt(node, "RESPKV.TAKEOVER")
            if not str(plan).startswith((*BRIEF, "unanswered")):
                break
            sites.wait(0.5)
        is_plain = self.has_equal_halves and self.event == "none" and not self.forgetting
        if is_plain and not (isinstance(plan, dict) and plan["doubts"] == []):
            raise Violation(f"equal halves cannot simply take over: {plan}")
        if not isinstance(plan, dict):
            self.world.count("plans refused")
            return
        tasks = [self.cluster.spawn(partial(self.inject, each, plan)) for each in faults]
        self.confirm(plan, node)
        for task in tasks:
            task.result()

    def confirm(self, plan, node):
        reply = _attempt(node, *consent_to(plan))
        if isinstance(reply, dict):
            outcome, self.decided_at = DECIDED, self.decided_at or self.world.now
            if reply["doubts"] and not plan["doubts"]:
                raise Violation("a takeover with doubts did not need --accept-loss")
        elif reply.startswith(("ERR", "LOADING")) or NOTHING_CHANGED.decode() in reply:
            outcome = UNCHANGED
        else:
            outcome = UNKNOWN
        self.outcomes.append((outcome, plan))
        self.world.count(f"command: {outcome}")

    def inject(self, kind, plan):
        sites, rng = self.sites, self.rng
        sites.wait(rng.random() ** 2 * rng.choice([0.01, 0.2, 1.0]))
        node = rng.choice(sites.b)
        if kind == "crash" and node.is_running:
            node.machine.crash(power_loss=not self.may_forget)
            sites.wait(rng.choice([0.05, 1.0, 4.0]))
            if not node.is_running:
                node.launch()
        elif kind in ("flap", "heal"):
            sites.cut_links.difference_update(sites.links())
            if kind == "flap":
                sites.wait(rng.random() ** 2)
                sites.cut()
        elif kind == "second operator":
            self.confirm(plan, node)
        elif kind == "full disk":
            capacity, node.machine.disk.capacity = (
                node.machine.disk.capacity,
                node.machine.disk.used,
            )
            sites.wait(rng.random() * 3)
            node.machine.disk.capacity = capacity
        elif kind == "cut a survivor" and len(sites.b) > 1:
            links = sites.links([node], [at for at in sites.b if at is not node])
            sites.cut_links.update(rng.sample(links, rng.randint(1, len(links))))
            sites.wait(rng.random() * 4)
            sites.cut_links.difference_update(links)

    # --- the checks --------------------------------------------------------------------------

    def check(self):
        sites = self.sites
        outcomes = [outcome for outcome, _ in self.outcomes]
        sites.until("the takeover is decided or dropped", self.is_decided_or_dropped)
        has_taken_over = any(_has_taken_over(node) for node in sites.b)
        if has_taken_over and set(outcomes) <= {UNCHANGED}:
            raise Violation("a takeover has taken effect, although nothing was to be changed")
        if DECIDED in outcomes and not has_taken_over:
            raise Violation("a decided takeover has not taken effect")
        if has_taken_over:
            self.check_takeover(self.outcomes[0][1])
        elif not self.may_forget:
            self.check_recovery()

    def is_decided_or_dropped(self):
        machines = [node.machine for node in self.sites.b if node.is_running]
        is_starting = any(not at.booted and at.discovery.membership.is_confirmed for at in machines)
        return not (is_starting or any(at.discovery.membership.pending_takeover for at in machines))

    def check_takeover(self, plan):
        sites, doubts = self.sites, plan["doubts"]
        self.world.count("takeovers with doubts" if doubts else "takeovers without doubts")
        ids = {each["id"] for each in plan["survivors"]}
        survivors = [at for at in sites.b if at.machine.discovery.membership.node_id in ids]
        sites.until("the takeover completes", lambda: is_complete(survivors[0], plan))
        completed_at = self.world.now
        sites.wait(0.7)
        self.stop_clients()
        if not self.may_forget:
            for node in survivors:
                node.machine.crash(power_loss=True)
            for node in survivors:
                node.launch()
        lists = self.read_lists(survivors[0])
        for tag, position, value, sent_at, site in self.acknowledged:
            is_lost = lists[tag][position - 1 : position] != [value]
            if is_lost and not (doubts and (site is sites.a or sent_at < completed_at)):
                raise Violation(f"the acknowledged write {value} is lost; doubts: {doubts}")
            self.world.count("acknowledged writes lost, as warned", int(is_lost))
        if self.stale_reads and not doubts:
            raise Violation(f"stale reads: {self.stale_reads}")
        if not self.factor:
            reply = sites.ask(survivors[0], "XREAD", "STREAMS", "__feed__", self.feed_start)
            if str(reply).startswith("FEEDGAP") != bool(doubts):
                raise Violation(f"the change feed says {reply}; doubts: {doubts}")
        self.return_old_nodes()
        lost_ids = {each["id"] for each in plan["lost"]}
        # A node that has never heard of its admission has no data, and still waits to be added.
        members = [at for at in sites.a if at.machine.discovery.membership.is_confirmed]
        old = [at for at in members if at.machine.discovery.membership.node_id in lost_ids]

        def have_noticed():
            replies = [at.call("INFO", "respkv") for at in old if at.is_running]
            return all("alarm_taken_over" in str(reply) for reply in replies)

        if not doubts:
            sites.until("the old nodes notice", lambda: have_noticed() or self.leaving in old)
            if self.event in ("none", "kill") and any(node.is_running for node in old):
                raise Violation("an old node keeps running")
        sites.wait(1)
        assert isinstance(sites.ask(survivors[-1], "INCR", "after"), int)
        if not all(node.is_running for node in survivors):
            raise Violation("a survivor has stopped")

    def check_recovery(self):
        sites = self.sites
        self.return_old_nodes()
        sites.wait(3)
        self.stop_clients()
        lists = self.read_lists(sites.b[0])
        for tag, position, value, *_ in self.acknowledged:
            if lists[tag][position - 1 : position] != [value]:
                raise Violation(f"the acknowledged write {value} is lost")
        if self.stale_reads:
            raise Violation(f"stale reads: {self.stale_reads}")
        if any(map(_has_taken_over, self.cluster.nodes)):
            raise Violation("a takeover has taken effect after the quorum had returned")
        if not all(node.is_running or node is self.leaving for node in self.cluster.nodes):
            raise Violation("a node has stopped")

    def return_old_nodes(self):
        self.sites.heal()
        for node in self.sites.a:
            if not node.is_running:
                node.launch()

    def read_lists(self, node):
        lists = {}
        for tag in TAGS:
            key, counter = keys_of(tag)

            def read(key=key, counter=counter):
                reads = "MULTI", f"LRANGE {key} 0 -1", f"INCRBY {counter} 0", "EXEC"
                reply = self.sites.routed(node, *reads)
                return isinstance(reply, list) and reply

            lists[tag], count = self.sites.until("the lists can be read", read)
            if not len(set(lists[tag])) == len(lists[tag]) == count:
                raise Violation("a transaction is divided, or has run twice")
        return lists


def keys_of(tag):
    return f"{{{tag}}}list", f"{{{tag}}}count"


def _attempt(node, *argv):
    try:
        return parsed(node.call(*argv))
    except OSError:
        return "unanswered"


def _has_taken_over(node):
    return node.machine.booted and bool(node.machine.member.topology.taken_over)


def main():
    return run_seeds("tests takeovers", Drill, seconds=60)


if __name__ == "__main__":
    sys.exit(main())
