"""A simulated deployment at the sites a and b, of which b takes over."""

import json
from contextlib import suppress

from respkv.testing.simulation.host import PORT_BASE
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.sockets import let_pass

TIMEOUT_SECONDS = 40
BRIEF = ("TRYAGAIN", "LOADING", "CLUSTERDOWN", "MASTERDOWN")


class TwoSites:
    """`layout` has a letter for each node, as in "aabb". `factor` selects cluster mode."""

    def __init__(self, layout, *options, factor=0, seed=1):
        kind = SimulatedCluster if factor else SimulatedReplicatedCluster
        if factor:
            sharding = "--cluster-partitions", "2", "--cluster-replication-factor", str(factor)
            options = (*sharding, *options)
        self.cluster = kind(*options, count=len(layout), seed=seed)
        self.world = self.cluster.world
        self.cut_links = self.cluster._network.network.cut
        for node, zone in zip(self.cluster.nodes, layout, strict=True):
            node.machine.options["cluster-zone"] = zone
        self.a = self.cluster.nodes[: layout.count("a")]
        self.b = self.cluster.nodes[layout.count("a") :]

    def __enter__(self):
        self.cluster.__enter__()
        self.until("all nodes serve", lambda: all(map(_is_ready, self.cluster.nodes)))
        return self

    def __exit__(self, *error):
        self.cluster.__exit__(*error)

    def wait(self, seconds):
        let_pass(self.world, seconds)

    def until(self, what, condition):
        """Return the condition's first true result. A node that does not answer is asked again."""
        deadline = self.world.now + TIMEOUT_SECONDS * 1_000_000
        while self.world.now < deadline:
            with suppress(OSError):
                if result := condition():
                    return result
            self.wait(0.1)
        raise AssertionError(f"it never happens that {what}")

    def links(self, one=None, other=None):
        """Return the links between two groups of nodes in both directions; by default, the sites."""
        links = [(x.machine.id, y.machine.id) for x in one or self.a for y in other or self.b]
        return links + [(y, x) for x, y in links]

    def cut(self, one=None, other=None):
        self.cut_links.update(self.links(one, other))

    def heal(self):
        self.cut_links.clear()

    def lead_at(self, zone):
        nodes, others = (self.a, self.b) if zone == "a" else (self.b, self.a)
        assert nodes[0].call("CONFIG", "SET", "cluster-leader-zones", zone) == b"OK"
        self.until("the leaders move", lambda: not any(node.machine.led for node in others))
        self.wait(0.5)

    def routed(self, node, *commands, within=None):
        """Return the last reply, after following a redirect to a node `within` a site."""
        replies = node.pipeline(*commands)
        moved = [str(each) for each in replies if str(each).startswith("MOVED")]
        if moved:
            node = self.cluster.nodes[int(moved[0].rpartition(":")[2]) - PORT_BASE - 1]
            if within is None or node in within:
                replies = node.pipeline(*commands)
        return replies[-1]

    def ask(self, node, *argv):
        """Repeat a command until its reply is not an error that passes."""

        def answered():
            reply = self.routed(node, argv)
            return not str(reply).startswith((*BRIEF, "MOVED")) and [reply]

        return self.until(f"{argv[0]} is answered", answered)[0]

    def plan(self, node=None):
        """Return the plan, or the refusal as a string, once the nodes have noticed the loss."""
        node = node or self.b[0]
        self.until("a node is unreachable", lambda: node.info("respkv")["unreachable_nodes"])
        return parsed(self.ask(node, "RESPKV.TAKEOVER"))

    def confirm(self, plan, node=None):
        """Send the operator's consent once; return the plan, or the error as a string."""
        return parsed((node or self.b[0]).call(*consent_to(plan)))

    def take_over(self, node=None):
        """Take over, and return the plan once the command would print its verdict."""
        node = node or self.b[0]
        plan = self.plan(node)
        assert isinstance(plan, dict), plan
        assert self.confirm(plan, node) == plan
        self.until("the takeover completes", lambda: is_complete(node, plan))
        return plan

    def has_taken_over(self):
        return any(node.machine.member.topology.taken_over for node in self.cluster.nodes)


def consent_to(plan):
    consent = "ACCEPT-LOSS" if plan["doubts"] else "CONFIRM"
    return ["RESPKV.TAKEOVER", consent, *[each["id"] for each in plan["lost"]]]


def is_complete(node, plan):
    members = parsed(node.call("RESPKV.MEMBERS"))
    is_known = isinstance(members, dict) and members["version"] >= plan["version"]
    return is_known and not members["taking_over"]


def node_id(node):
    return node.machine.member.membership.node_id


def _is_ready(node):
    return node.call("RESPKV.PROBE").startswith(b"not_ready:\r\n")


def parsed(reply):
    return json.loads(reply) if isinstance(reply, bytes) else str(reply)
