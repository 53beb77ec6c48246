"""The SENTINEL command, on the Sentinel port and on the client ports."""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import CommandError, WrongArity, quoted
from respkv.data.commands.common.glob import matcher
from respkv.data.wire.reply import NULL_ARRAY, OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.redirect import ClientEndpoint
from respkv.server.member.replicated.failover import NO_CANDIDATE
from respkv.server.member.replicated.sentinel.group import Instance, MonitoredGroup
from respkv.server.node.node import Node

Fields = dict[bytes, bytes]

_NO_MASTER: Final = b"ERR No such master with that name"
_NO_LEADER: Final = b"MASTERDOWN This node knows no leader: ask another Sentinel, or try again"
_NOT_CONFIGURABLE: Final = (
    b"ERR SENTINEL %b is not supported: the nodes monitor each other, and elect their own leader. "
    b"Use `respkv cluster` to change the members, and CONFIG SET on a client port for options"
)
_UNSUPPORTED: Final = frozenset(
    b"CONFIG DEBUG INFO-CACHE MONITOR REMOVE SET SIMULATE-FAILURE".split()
)
_ALIASES: Final = {  # the last three are Valkey's
    b"SLAVES": b"REPLICAS",
    b"PRIMARY": b"MASTER",
    b"PRIMARIES": b"MASTERS",
    b"GET-PRIMARY-ADDR-BY-NAME": b"GET-MASTER-ADDR-BY-NAME",
}
# What client libraries ask. The other subcommands come from operators and monitoring.
DISCOVERY: Final = (b"GET-MASTER-ADDR-BY-NAME", b"MASTER", b"MASTERS", b"REPLICAS", b"SENTINELS")
_NAME: Final = "<master-name>"
# Each subcommand's parameters and description. They give the arity, and the text of HELP.
_SUBCOMMANDS: Final = {
    b"CKQUORUM": (_NAME, "Check that this node reaches a majority of the nodes."),
    b"FAILOVER": (_NAME, "Transfer the leadership to a follower."),
    b"FLUSHCONFIG": ("", "Do nothing: the nodes store their state themselves."),
    b"GET-MASTER-ADDR-BY-NAME": (_NAME, "Return the host and port of the leader."),
    b"IS-MASTER-DOWN-BY-ADDR": ("<ip> <port> <epoch> <runid>", "Report whether no node leads."),
    b"MASTER": (_NAME, "Describe the leader."),
    b"MASTERS": ("", "Return a list with the description of the leader."),
    b"MYID": ("", "Return the ID of this node."),
    b"PENDING-SCRIPTS": ("", "Return an empty list: there are no notification scripts."),
    b"REPLICAS": (_NAME, "Describe the followers."),
    b"RESET": ("<pattern>", "Count the matching master names; there is nothing to forget."),
    b"SENTINELS": (_NAME, "Describe the other nodes that have a Sentinel port."),
    b"HELP": ("", "Return this text."),
}


def subcommand_of(argv: Argv) -> bytes:
    """Return the subcommand that a SENTINEL command calls, after checking its arity.

    Raises:
        CommandError: the subcommand is unknown, or the argument count is wrong.
    """
    if len(argv) < 2:
        raise WrongArity(b"sentinel")
    given = argv[1].upper()
    name = _ALIASES.get(given, given)
    if name in _SUBCOMMANDS:
        if len(argv) != 2 + len(_SUBCOMMANDS[name][0].split()):
            raise WrongArity(b"sentinel|" + given.lower())
    elif name not in _UNSUPPORTED:
        shown = quoted(argv[1][:128])
        raise CommandError(b"ERR unknown subcommand '%b'. Try SENTINEL HELP." % shown)
    return name


