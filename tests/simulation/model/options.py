"""The options that a seed draws, and what they allow the cluster to lose."""

from typing import TYPE_CHECKING

from respkv.testing.simulation.world import MILLISECOND, SECOND

if TYPE_CHECKING:
    from tests.simulation.model.cluster import Cluster

POLICIES = ("volatile-random", "volatile-ttl", "volatile-lru", "volatile-lfu", "noeviction")
ALL_KEYS_POLICIES = ("allkeys-random", "allkeys-lru", "allkeys-lfu")
MEMORY_SCALE = 1024  # so that the index of a few keys fills a limit of about 100 MiB


def appendfsync_of(seed: int) -> str:
    """Return a seed's policy. Of the weaker ones, only those of the cycle of 17 may split."""
    is_weak = seed % 7 >= 5 or seed % 17 == 4
    return ("everysec", "no")[seed // 7 % 3 == 2] if is_weak else "always"


class Options:
    """Options for all nodes of a run; the defaults, unless `draw` is called."""

    def __init__(self, cluster: Cluster) -> None:
        self.given: dict[str, str] = {}
        self.syncs_every_write = True
        self.survives_power_loss = True  # False: the checkers need every write, so nodes are killed
        self.may_lose_writes = False  # those that a power loss takes before their sync
        self.policies: tuple[str, ...] = POLICIES[:2]  # during a shortage of memory
        self.with_memory_limits = False
        self._cluster = cluster

    def draw(self) -> None:
        """Choose the options, and adapt the faults to them."""
        cluster, faults = self._cluster, self._cluster.faults
        pick, policy = cluster.world.rng.below, appendfsync_of(cluster.world.seed)
        needs_every_write = (
            faults.with_blocking
            or faults.with_scripts
            or faults.with_poison_entries
            or faults.with_wrong_clock
        )
        self.policies = ALL_KEYS_POLICIES if pick(4) == 0 and not needs_every_write else POLICIES
        self.given = {
            "appendfsync": policy,
            "timeout": ("0", "0", "1", "3")[pick(4)],
            "log-bytes-max": ("4gb", "4gb", "0", "100kb")[pick(4)],
            "maxmemory": ("0", "1gb")[pick(2)],
            "maxmemory-policy": self.policies[pick(len(self.policies))],
        }
        self.with_memory_limits = pick(4) == 0
        if self.with_memory_limits:
            self.given["memory-limit"] = ("0", "4gb")[pick(2)]
        self.syncs_every_write = policy == "always"
        self.may_lose_writes = not (self.syncs_every_write or needs_every_write)
        self.survives_power_loss = self.syncs_every_write or self.may_lose_writes
        if not self.survives_power_loss:
            faults.disk_errors = 0  # a failed sync loses what a power loss would

    def start(self) -> None:
        """Schedule the faults that only these options make dangerous."""
        if self.may_lose_writes:
            self._cluster.world.after(6 * SECOND, self._outlive_the_others)
        if self.with_memory_limits:
            for node in self._cluster.nodes.values():
                node.memory_scale = MEMORY_SCALE
            self._cluster.world.after(3 * SECOND, self._change_memory_limits)

    def _change_memory_limits(self) -> None:
        """Give some nodes a low limit, as `docker update` does, and take it from the others."""
        world, is_over = self._cluster.world, self._cluster.faults.over
        for node in self._cluster.nodes.values():
            is_limited = not is_over and world.happens(400)
            node.group_memory_limit = world.between(81, 200) << 20 if is_limited else 0
            world.count("memory limits", is_limited)
        if not is_over:
            world.after(world.between(500, 2500) * MILLISECOND, self._change_memory_limits)

    def _outlive_the_others(self) -> None:
        """Cut a leader off, and the power of all other nodes: it alone has the last writes."""
        cluster, world = self._cluster, self._cluster.world
        if cluster.faults.over:
            return
        world.after(world.between(4, 12) * SECOND, self._outlive_the_others)
        leader = max(cluster.nodes.values(), key=lambda node: len(node.led) if node.booted else 0)
        links = cluster.network.isolate(leader.id)
        for node in cluster.nodes.values():
            if node is not leader:
                cluster.faults.restarts_at_once.add(node.id)
                node.crash(power_loss=True)
        if world.happens(500) and leader.booted:
            leader.handle(leader.save)
        world.after(world.between(500, 4000) * MILLISECOND, lambda: cluster.network.heal(links))
