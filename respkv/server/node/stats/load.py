"""Finds the busiest keys, clients, commands and scripts. Both samplers run only on request."""

from collections import Counter
from random import Random
from typing import Any, Final

from respkv.base.clock import Clock
from respkv.base.errors import CommandError
from respkv.base.script_sha import sha_of
from respkv.base.system import system
from respkv.data.commands.table import INTERNAL, SCRIPT, Command, keys_of, resolve
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.reply import EncodedReply, MapReply, PairMap, Pairs, SetReply
from respkv.data.wire.run import Argv
from respkv.server.node.clients.session import Session
from respkv.server.runtime.history import SPAN_SECONDS_MIN

COUNTED_MAX: Final = 2_048  # names in one ranking
KEY_BYTES_MAX: Final = 4_096  # longer keys are not ranked
WINDOW_MS: Final = 3_000  # `LoadSampler` reports the current window and the one before
LEASE_MS: Final = 10_000  # it stops this long after the last report
SAMPLES_PER_STRIDE: Final = 32  # the sampling thins out as a window fills
KEYS_MAX: Final = 32  # that are sampled of one command


def count(ranking: Counter[Any], name: object, amount: int) -> None:
    """Add to a ranking. A full one drops its lower three quarters."""
    ranking[name] += amount
    if len(ranking) > COUNTED_MAX:
        for dropped, _ in ranking.most_common()[COUNTED_MAX // 4 :]:
            del ranking[dropped]


def command_and_keys(argv: Argv) -> tuple[Command | None, list[bytes]]:
    """Return a call's command and declared keys; None if it is malformed or internal."""
    try:
        command = resolve(argv)
        return (None, []) if command.flags & INTERNAL else (command, keys_of(command, argv))
    except CommandError:
        return None, []


def wire_bytes(item: Any) -> int:
    """Estimate the size of a command or a reply. Encoding it could consume its incremental parts."""
    if isinstance(item, bytes | bytearray):
        return len(item) + len(str(len(item))) + 5
    if isinstance(item, list | tuple):
        sample = item[:: len(item) // KEYS_MAX + 1]
        return 4 + sum(map(wire_bytes, sample)) * len(item) // max(len(sample), 1)
    if isinstance(item, MapReply | PairMap | Pairs | SetReply):
        return sum([wire_bytes(getattr(item, part, ())) for part in ("keys", "items", "values")])
    return len(item.encoded) if isinstance(item, EncodedReply) else 5


class HotKeys:
    """One session of HOTKEYS. Its figures are by metric: CPU in nanoseconds, and NET in bytes."""

    def __init__(
        self, clock: Clock, metrics: list[bytes], options: dict[bytes, int], slots: set[int]
    ) -> None:
        self.rankings: dict[bytes, Counter[bytes]] = {metric: Counter() for metric in metrics}
        self.length, self.ratio = options.get(b"COUNT", 10), options.get(b"SAMPLE", 1)
        self.slots = slots  # empty: all
        self.total: Counter[bytes] = Counter()
        self.selected: Counter[bytes] = Counter()
        self.sampled: Counter[bytes] = Counter()
        self.is_active = True
        self.own_seconds = 0.0  # that the counting has taken
        self.started_ms = clock.now_ms()
        self._clock = clock
        self._random = Random(0).random
        self._began = self._ended = self._times_ms()
        self.deadline_ms = self._began[0] + 1000 * options.get(b"DURATION", 1 << 40)

    def add(self, argv: Argv, seconds: float, size: int) -> None:
        """Count one call. Its keys share its time and its bytes."""
        keys = command_and_keys(argv)[1]
        if not keys:
            return
        is_selected = not self.slots or slot_of(keys[0]) in self.slots
        is_sampled = is_selected and self._random() * self.ratio < 1
        for metric, amount in (b"CPU", int(seconds * 1e9)), (b"NET", size):
            self.total[metric] += amount
            self.selected[metric] += amount * is_selected
            self.sampled[metric] += amount * is_sampled
            for key in keys[:COUNTED_MAX] if is_sampled and metric in self.rankings else ():
                if len(key) <= KEY_BYTES_MAX:
                    count(self.rankings[metric], key, amount // len(keys))

    def stop(self) -> None:
        """End the session, and keep its results."""
        self.is_active, self._ended = False, self._times_ms()

    def durations_ms(self) -> list[int]:
        """Return the length of the session, and the process's user and system time during it."""
        ended = self._times_ms() if self.is_active else self._ended
        return [end - start for start, end in zip(self._began, ended, strict=True)]

    def _times_ms(self) -> list[int]:
        user, kernel, *_ = system.cpu_seconds()
        return [self._clock.monotonic_ms(), int(user * 1000), int(kernel * 1000)]


class _Window:
    def __init__(self, now_ms: int) -> None:
        self.began_ms = now_ms
        self.samples = 0
        kinds = "clients", "commands", "scripts", "keys"
        self.calls: dict[str, Counter[tuple[Any, ...]]] = {kind: Counter() for kind in kinds}
        self.usec: dict[str, Counter[tuple[Any, ...]]] = {kind: Counter() for kind in kinds}


class LoadSampler:
    """Estimates the load of the last seconds from all slow calls and a sample of the others."""

    def __init__(self, now_ms: int) -> None:
        self.deadline_ms = now_ms + LEASE_MS
        self._previous, self._current = _Window(now_ms), _Window(now_ms)
        self._random = Random(0).random

    def weight_of_next(self, seconds: float) -> int:
        """Return how many runs the next one stands for; 0 if it is not sampled."""
        if seconds >= SPAN_SECONDS_MIN:
            return 1
        stride = 1 + self._current.samples // SAMPLES_PER_STRIDE
        return stride if self._random() * stride < 1 else 0

    def add(self, client: Session, argvs: list[Argv], calls: int, seconds: float) -> None:
        """Count a run, by one of its calls."""
        argv, window = argvs[int(self._random() * len(argvs))], self._current
        window.samples += 1
        command, keys = command_and_keys(argv)
        if command is None:
            return
        usec = 0 if command.name == b"EXEC" else round(seconds * 1e6)  # its commands have counted
        names: dict[str, list[tuple[Any, ...]]] = {
            "clients": [(client.name[:KEY_BYTES_MAX], client.peer.encode())],
            "commands": [(command.name,)],
            "keys": [(client.db, key) for key in keys[:KEYS_MAX] if len(key) <= KEY_BYTES_MAX],
        }
        if command.name in (b"EVAL", b"EVAL_RO"):  # or an EVALSHA, which has got its source
            names["scripts"] = [(sha_of(argv[1]), argv[1][:128])]
        elif command.flags & SCRIPT:
            names["scripts"] = [(argv[1][:128], b"")]
        for kind, found in names.items():
            for name in found:
                count(window.calls[kind], name, calls)
                count(window.usec[kind], name, usec // len(found))

    def tick(self, now_ms: int) -> None:
        """Begin a new window if that is due."""
        if now_ms - self._current.began_ms >= WINDOW_MS:
            self._previous, self._current = self._current, _Window(now_ms)

    def covered_ms(self, now_ms: int) -> int:
        """Return the time that `busiest` covers."""
        return now_ms - self._previous.began_ms

    def busiest(self, kind: str, length: int) -> list[list[Any]]:
        """Return the calls, the microseconds and the name of those that lead in either figure."""
        calls = self._previous.calls[kind] + self._current.calls[kind]
        usec = self._previous.usec[kind] + self._current.usec[kind]
        names = dict(calls.most_common(length) + usec.most_common(length))
        return [[calls[name], usec[name], *name] for name in names]