def answer_sentinel(
    node: Node,
    argv: Argv,
    endpoint: ClientEndpoint,
    check_failover: Callable[[], None],
    user: bytes,
    client: str,
) -> Reply:
    """Answer a SENTINEL command, with the addresses that suit `endpoint`.

    `check_failover` raises if the client may not start a failover. No other subcommand has an
    effect. `user` and `client` describe the caller, for `respkv cluster shard --dry-run`.

    Raises:
        CommandError: the reply is an error.
    """
    name = subcommand_of(argv)
    if name in _UNSUPPORTED:
        raise CommandError(_NOT_CONFIGURABLE % name)
    if name in DISCOVERY:
        node.environment.count_cross_slot(("sentinel", b"", user), client, [])
    group = MonitoredGroup(node, endpoint)
    master = group.master
    if name == b"GET-MASTER-ADDR-BY-NAME":
        if argv[2] != group.name:
            return NULL_ARRAY
        named = _named_master(group)
        return [named.host.encode(), b"%d" % named.port]
    if _SUBCOMMANDS[name][0] == _NAME and argv[2] != group.name:
        raise CommandError(_NO_MASTER)
    match name:
        case b"CKQUORUM":
            return _check_quorum(group)
        case b"FAILOVER":
            check_failover()
            return _fail_over(node)
        case b"FLUSHCONFIG":
            return OK
        case b"IS-MASTER-DOWN-BY-ADDR":
            return [int(master is None), b"*", 0]
        case b"MASTER":
            return _master_fields(group, _named_master(group))
        case b"MASTERS":  # after an error, redis-py would not ask the next Sentinel
            return [_master_fields(group, master or group.last_master or group.own)]
        case b"MYID":
            return group.own.node_id.encode()
        case b"PENDING-SCRIPTS":
            return []
        case b"REPLICAS":
            return [_replica_fields(replica, master) for replica in group.replicas]
        case b"RESET":
            return int(bool(matcher(argv[2])(group.name)))
        case b"SENTINELS":
            return [_sentinel_fields(each) for each in group.other_sentinels]
    return _help()


def _named_master(group: MonitoredGroup) -> Instance:
    """Return the leader or, as a Sentinel does during a failover, the last one.

    Raises:
        CommandError: this node would miss the next leader. Clients then ask another Sentinel.
    """
    named = group.master or (group.last_master if group.has_quorum else None)
    if named is None:
        raise CommandError(_NO_LEADER)
    return named


def _help() -> Reply:
    lines = ["SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for name, (parameters, description) in _SUBCOMMANDS.items():
        lines += [f"{name.decode()} {parameters}".strip(), f"    {description}"]
    return lines


def _fail_over(node: Node) -> Reply:
    if node.in_cluster_mode:
        raise CommandError(b"ERR SENTINEL FAILOVER is for replicated mode: use CLUSTER FAILOVER")
    if node.loading or not node.mode.fail_over():
        raise CommandError(NO_CANDIDATE)
    return OK


def _check_quorum(group: MonitoredGroup) -> Reply:
    up = group.usable
    if 2 * up > 1 + len(group.peers):
        return f"OK {up} usable Sentinels. Quorum and failover authorization can be reached"
    raise CommandError(
        b"NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the majority "
        b"and authorize a failover" % up
    )


def _common_fields(instance: Instance, name: bytes, role: bytes) -> Fields:
    return {
        b"name": name,
        b"ip": instance.host.encode(),
        b"port": b"%d" % instance.port,
        b"runid": instance.node_id.encode(),
        b"flags": role if instance.up else role + b",s_down,disconnected",
        b"link-pending-commands": b"0",
        b"link-refcount": b"1",
        b"last-ping-sent": b"0",
        b"last-ok-ping-reply": b"0",
        b"last-ping-reply": b"0",
        b"down-after-milliseconds": b"1000",
    }


def _server_fields(instance: Instance, name: bytes, role: bytes) -> Fields:
    return _common_fields(instance, name, role) | {
        b"info-refresh": b"0",
        b"role-reported": role,
        b"role-reported-time": b"0",
    }


def _master_fields(group: MonitoredGroup, master: Instance) -> Fields:
    shown = master._replace(up=group.master is not None)
    return _server_fields(shown, group.name, b"master") | {
        b"config-epoch": b"%d" % group.term,
        b"num-slaves": b"%d" % len(group.peers),
        b"num-other-sentinels": b"%d" % len(group.other_sentinels),
        b"quorum": b"%d" % ((1 + len(group.peers)) // 2 + 1),
        b"failover-timeout": b"180000",
        b"parallel-syncs": b"1",
    }


def _replica_fields(replica: Instance, master: Instance | None) -> Fields:
    replica = replica._replace(up=replica.serves)
    return _server_fields(replica, f"{replica.host}:{replica.port}".encode(), b"slave") | {
        b"master-link-down-time": b"0",
        b"master-link-status": b"ok" if replica.up and master is not None else b"err",
        b"master-host": b"?" if master is None else master.host.encode(),
        b"master-port": b"0" if master is None else b"%d" % master.port,
        b"slave-priority": b"100",
        b"slave-repl-offset": b"0",
        b"replica-announced": b"1",
    }


def _sentinel_fields(instance: Instance) -> Fields:
    return _common_fields(instance, instance.node_id.encode(), b"sentinel") | {
        b"port": b"%d" % instance.sentinel_port,
        b"last-hello-message": b"0",
        b"voted-leader": b"?",
        b"voted-leader-epoch": b"0",
    }
