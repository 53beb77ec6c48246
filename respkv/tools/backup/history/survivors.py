"""Combines the data directories of stopped nodes into one history.

For each partition it takes the log with the highest last term and index, as an election would. The
uncommitted tail is included: a survivor may not have learnt that an acknowledged entry had committed.
"""

import os
from collections import defaultdict
from contextlib import ExitStack

from respkv.base.errors import InvariantViolation
from respkv.data.keyspace.slots import Layout
from respkv.data.log.damage import LogDamaged, UnknownFormat
from respkv.replication.cluster.topology import Topology
from respkv.tools.admin.formatting import number_ranges
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.history.directory import (
    Candidate,
    DataDirectory,
    describe_damage,
    node_directories,
)
from respkv.tools.backup.history.source import History, PartitionHistory
from respkv.tools.backup.log_range import SPLIT_OFF, LogRange, start_of
from respkv.tools.backup.progress import progress_bar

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
            topologies = [each.topology for each in with_data if each.topology]
            topology = max(topologies, key=lambda each: each.version, default=None)
            chosen = _choose_all(candidates, topology.partitions if topology else 0)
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
    return _history(directories, topology, chosen, candidates, damage)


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


def _choose_all(
    candidates: defaultdict[int, list[Candidate]], recorded: int
) -> list[tuple[Candidate, PartitionHistory]]:
    """Choose parents first, since an unsaved child needs a parent whose log has the split.

    Afterwards `candidates` are the usable ones. The topology has `recorded` partitions.
    """
    chosen = []
    offsets_ms: dict[int, int] = {}  # of the children that the chosen logs split off
    number = 0
    while number <= max([*candidates, *offsets_ms], default=0):
        if number not in offsets_ms:
            candidates[number] = [each for each in candidates[number] if not each.is_inherited]
        if found := _choose(candidates[number], offsets_ms.get(number, 0)):
            best, log_range = found
            partition = PartitionHistory(
                number, log_range, best.loading, best.entries, best.is_inherited
            )
            chosen.append((best, partition))
            for child in partition.splits if recorded else ():
                offsets_ms[child] = log_range.offset_ms
                # Until a child is recorded, its replicas are where its parent's are.
                for each in candidates[number] if child >= recorded else ():
                    last = SPLIT_OFF.term, SPLIT_OFF.entry
                    candidates[child].append(
                        Candidate(each.directory, child, None, None, last, True)
                    )
        number += 1
    return chosen


def _preference(candidate: Candidate) -> tuple[tuple[int, int], bool, int]:
    return candidate.last, not candidate.is_inherited, -candidate.base_index


def _choose(
    candidates: list[Candidate], parent_offset_ms: int
) -> tuple[Candidate, LogRange] | None:
    """Return the newest intact candidate; of equally new ones, that which reaches back furthest.

    A checkpoint that has lost some keys is better than a state from before it.
    """
    lossy: tuple[Candidate, LogRange] | None = None
    lost_keys = 0
    for candidate in sorted(candidates, key=_preference)[::-1]:
        if lossy and candidate.last[1] < lossy[0].base_index:
            break
        try:
            log_range = candidate.state.verify() if candidate.state else LogRange()
            if candidate.is_inherited:
                log_range = LogRange(SPLIT_OFF, SPLIT_OFF, parent_offset_ms)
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
    topology: Topology | None,
    chosen: list[tuple[Candidate, PartitionHistory]],
    candidates: dict[int, list[Candidate]],
    damage: list[str],
) -> History:
    cluster = next((each.initial_cluster for each in directories if each.initial_cluster), None)
    partitions = [partition for _, partition in chosen]
    splits = [each.state.split for each, _ in chosen if each.state]
    count = max(
        max(candidates) + 1,
        topology.partitions if topology else 0,
        *[each.partitions for each in splits],
    )
    initial = cluster.partitions if cluster else max([each.initial for each in splits], default=0)
    layout = Layout(initial or count, max(initial, count))
    ranges = [each.log_range for each in partitions]
    end_ms = max([each.to_unix_ms(each.last.time_ms) for each in ranges])
    origin = directories[0].path if len(directories) == 1 else "this set of directories"
    databases = (cluster.databases or 1) if cluster else DEFAULT_DATABASES
    history = History(origin, partitions, layout, databases, start_of(ranges, end_ms), end_ms, None)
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
    elif topology is not None:
        replicas = max(map(len, topology.placement()[0]))
        history.warnings += _missing(history, candidates, replicas)
    return history


def _missing(history: History, candidates: dict[int, list[Candidate]], replicas: int) -> list[str]:
    """Return warnings about partitions that are absent, or that lack a majority of their replicas."""
    count, present = history.layout.count, [each.number for each in history.partitions]
    warnings = []
    absent = [number for number in range(count) if number not in present]
    if absent:
        slots = [f"{history.layout.slots[at][0]}-{history.layout.slots[at][-1]}" for at in absent]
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
