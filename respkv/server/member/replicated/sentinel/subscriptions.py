"""The subscriptions of one Sentinel client, and the events that it is due."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.common.glob import Matcher, matcher
from respkv.data.wire.reply import Push
from respkv.server.member.replicated.sentinel.group import Instance, MonitoredGroup

SWITCH: Final = b"+switch-master"
SUBSCRIPTIONS_MAX: Final = 256  # Redis Sentinel has about 50 channels
NAME_BYTES_MAX: Final = 256


class Subscriptions:
    """Channels and patterns, and the nodes that the client is presumed to know."""

    def __init__(self) -> None:
        self._channels: dict[bytes, Matcher] = {}
        self._patterns: dict[bytes, Matcher] = {}
        self._known_master = b""
        self._is_unsure = False
        self._known_up: dict[tuple[str, int], bool] = {}  # of all nodes, by address

    def __len__(self) -> int:
        return len(self._channels) + len(self._patterns)

    def subscribe(self, command: bytes, names: list[bytes]) -> list[Push]:
        """Run SUBSCRIBE or PSUBSCRIBE, and return the confirmations.

        Raises:
            CommandError: there would be too many subscriptions, or a name is too long.
        """
        by_pattern = command == b"PSUBSCRIBE"
        known = self._patterns if by_pattern else self._channels
        count = len(self) + len(set(names) - known.keys())
        if count > SUBSCRIPTIONS_MAX or max(map(len, names)) > NAME_BYTES_MAX:
            raise CommandError(
                b"ERR a Sentinel client can have %d subscriptions of %d bytes each"
                % (SUBSCRIPTIONS_MAX, NAME_BYTES_MAX)
            )
        confirmations = []
        for name in names:
            known[name] = matcher(name) if by_pattern else name.__eq__
            confirmations.append(Push([command.lower(), name, len(self)]))
        return confirmations

    def unsubscribe(self, command: bytes, names: list[bytes]) -> list[Push]:
        """Run UNSUBSCRIBE or PUNSUBSCRIBE, and return the confirmations."""
        known = self._patterns if command == b"PUNSUBSCRIBE" else self._channels
        confirmations = []
        for name in names or list(known):
            known.pop(name, None)
            confirmations.append(Push([command.lower(), name, len(self)]))
        return confirmations or [Push([command.lower(), None, len(self)])]

    def note_nodes(self, group: MonitoredGroup) -> None:
        """Record the nodes before the first subscription.

        A client that subscribes during an election may know any master, so the winner is
        announced to it even if that node has led before.
        """
        self._known_master = _address(group.last_master or group.own)
        self._is_unsure = group.master is None
        self._known_up = _up_by_address(group)

    def messages(self, group: MonitoredGroup) -> list[Push]:
        """Return the messages about what has changed since the last call.

        They wait for the end of an election: each names the master, and makes clients ask for it.
        """
        if group.master is None:
            return []
        messages = []
        old, new = self._known_master, _address(group.master)
        if new != old or self._is_unsure:
            self._known_master, self._is_unsure = new, False
            messages += self._publish(SWITCH, b" ".join([group.name, old, new]))
        before, now = self._known_up, _up_by_address(group)
        self._known_up = now
        for host, port in before | now:
            if (host, port) == (group.master.host, group.master.port):
                continue
            name = f"[{host}]" if ":" in host else host
            text = f"slave {name}:{port} {host} {port} @ ".encode() + group.name + b" " + new
            if (host, port) not in before:
                messages += self._publish(b"+slave", text)
            is_up = now.get((host, port), False)  # Sentinel has no event for a removed replica
            if is_up != before.get((host, port), True):
                messages += self._publish(b"-sdown" if is_up else b"+sdown", text)
        return messages

    def _publish(self, channel: bytes, text: bytes) -> list[Push]:
        messages = [Push([b"message", channel, text])] if channel in self._channels else []
        for pattern, matches in self._patterns.items():
            if matches(channel):
                messages.append(Push([b"pmessage", pattern, channel, text]))
        return messages


def _up_by_address(group: MonitoredGroup) -> dict[tuple[str, int], bool]:
    return {(each.host, each.port): each.serves for each in (group.own, *group.peers)}


def _address(instance: Instance) -> bytes:
    return f"{instance.host} {instance.port}".encode()
