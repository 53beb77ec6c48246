"""Conditions of a node that need an operator: logged when they change, and shown in INFO.

`respkv cluster check`, `respkv cluster status` and the HTTP status report every alarm of every
node as a problem.
"""

import logging

from respkv.replication.cluster.info_parser import ALARM_PREFIX

logger = logging.getLogger("respkv")


class Alarms:
    """The active alarms of one node. Setting and clearing are cheap enough for every tick."""

    def __init__(self) -> None:
        self.active: dict[str, str] = {}  # message by alarm name
        self.blocking: list[str] = []  # names of the alarms that take the node out of service
        self._events: list[str] = []  # likewise, of those from `report`

    def set(self, name: str, message: str, blocks_serving: bool = False) -> None:
        """Raise an alarm, or update its message. Only raising it is logged.

        `name` is a lowercase identifier such as `disk_stalled`. `message` names the cause and a
        next step, and may contain a number that changes. Tools show it after the node's address.
        With `blocks_serving` the node fails readiness, and client-side caches are invalidated.
        """
        if name not in self.active:
            logger.warning("alarm %s: %s", name, message)
        self.active[name] = message
        if blocks_serving and name not in self.blocking:
            self.blocking.append(name)

    def report(self, name: str, message: str) -> None:
        """Raise an alarm for an event. It stays until an operator acknowledges it."""
        self.set(name, f"{message}. CONFIG RESETSTAT clears this alarm")
        if name not in self._events:
            self._events.append(name)

    def acknowledge(self) -> None:
        """Clear the alarms for events."""
        while self._events:
            self.clear(self._events.pop())

    def clear(self, name: str) -> None:
        """Clear an alarm. Do nothing if it is not active."""
        if self.active.pop(name, None) is not None:
            logger.info("alarm %s cleared", name)
            if name in self.blocking:
                self.blocking.remove(name)

    def info_fields(self) -> dict[str, object]:
        """Return the INFO fields: `alarms` is the count, and `alarm_NAME` is each message."""
        fields: dict[str, object] = {"alarms": len(self.active)}
        for name in sorted(self.active):
            fields[ALARM_PREFIX + name] = self.active[name]
        return fields
