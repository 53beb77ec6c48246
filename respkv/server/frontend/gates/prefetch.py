"""Probes a client's requests in the replicas that will serve them."""

from contextlib import suppress

from respkv.base.errors import CommandError
from respkv.data.keyspace.database import NO_DATABASES
from respkv.data.keyspace.slots import slot_of
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.request import parse_batch
from respkv.data.wire.run import Run
from respkv.replication.replica.prefetch import CommandProbe
from respkv.replication.replica.replica import Replica
from respkv.server.frontend.once_pipeline import BYTES_MAX
from respkv.server.node.clients.session import Session
from respkv.server.node.routing.router import ClusterRouter


class _ClusterProbe(CommandProbe):
    """Looks for each key in its partition, unless the client will be redirected."""

    def __init__(self, router: ClusterRouter, reads_followers: bool) -> None:
        super().__init__(NO_DATABASES, 0)
        self._router = router
        self._reads_followers = reads_followers

    def add_key(self, db: int, key: bytes, needs_value: bool) -> None:
        replica = self._router.replica_of(slot_of(key))
        if replica is not None and (replica.leads or (self._reads_followers and replica.follows)):
            self.add_key_of(replica.keyspace.databases[0], key, needs_value)


def probe_requests(router: Replica | ClusterRouter, client: Session, runs: list[Run]) -> Probe:
    """Return a probe of the keys that the requests declare."""
    if isinstance(router, ClusterRouter):
        probe: CommandProbe = _ClusterProbe(router, client.reads_followers)
    else:
        databases = NO_DATABASES if router.refusals.busy else router.keyspace.databases
        probe = CommandProbe(databases, client.db)
    probe.add_runs(runs)
    for argvs, _ in runs:
        if len(argvs[0]) == 5 and argvs[0][0] == b"RESPKV.ONCE":
            for argv in argvs:
                if argv[3] == b"RESPKV.PIPELINE" and len(argv[4]) <= BYTES_MAX:
                    with suppress(CommandError):
                        probe.add_runs(parse_batch(argv[4]))
    return probe
