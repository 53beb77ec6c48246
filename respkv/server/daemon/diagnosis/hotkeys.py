"""HOTKEYS, as in Redis 8.8: the keys that take the most time and traffic of this node's clients."""

from itertools import groupby
from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.acl.visibility import may_read
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.introspection.help import declare_help
from respkv.data.commands.table import ADMIN, CONNECTION, IN_ORDER, NOSCRIPT, command, container
from respkv.data.keyspace.slots import SLOTS
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.node import Node
from respkv.server.node.stats.load import HotKeys

_FLAGS: Final = CONNECTION | ADMIN | NOSCRIPT | IN_ORDER
_TIPS: Final = ("request_policy:special",)
_NUMBERS: Final = {  # the highest value of each option, and its error
    b"METRICS": (2, b"ERR METRICS count must be > 0 and <= 2"),
    b"COUNT": (64, b"ERR COUNT must be between 1 and 64"),
    b"DURATION": (1_000_000, b"ERR DURATION must be between 1 and 1000000"),
    b"SAMPLE": ((1 << 31) - 1, b"ERR SAMPLE ratio must be positive"),
    b"SLOTS": (SLOTS, b"ERR SLOTS count must be between 1 and 16384"),
}

container("HOTKEYS", flags=CONNECTION, group="server")


@command(name="HOTKEYS|START", arity=-2, flags=_FLAGS, group="server", tips=_TIPS)
def hotkeys_start(session: ClientSession, argv: Argv) -> Reply:
    """Begin a session, which replaces the results of the last one."""
    node, words = session.node, [word.upper() for word in argv[2:]]
    if node.slow_calls.active_hot_keys() is not None:
        raise CommandError(b"ERR hotkey tracking session already in progress")
    if len(words) < 2 or words[0] != b"METRICS":
        raise CommandError(b"ERR METRICS parameter is required")
    at = 2 + _number(*words[:2])
    if at > len(words):
        raise CommandError(b"ERR METRICS count does not match number of metric types provided")
    metrics = [word for word in words[2:at] if word in (b"CPU", b"NET")]
    if not metrics:
        raise CommandError(b"ERR METRICS no valid metrics passed. Supported: CPU|NET")
    if len(set(metrics)) < len(metrics):
        raise CommandError(b"ERR METRICS %b defined more than once!" % metrics[0])
    options: dict[bytes, int] = {}
    slots: set[int] = set()
    while at < len(words):
        name, at = words[at], at + 2
        if name not in _NUMBERS or name == b"METRICS" or at > len(words):
            raise BadSyntax
        if name == b"SLOTS" and not node.in_cluster_mode:
            raise CommandError(b"ERR SLOTS parameter cannot be used in non-cluster mode")
        if name == b"SLOTS" and slots:
            raise CommandError(b"ERR SLOTS parameter already specified")
        options[name] = _number(name, words[at - 1])
        if name == b"SLOTS":
            slots = _parse_slots(node, words[at:], options[name])
            at += len(slots)
    node.slow_calls.hot_keys = HotKeys(node.runtime, metrics, options, slots)
    node.slow_calls.update_samplers()
    return OK


def _number(option: bytes, word: bytes) -> int:
    number, (highest, error) = int64_or_none(word) or 0, _NUMBERS[option]
    if not 1 <= number <= highest:
        raise CommandError(error)
    return number


def _parse_slots(node: Node, words: list[bytes], count: int) -> set[int]:
    if len(words) < count:
        raise CommandError(b"ERR not enough slot numbers provided")
    own, slots = _own_slots(node), set()
    for slot in map(int64_or_none, words[:count]):
        if slot is None or not 0 <= slot < SLOTS:
            raise CommandError(b"ERR Invalid or out of range slot")
        if slot not in own:
            raise CommandError(b"ERR slot %d not handled by this node" % slot)
        if slot in slots:
            raise CommandError(b"ERR duplicate slot number")
        slots.add(slot)
    return slots


def _own_slots(node: Node) -> set[int]:
    if not (node.has_peers and node.in_cluster_mode):
        return set(range(SLOTS))
    led = {replica.partition for replica in node.reported_replicas()}
    ranges = enumerate(node.mode.view.layout.slots)
    return {slot for partition, slots in ranges if partition in led for slot in slots}


@command(name="HOTKEYS|STOP", arity=2, flags=_FLAGS, group="server", tips=_TIPS)
def hotkeys_stop(session: ClientSession, argv: Argv) -> Reply:
    """End the session; the reply is null if there is none."""
    hot = session.node.slow_calls.active_hot_keys()
    if hot is None:
        return None
    hot.stop()
    return OK


@command(name="HOTKEYS|RESET", arity=2, flags=_FLAGS, group="server", tips=_TIPS)
def hotkeys_reset(session: ClientSession, argv: Argv) -> Reply:
    """Discard the results."""
    if session.node.slow_calls.active_hot_keys() is not None:
        raise CommandError(b"ERR hotkey tracking session in progress, stop tracking first")
    session.node.slow_calls.hot_keys = None
    return OK


@command(name="HOTKEYS|GET", arity=2, flags=_FLAGS, group="server",
         tips=("nondeterministic_output", *_TIPS, "response_policy:special"))  # fmt: skip
def hotkeys_get(session: ClientSession, argv: Argv) -> Reply:
    """Return the results so far, with the keys that the user may read."""
    hot = session.node.slow_calls.hot_keys
    if hot is None:
        return None
    slots = enumerate(sorted(hot.slots or _own_slots(session.node)))
    runs = [list(run) for _, run in groupby(slots, lambda pair: pair[1] - pair[0])]
    sums = {b"sampled-commands-selected-slots": hot.sampled} if hot.slots and hot.ratio > 1 else {}
    sums |= {b"all-commands-selected-slots": hot.selected} if hot.slots else {}
    sums[b"all-commands-all-slots"] = hot.total
    duration_ms, user_ms, system_ms = hot.durations_ms()
    fields: dict[bytes, Reply] = {
        b"tracking-active": int(hot.is_active),
        b"sample-ratio": hot.ratio,
        b"selected-slots": [sorted({run[0][1], run[-1][1]}) for run in runs],
        **{name + b"-us": each[b"CPU"] // 1000 for name, each in sums.items()},
        **{b"net-bytes-" + name: each[b"NET"] for name, each in sums.items()},
        b"collection-start-time-unix-ms": hot.started_ms,
        b"collection-duration-ms": duration_ms,
    }
    if b"CPU" in hot.rankings:
        fields |= {b"total-cpu-time-user-ms": user_ms, b"total-cpu-time-sys-ms": system_ms}
    if b"NET" in hot.rankings:
        fields[b"total-net-bytes"] = hot.sampled[b"NET"]
    for metric, name, unit in (b"CPU", b"by-cpu-time-us", 1000), (b"NET", b"by-net-bytes", 1):
        if metric in hot.rankings:
            ranked = hot.rankings[metric].most_common()
            shown = [pair for pair in ranked if may_read(session.permissions, pair[0])]
            fields[name] = [
                each for key, amount in shown[: hot.length] for each in (key, amount // unit)
            ]
    return [fields]


declare_help("HOTKEYS", flags=CONNECTION, group="server")
