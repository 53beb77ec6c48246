"""Writes a workload's units into a file for the load generator; replay.c describes the format."""

import struct
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

import respkv.data.commands  # noqa: F401  (fills the command table)
from bench.applications.recording.cycle import PREFIX, Recording
from bench.applications.workloads import Unit, Workload
from respkv.data.commands.table import WRITE, lookup
from respkv.data.keyspace.slots import slot_of
from respkv.data.wire.run import encode_command

UNITS = 100_000  # of a synthetic workload, for all clients together; each repeats its own
_SCRIPT_CALLS = (b"EVAL", b"EVALSHA")
_HEADER = struct.Struct("IIII")


@dataclass(frozen=True)
class Prepared:
    """A workload that is ready to be sent."""

    path: Path
    server_setup: Unit
    client_setup: Unit
    server_cleanup: Unit


def prepare_synthetic(
    workload: Workload, folder: Path, clients: int, is_sharded: bool = False, units: int = UNITS
) -> Prepared:
    """Generate the units, unless `folder` has them already. They are the same in every run."""
    unit = (workload.sharded_unit if is_sharded else None) or workload.unit
    path = folder / f"{unit.__name__}-{clients}-{units}.units"
    rng = Random(0)

    def units_of(_: int) -> list[bytes]:
        generated = (unit(rng, number) for number in range(units // clients))
        return [_header(each, unit_slot(each), data) + data for each, data in _encoded(generated)]

    _write(path, clients, units_of)
    return Prepared(path, workload.server_setup, workload.client_setup, workload.server_cleanup)


def prepare_recorded(recording: Recording, folder: Path, clients: int) -> Prepared:
    """Copy the recording for each client, with a hash tag of its own in place of the prefix."""
    path = folder / f"{recording.source}-{clients}.units"
    encoded = list(_encoded(recording.units))

    def units_of(client: int) -> list[bytes]:
        tag = client_tag(client)
        slot = slot_of(tag)
        return [_header(unit, slot, data) + data.replace(PREFIX, tag) for unit, data in encoded]

    _write(path, clients, units_of)
    return Prepared(path, recording.server_setup, recording.client_setup, [])


def prepare_streams(
    streams: Sequence[Callable[[Random], Unit]], path: Path, clients: int, units: int
) -> Prepared:
    """Generate units for clients that are assigned to the streams in turn."""
    rng = Random(0)

    def units_of(client: int) -> list[bytes]:
        generated = (streams[client % len(streams)](rng) for _ in range(max(1, units // clients)))
        return [_header(each, 0, data) + data for each, data in _encoded(generated)]

    _write(path, clients, units_of)
    return Prepared(path, [], [], [])


def prepare_encoded(
    path: Path, clients: int, replies: int, units_of: Callable[[int], Iterable[bytes]]
) -> Prepared:
    """Replace the file with each client's encoded units, which are for a standalone server."""

    def with_headers(client: int) -> list[bytes]:
        return [_HEADER.pack(0, False, replies, len(data)) + data for data in units_of(client)]

    path.unlink(missing_ok=True)
    _write(path, clients, with_headers)
    return Prepared(path, [], [], [])


def client_tag(client: int) -> bytes:
    """Return the hash tag that replaces the key prefix in a client's copy of a recording."""
    # Of the same length, because BullMQ also sends key names inside MessagePack.
    return b"{%0*d}" % (len(PREFIX) - 2, client)


def _write(path: Path, clients: int, units_of: Callable[[int], list[bytes]]) -> None:
    if path.exists():
        return
    with path.open("wb") as file:
        file.write(struct.pack("I", clients))
        for units in map(units_of, range(clients)):
            file.write(struct.pack("I", len(units)))
            file.writelines(units)


def _encoded(units: Iterable[Unit]) -> Iterable[tuple[Unit, bytes]]:
    return ((unit, b"".join(map(encode_command, unit))) for unit in units)


def _header(unit: Unit, slot: int, data: bytes) -> bytes:
    return _HEADER.pack(slot, may_write(unit), len(unit), len(data))


def unit_slot(unit: Unit) -> int:
    """Return the slot of a synthetic unit, whose first argument is always a key."""
    return slot_of(next(argv[1] for argv in unit if len(argv) > 1))


def may_write(unit: Unit) -> bool:
    """Return whether a unit has a write command or a script."""
    return any(_may_write(argv[0]) for argv in unit)


def _may_write(name: bytes) -> bool:
    command = lookup(name)
    return name.upper() in _SCRIPT_CALLS or (command is not None and bool(command.flags & WRITE))
