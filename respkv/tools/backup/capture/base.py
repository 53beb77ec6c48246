"""Takes a base: a new generation that holds one current moment of the deployment."""

import secrets
import threading
from contextlib import closing
from typing import Final

from respkv.tools.backup.capture.nodes import Nodes
from respkv.tools.backup.capture.recorder import Discontinuity, DownloadFailed, Recorder, Retrier
from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.generation import (
    Head,
    delete_generation,
    find_generations,
    read_head,
    refuse_data_directory,
)
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.store.interface import Store
from respkv.tools.backup.times import now_ms
from respkv.tools.remote.target import Target

ATTEMPTS: Final = 3  # a base begins again if the nodes drop entries that it needs


def create_backup(store: Store, seed: Target, timeout: float, is_temporary: bool = False) -> Head:
    """Add a generation with every write that was acknowledged before this call.

    A temporary backup does not count for the age of backups that the nodes report.

    Raises:
        BackupError, ErrorReply, Unreachable: nothing was added, and earlier generations are unchanged.
    """
    with closing(Nodes(seed, [])) as nodes:
        nodes.connect()  # before the store, so that a wrong address leaves no directory behind
        refuse_data_directory(store)
        with store.lock():
            previous = newest_head(store)
            nodes.ids = previous.deployment_ids if previous else []
            recorder = take_base(store, nodes, previous, Retrier(timeout, threading.Event()))
            try:
                recorder.publish(is_following=False, is_temporary=is_temporary)
            except BaseException:
                recorder.discard()
                raise
            return recorder.head


def newest_head(store: Store) -> Head | None:
    """Return the head of the newest generation, or None.

    Raises:
        BackupError: it cannot be read, so the deployment that it belongs to is unknown.
    """
    complete, _ = find_generations(store)
    try:
        return read_head(store, complete[-1]) if complete else None
    except Damaged as damage:
        damage.add_note("Move that generation's folder away, or use another URL.")
        raise


def take_base(store: Store, nodes: Nodes, previous: Head | None, retrier: Retrier) -> Recorder:
    """Copy the deployment into the generation after `previous`, which the caller then publishes.

    The caller holds the store's lock.
    """
    while not (poll := nodes.poll()).nodes:
        retrier.wait("; ".join(poll.problems))
    status = poll.nodes[0].fields
    backup_id = previous.backup_id if previous else secrets.token_hex(8)
    number = previous.number + 1 if previous else 1
    for _ in range(ATTEMPTS):
        if number in find_generations(store)[1]:
            delete_generation(store, number)  # left by an interrupted run
        head = Head(
            number, backup_id, nodes.ids, status["mode"], status["databases"], now_ms(), [], []
        )
        recorder = Recorder(store, nodes, head)
        try:
            with progress_bar("copying", None, "B") as bar:
                recorder.copy_base(retrier, bar.update)
        except Discontinuity as discontinuity:
            problem = str(discontinuity)
            if not isinstance(discontinuity, DownloadFailed):
                problem += "; raise backup-keep-bytes"
            retrier.progressed()
        except BaseException:
            recorder.discard()
            raise
        else:
            return recorder
    recorder.discard()
    raise BackupError(f"the base could not be completed: {problem}")
