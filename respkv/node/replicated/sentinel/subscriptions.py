"""The subscriptions of one Sentinel client, and the +switch-master messages that it is due."""

from typing import Final

from respkv.commands.common.glob import Matcher, matcher
from respkv.errors import CommandError
from respkv.node.replicated.sentinel.group import Instance, MonitoredGroup
from respkv.wire.reply import Push

SWITCH: Final = b"+switch-master"
SUBSCRIPTIONS_MAX: Final = 256  # Redis Sentinel has about 50 channels
NAME_BYTES_MAX: Final = 256


class Subscriptions:
    """Channels and patterns, and the master that the client is presumed to know."""

    def __init__(self) -> None:
        self._channels: dict[bytes, Matcher] = {}
        self._patterns: dict[bytes, Matcher] = {}
        self._known_master = b""
        self._is_unsure = False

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
                b"ERR a Sentinel client can have %d subscriptions of %d bytes each; the only "
                b"channel with messages is %b" % (SUBSCRIPTIONS_MAX, NAME_BYTES_MAX, SWITCH)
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

    def note_master(self, group: MonitoredGroup) -> None:
        """Record the master before the first subscription.

        A client that subscribes during an election may know any master, so the winner is
        announced to it even if that node has led before.
        """
        self._known_master = _address(group.last_master or group.own)
        self._is_unsure = group.master is None

    def messages(self, group: MonitoredGroup) -> list[Push]:
        """Return the messages to send, if the client does not know the master's address."""
        if group.master is None:
            return []
        old, new = self._known_master, _address(group.master)
        if new == old and not self._is_unsure:
            return []
        self._known_master, self._is_unsure = new, False
        text = b" ".join([group.name, old, new])
        messages = [Push([b"message", SWITCH, text])] if SWITCH in self._channels else []
        for pattern, matches in self._patterns.items():
            if matches(SWITCH):
                messages.append(Push([b"pmessage", pattern, SWITCH, text]))
        return messages


def _address(instance: Instance) -> bytes:
    return f"{instance.host} {instance.port}".encode()
