"""Paces the background check of the data files, and raises the alarm for damaged ones."""

import logging
from typing import Final

from respkv.data.storage.compaction import STEP_COST
from respkv.data.storage.damage import shown_key
from respkv.replication.replica.snapshots.manager import SnapshotManager
from respkv.replication.replica.snapshots.scrubber import Loss
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

ALARM: Final = "data_damaged"
LOGGED_KEYS_MAX: Final = 1_000
FIRST_PASS_TICKS: Final = 20
REST_TICKS: Final = 100  # the least between two passes
# A step takes about a millisecond. So the first pass takes 1 % of a core, and later ones 0.1 %.
FIRST_CREDIT_PER_TICK: Final = STEP_COST
CREDIT_PER_TICK: Final = STEP_COST // 10
CREDIT_MAX: Final = 256 * STEP_COST  # about 100,000 small keys are checked without a pause

_FROM_PEERS: Final = (
    "The replica is repaired as soon as an intact one leads its partition; check this disk. If all "
    "are damaged, see docs/troubleshooting.md#damaged-data"
)


class DamageWatch:
    """Has the local replicas scrub their files, one after another."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._waiting: list[SnapshotManager] = []  # in this pass; the last one has started
        self._rest_ticks = FIRST_PASS_TICKS
        self._last_losses: list[Loss] = []
        self._logged: set[tuple[str, int]] = set()  # the files and offsets of lost values
        node.runtime.storage.scrub_credit = CREDIT_MAX

    def tick(self) -> None:
        """Advance the check, and update the alarm. Called once per heartbeat interval."""
        storage, managers = self._node.runtime.storage, self._node.snapshot_managers()
        credit = CREDIT_PER_TICK if storage.scrub_passes else FIRST_CREDIT_PER_TICK
        storage.scrub_credit = min(storage.scrub_credit + credit, CREDIT_MAX)
        if not self._waiting:
            self._rest_ticks -= 1
            if self._rest_ticks <= 0:
                self._waiting = list(managers)
                self._start_next()
        elif not self._waiting[-1].scrubber.job.is_running:
            self._waiting.pop()
            self._start_next()
        self._update_alarm(managers)

    def _start_next(self) -> None:
        if self._waiting:
            self._waiting[-1].scrubber.start()
        else:
            self._node.runtime.storage.scrub_passes += 1
            self._rest_ticks = REST_TICKS

    def _update_alarm(self, managers: list[SnapshotManager]) -> None:
        node = self._node
        for manager in managers:
            damage = manager.damage
            if damage is not None:
                recovery = manager.recovery
                advice = _FROM_PEERS if recovery.has_peers else recovery.advice(damage)
                node.alarms.set(ALARM, f"{damage.description}. {advice}")
                return
            if manager.scrubber.losses:
                node.alarms.set(ALARM, _describe(manager.scrubber.losses))
                self._log_losses(manager.scrubber.losses)
                return
        node.alarms.clear(ALARM)
        self._logged.clear()

    def _log_losses(self, losses: list[Loss]) -> None:
        if losses is not self._last_losses:
            self._last_losses = losses
            for loss in losses:
                place = loss[1].file, loss[1].offset
                if place not in self._logged and len(self._logged) < LOGGED_KEYS_MAX:
                    self._logged.add(place)
                    logger.error("%s; the value of %s is lost", loss[1].description, _name_of(loss))


def _name_of(loss: Loss) -> str:
    db, _, key = loss
    name = "a key whose name is unreadable" if key is None else f"key {shown_key(key)}"
    return f"{name} in database {db}" if db else name


def _describe(losses: list[Loss]) -> str:
    others = f", and of {len(losses) - 1:,} more, which the log names" if len(losses) > 1 else ""
    return (
        f"{losses[0][1].description}. The value of {_name_of(losses[0])} is lost{others}. Check this "
        "disk, and overwrite or delete such keys; until then backups fail. See "
        "docs/troubleshooting.md#damaged-data"
    )
