"""Groups a node's connections by host and name, and finds the subscribers that fall behind."""

from collections import Counter, defaultdict
from typing import Final

from respkv.data.wire.reply import Reply
from respkv.replication.cluster.client_ids import TOP_CLIENT_NAME
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node

SLOW_SUBSCRIBER_BYTES: Final = 1 << 20  # unread; or half of its limit, if that is less
NAMES_MAX: Final = 8  # of one host; some applications give each connection a name of its own
OTHER_NAMES: Final = b"(other names)"

_Group = tuple[str, bytes]  # a host and a name


def slow_subscribers(node: Node) -> list[Session]:
    """Return the subscribers with so much unread output that they may soon be disconnected."""
    limit = node.subscriber_limit
    threshold = min(
        [SLOW_SUBSCRIBER_BYTES, *[each // 2 for each in (limit.soft, limit.hard) if each]]
    )
    marked = node.client_totals.marked.values()
    subscribers = [each for each in marked if each.subscriptions is not None]
    return [each for each in subscribers if each.output_bytes() > threshold]


def connection_groups(node: Node, rows_max: int) -> Reply:
    """Return each group's host, name, connections, and the unread bytes of its slow subscribers.

    Groups with slow subscribers come first, and then the largest ones.
    """
    own = TOP_CLIENT_NAME.encode()
    counts = Counter([(each.host, each.name) for each in node.clients.values() if each.name != own])
    unread: Counter[_Group] = Counter()
    for each in slow_subscribers(node):
        unread[each.host, each.name] += each.output_bytes()
    names: defaultdict[str, int] = defaultdict(int)
    groups: Counter[_Group] = Counter()
    for (host, name), count in counts.most_common():
        names[host] += 1
        is_shown = names[host] <= NAMES_MAX or (host, name) in unread
        groups[host, name if is_shown else OTHER_NAMES] += count
    ranked = sorted(groups, key=lambda group: (-unread[group], -groups[group]))[:rows_max]
    return [[host.encode(), name, groups[host, name], unread[host, name]] for host, name in ranked]
