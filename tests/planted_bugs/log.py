"""Planted bugs in the write-ahead log: fsync, segment recycling and recovery."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "acknowledgement before fsync",
        "replication/replica/log_writer.py",
        [
            (
                """\
            self._in_flight = written
            self._runtime.start_sync(written.lsn)
""",
                """\
            self._in_flight = _Written()
            self._in_flight.lsn = written.lsn
            self._complete(written)
            self._runtime.start_sync(written.lsn)
""",
            )
        ],
    ),
    PlantedBug(
        "fsync process without the directory lock",
        "server/runtime/fsync_process.py",
        [
            (
                "fds = [file.fd] if self.lock_descriptor < 0 else [file.fd, self.lock_descriptor]",
                "fds = [file.fd]",
            )
        ],
        test="tests/server/node/runtime/test_failing_fsync.py::"
        "test_a_directory_stays_locked_while_a_killed_servers_helper_writes_to_it",
    ),
    PlantedBug(
        "stale record read from a recycled segment",
        "data/log/segment.py",
        [
            (
                """\
        batch = unpack_batch(data, segment.end, segment.salt)
        if batch is None or batch.lsn != expected_lsn:
            break
        yield batch
        segment.end = batch.end
        expected_lsn += 1
""",
                """\
        at = segment.end + SALT_AT
        salt = _SALT.unpack_from(data, at)[0] if at + _SALT.size <= len(data) else 0
        batch = unpack_batch(data, segment.end, salt)
        if batch is None:
            break
        yield batch
        segment.end = batch.end
        expected_lsn = batch.lsn + 1
""",
            )
        ],
    ),
    PlantedBug(
        "vote lost by segment recycling",
        "data/log/partition.py",
        [
            (
                "            self.partition,\n"
                "            self.term,\n"
                "            self.vote,\n"
                "            self.snapshot_index,",
                "            self.partition,\n"
                "            self.term,\n"
                "            0,\n"
                "            self.snapshot_index,",
            ),
            (
                "        if expected != found:\n",
                "        if expected[0] != found[0] or expected[2:] != found[2:]:\n",
            ),
        ],
        profile="mixed",
    ),
    PlantedBug(
        "voter restarts without its log",
        "data/log/directory.py",
        [
            (
                "    has_snapshots = _has_states(",
                "    return\n    has_snapshots = _has_states(",
            )
        ],
        profile="disks",
    ),
    PlantedBug(
        "recovery from the page cache",
        "data/log/segment.py",
        [
            (
                "        return fs.read_disk(path)\n",
                "        file = fs.open(path)\n        return file.read_at(0, file.size())\n",
            )
        ],
        profile="disks",
    ),
    PlantedBug(
        "segment with a zeroed first block taken for a spare",
        "data/log/segment.py",
        [("segment.stray_lsn = _newest_batch(data, path)[0]", "segment.stray_lsn = 0")],
        test="tests/data/log/recovery/test_lost_blocks.py::"
        "test_intact_batches_show_that_a_file_without_a_header_is_no_spare",
    ),
    PlantedBug(
        "zeroed last block taken for a torn tail",
        "data/log/recovery.py",
        [("        self._verify_end(end_lsn, end_segment)\n", "")],
        test="tests/data/log/recovery/test_lost_blocks.py::test_lost_blocks_are_harmless_or_refused",
    ),
    PlantedBug(
        "stale fsync completion after truncation",
        "replication/consensus/raft.py",
        [
            (
                "if self.log.term_at(index) != term or index <= self._persisted_index:",
                "if index <= self._persisted_index:",
            )
        ],
        elsewhere=(
            "replication/replica/log_writer.py",
            "if written is not None and written.index >= ready.entries[0].index:",
            "if False:",
        ),
        test="tests/replication/consensus/test_pipelining.py::"
        "test_a_sync_of_entries_that_were_replaced_proves_nothing",
    ),
    PlantedBug(
        "small batch acknowledged before fsync",
        "replication/replica/log_writer.py",
        [
            (
                """\
            self._in_flight = written
            self._runtime.start_sync(written.lsn)
""",
                """\
            self._in_flight = written
            if len(written.replicas) == 1 and not written.messages:
                self._in_flight = _Written()
                self._in_flight.lsn = written.lsn
                self._complete(written)
            self._runtime.start_sync(written.lsn)
""",
            )
        ],
    ),
    PlantedBug(
        "appendfsync everysec without a warning",
        "server/node/host/option_warnings.py",
        [('if policy != "always":', 'if policy == "no":')],
        test="tests/replication/cluster/membership/test_option_warnings.py::"
        "test_config_set_appendfsync_logs_what_is_lost",
    ),
    PlantedBug(
        "overwritten entry is read back from disk",
        "data/log/entry_index.py",
        [(" and self._offset_of(index) == offset:", ":")],
        test="tests/data/log/test_reading_back.py",
    ),
    PlantedBug(
        "a start does not sync a copied directory",
        "server/daemon/life_cycle.py",
        [("yield from syncing_files(self._fs, self._directory)", "pass")],
    ),
    PlantedBug(
        "entry evicted before it is durable",
        "replication/consensus/raft.py",
        [("evict(min(self._persisted_index, self.commit_index),", "evict(self.last_index,")],
    ),
]
