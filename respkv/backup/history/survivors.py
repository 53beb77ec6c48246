"""Combines the data directories of stopped nodes into one history.

For each partition it takes the log with the highest last term and index, as an election would. The
uncommitted tail is included: a survivor may not have learnt that an acknowledged entry had committed.
"""

import os
from collections import defaultdict
from contextlib import ExitStack

from respkv.admin.formatting import number_ranges
from respkv.backup.errors import BackupError
from respkv.backup.history.directory import (
    Candidate,
    DataDirectory,
    describe_damage,
    node_directories,
)
from respkv.backup.history.source import History, PartitionHistory
from respkv.backup.log_range import LogRange, start_of
from respkv.backup.progress import progress_bar
from respkv.cluster.view import first_slot
from respkv.errors import InvariantViolation
from respkv.keyspace.slots import Layout
from respkv.log.damage import LogDamaged, UnknownFormat

DEFAULT_DATABASES = 16  # a standalone server logs its number of databases before any write


def history_of_directories(paths: list[str], accepts_loss: bool, resources: ExitStack) -> History:
    """Return the history in data directories, which stay locked until `resources` closes.

    Raises:
        BackupError: they cannot be read, belong to different deployments, or are damaged and
            `accepts_loss` is False.
    """
    try:
        paths = [each for path in paths for each in node_directories(path)]
        unique = list({os.path.realpath(path): path for path in paths}.values())
        with progress_bar("reading", len(unique), " directories") as bar:
            directories = [DataDirectory(path, resources) for path in unique]
            candidates: defaultdict[int, list[Candidate]] = defaultdict(list)
            for directory in directories:
                for candidate in directory.candidates():
                    candidates[candidate.partition].append(candidate)
                bar.update(1)
            # A node that has lost its disk and was restarted has a log, but no entries.
            with_data = {each.directory for found in candidates.values() for each in found}
            _refuse_mixed([each for each in directories if each in with_data])
            chosen = [found for at in sorted(candidates) if (found := _choose(candidates[at]))]
    except UnknownFormat as error:
        raise BackupError(f"{str(error).partition(';')[0]}: upgrade respkv") from None
    except (ValueError, InvariantViolation) as error:
        raise BackupError(f"the directories cannot be read: {error}; upgrade respkv") from None
    except OSError as error:
        raise BackupError(
            f"cannot read {error.filename}: {error.strerror}; run this as the server's user"
        ) from None
    damage = [directory.damage for directory in directories if directory.damage]
    if not chosen:
        raise BackupError(f"{'; '.join([*damage, 'no data can be read'])}: restore a backup")
    losses = [each.loss for each, _ in chosen if each.loss]
    damage = list(dict.fromkeys(damage + [describe_damage(each.damage) for each in losses]))
    if damage and not accepts_loss:
        raise BackupError(
            f"{'; '.join(damage)}. To use what can still be read, and lose the rest, add "
            "--accept-loss"
        )
    return _history(directories, chosen, candidates, damage)


def _refuse_mixed(directories: list[DataDirectory]) -> None:
    with_log = [each for each in directories if each.has_log]
    owners = {
        each.initial_cluster.cluster_id if each.initial_cluster else each.path: each.path
        for each in with_log
    }
    if len(owners) > 1:
        first, second, *_ = owners.values()
        raise BackupError(
            f"{first} and {second} belong to different deployments; give the directories of one"
        )


def _choose(candidates: list[Candidate]) -> tuple[Candidate, LogRange] | None:
    """Return the newest intact candidate; of equally new ones, that which reaches back furthest.

    A checkpoint that has lost some keys is better than a state from before it.
    """
    lossy: tuple[Candidate, LogRange] | None = None
    lost_keys = 0
    for candidate in sorted(candidates, key=lambda each: (each.last, -each.base_index))[::-1]:
        if lossy and candidate.last[1] < lossy[0].base_index:
            break
        try:
            log_range = candidate.state.verify() if candidate.state else LogRange()
            log_range.add_entries(candidate.entries())
        except LogDamaged as damage:
            candidate.note_damage(damage)
            continue
        if candidate.loss is None:
            return candidate, log_range
        candidate.note_damage(candidate.loss.damage)
        if lossy is None or (candidate.last == lossy[0].last and candidate.loss.keys < lost_keys):
            lossy, lost_keys = (candidate, log_range), candidate.loss.keys
    return lossy


def _history(
    directories: list[DataDirectory],
    chosen: list[tuple[Candidate, LogRange]],
    candidates: dict[int, list[Candidate]],
    damage: list[str],
) -> History:
    cluster = next((each.initial_cluster for each in directories if each.initial_cluster), None)
    partitions = [
        PartitionHistory(candidate.partition, log_range, candidate.loading, candidate.entries)
        for candidate, log_range in chosen
    ]
    count = cluster.partitions if cluster else partitions[-1].number + 1
    ranges = [log_range for _, log_range in chosen]
    end_ms = max([each.to_unix_ms(each.last.time_ms) for each in ranges])
    origin = directories[0].path if len(directories) == 1 else "this set of directories"
    databases = (cluster.databases or 1) if cluster else DEFAULT_DATABASES
    history = History(
        origin, partitions, Layout(count), databases, start_of(ranges, end_ms), end_ms, None
    )
    losses = {
        describe_damage(each.loss.damage): each.loss.describe() for each, _ in chosen if each.loss
    }
    history.warnings += [
        f"{text}. {losses.get(text, 'Writes after the damage may be missing.')}" for text in damage
    ]
    history.warnings += [
        f"The last batch of {path} is unreadable, and was ignored. After a crash, that is a write "
        "that was never acknowledged; otherwise the file is damaged."
        for directory in directories
        for path in directory.torn
    ]
    if not any([each.has_log for each in directories]):
        history.warnings.append(
            "There are only snapshots, without a log: all writes after them are missing. If they "
            "are from cluster mode, so is each partition whose snapshot is not among them."
        )
    elif cluster is not None:
        history.warnings += _missing(history, candidates, cluster.replication_factor)
    return history


def _missing(history: History, candidates: dict[int, list[Candidate]], replicas: int) -> list[str]:
    """Return warnings about partitions that are absent, or that lack a majority of their replicas."""
    count, present = history.layout.count, [each.number for each in history.partitions]
    warnings = []
    absent = [number for number in range(count) if number not in present]
    if absent:
        slots = [f"{first_slot(at, count)}-{first_slot(at + 1, count) - 1}" for at in absent]
        warnings.append(
            f"All keys of partition {number_ranges(absent)} are missing (slots {', '.join(slots)}): add "
            "the directories of other nodes, or restore a backup."
        )
    # Any replica may be stale, but every majority has one that holds all acknowledged writes.
    uncertain = [
        number
        for number in present
        if len({each.directory.path for each in candidates[number] if not each.directory.damage})
        < replicas - replicas // 2
    ]
    if uncertain:
        where = "" if count == 1 else f" of partition {number_ranges(uncertain)}"
        warnings.append(
            f"These directories hold only a minority of the replicas{where}. Writes that only the "
            "other nodes had acknowledged are missing: usually none or the last few, but all that "
            "were made while these nodes were down or cut off."
        )
    return warnings
