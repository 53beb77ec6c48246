"""Do the simulator and the tests find what they should? Each bug is planted into a copy of the product.

`python -m tests.planted_bugs` prints the table and fails when one is not caught within CI's seeds.
With `--catches 3` it goes on until three seeds have caught a bug: one may be chance. `--report FILE`
writes the table there as well.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.harness.reports import write_report
from tests.simulation.model.faults import profile_of, share_of

ROOT = Path(__file__).resolve().parent.parent
CI_SEEDS = 500
GROWTH = "tests.simulation.growth"
REVOKING = "tests.simulation.revoking"
NAME_WIDTH = 43
WHAT_BROKE_WIDTH = 60


@dataclass
class PlantedBug:
    """Replacements in the product, mostly in one file; each `old` must be there exactly once."""

    name: str
    file: str
    replacements: list[tuple[str, str]]
    elsewhere: tuple[str, str, str] | None = None  # file, old, new: a second line of defence
    profile: str = ""  # only seeds of this one are tried, where others would take long
    share: str = ""  # only seeds of this share of each profile are tried
    simulation: str = "tests.simulation"  # or another one that looks for it
    test: str = ""  # fails instead, where the bug lies in processes that are not simulated

    def changes(self) -> list[tuple[str, str, str]]:
        """Return all replacements: file, old and new text."""
        changes = [(self.file, old, new) for old, new in self.replacements]
        return changes if self.elsewhere is None else [*changes, self.elsewhere]


BUGS = [
    PlantedBug(
        "acknowledge before the sync",
        "replica/log_writer.py",
        [
            (
                """            self._in_flight = written
            self._runtime.start_sync(written.lsn)
""",
                """            self._in_flight = _Written()
            self._in_flight.lsn = written.lsn
            self._complete(written)
            self._runtime.start_sync(written.lsn)
""",
            )
        ],
    ),
    PlantedBug(
        "a vote that is not synced",
        "consensus/raft.py",
        [
            (
                "self._send(VOTE_REPLY, message.sender, reject=not granted, after_sync=True)",
                "self._send(VOTE_REPLY, message.sender, reject=not granted)",
            )
        ],
    ),
    PlantedBug(
        "a second writer",
        "node/runtime/fsync_process.py",
        [
            (
                "fds = [file.fd] if self.lock_descriptor < 0 else [file.fd, self.lock_descriptor]",
                "fds = [file.fd]",
            )
        ],
        test="tests/node/runtime/test_failing_fsync.py::"
        "test_a_directory_stays_locked_while_a_killed_servers_helper_writes_to_it",
    ),
    PlantedBug(
        "a follower's batch is taken twice",
        "replica/protocol/forward.py",
        [("message.number != last + 1", "message.number > last + 1")],
    ),
    PlantedBug(
        "a follower's batch is taken in a later term",
        "replica/core/forwarding.py",
        [
            (
                "if forwarding is None or message.term != self._leading_term:",
                "if forwarding is None:",
            ),
            (
                "if message.term != self._leading_term:\n                continue",
                "if False:\n                continue",
            ),
        ],
    ),
    PlantedBug(
        "a follower answers before it has applied",
        "replica/core/read_index_queue.py",
        [("confirmed.read_index = read_index", "confirmed.read_index = 0")],
    ),
    PlantedBug(
        "a reply overtakes another through a follower",
        "replica/core/read_index_queue.py",
        [
            (
                "while self._open and self._open[0].number <= number:\n"
                "            confirmed = self._open.pop(0)",
                "for confirmed in [each for each in self._open if each.number == number]:\n"
                "            self._open.remove(confirmed)",
            )
        ],
    ),
    PlantedBug(
        "a lost node's clients go on waiting",
        "node/multiraft/partitions.py",
        [("            replica.node_changed(number, up)\n", "            pass\n")],
        test="tests/cluster/test_replicated_mode.py::"
        "test_a_blocked_client_of_a_dead_node_pops_nothing",
    ),
    PlantedBug(
        "a read of a lost script's writes",
        "replica/core/reads.py",
        [("while not self.is_ahead:", "while self._run is None:")],
        share="scripts",
    ),
    PlantedBug(
        "a long reply reads a lost keyspace",
        "node/frontend/connection.py",
        [("            long.end_with(TryAgain())\n", "            pass\n")],
        test="tests/cluster/failover/test_dirty_reads.py::"
        "test_a_long_sort_does_not_resume_in_a_discarded_keyspace",
    ),
    PlantedBug(
        "an uncommitted function is called",
        "node/node.py",
        [("replica.committed_libraries", "replica.keyspace.libraries")],
        test="tests/cluster/failover/test_dirty_reads.py::"
        "test_a_function_that_is_not_committed_cannot_be_called",
    ),
    PlantedBug(
        "a presumed leader counts as confirmed",
        "consensus/raft.py",
        [
            (
                "                self.leader_id = message.sender\n",
                "                self._follow(message.sender)\n",
            )
        ],
        test="tests/consensus/elections/test_transfer.py::"  # few seeds in a hundred show it
        "test_a_voter_follows_the_winner_when_the_target_that_it_voted_for_loses",
    ),
    PlantedBug(
        "three replicas for five nodes",
        "cluster/bootstrap.py",
        [("max(copies, len(members))", "copies")],
        profile="mixed",
    ),
    PlantedBug(
        "a call in flight is not cancelled",
        "replica/core/blocking.py",
        [("            self._log(self._cancel, call.token, reason)\n", "            pass\n")],
        share="waiting",
    ),
    PlantedBug(
        "a call is served after its timeout",
        "replica/apply/unblock.py",
        [("0 < waiter.deadline_ms < keyspace.now_ms", "False")],
        test="tests/cluster/failover/test_gone_consumers.py::"
        "test_a_timed_out_call_pops_nothing",
    ),
    PlantedBug(
        "a frozen follower's calls are served",
        "replica/core/blocking.py",
        [("            self._drop_waits_of_unresponsive()\n", "            pass\n")],
        test="tests/cluster/failover/test_gone_consumers.py::"
        "test_calls_of_a_frozen_follower_pop_nothing_until_it_resumes",
    ),
    PlantedBug(
        "a cancellation is lost without a leader",
        "replica/core/blocking.py",
        [("self._unlogged_ends.append((command, argvs[0]))", "pass")],
        test="tests/cluster/failover/test_gone_consumers.py::"
        "test_calls_that_a_follower_closed_without_a_leader_end_when_that_leader_is_back",
    ),
    PlantedBug(
        "CLIENT KILL answers before the cancellation",
        "node/commands/client_list.py",
        [("node.replica.answer_after_batch(caller)", "pass")],
        test="tests/cluster/failover/test_gone_consumers.py::"
        "test_a_killed_client_pops_nothing_after_client_kill_replies",
    ),
    PlantedBug(
        "a leader with a hung disk stays",
        "node/multiraft/leadership_transfer.py",
        [("        if problem:\n", '        if problem == "full":\n')],
        test="tests/cluster/failover/test_hung_disk.py::"
        "test_writes_resume_within_three_seconds_when_the_leaders_disk_hangs",
    ),
    PlantedBug(
        "a frozen node counts as up",
        "node/multiraft/failure_detector.py",
        [("                self._on_state(peer, False)\n", "")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_frozen_node_is_unreachable_within_two_seconds_and_reachable_once_it_resumes",
    ),
    PlantedBug(
        "quiet peers are not probed",
        "node/multiraft/failure_detector.py",
        [("self._probe(peer)", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_nodes_that_share_no_partition_watch_each_other_too",
    ),
    PlantedBug(
        "commands wait for a frozen node",
        "node/cluster/health_monitor.py",
        [("        self._calls.abandon_all_but(self._view.others_reached())\n", "")],
        test="tests/cluster/failover/test_health.py::"
        "test_commands_for_all_nodes_do_not_wait_for_a_frozen_one",
    ),
    PlantedBug(
        "a cut-off node keeps its subscribers",
        "node/cluster/health_monitor.py",
        [("node.close_soon(client)", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_node_that_is_cut_off_fails_readiness_and_notifies_subscribers_and_caches",
    ),
    PlantedBug(
        "a cut-off node leaves caches valid",
        "node/cluster/health_monitor.py",
        [("if has_lost_replica or (", "if (")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_node_that_is_cut_off_fails_readiness_and_notifies_subscribers_and_caches",
    ),
    PlantedBug(
        "ready before catching up",
        "node/cluster/health_monitor.py",
        [("state = CATCHING_UP", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_restarted_node_is_ready_only_after_catching_up",
    ),
    PlantedBug(
        "PONG before the log is applied",
        "node/process.py",
        [("        await members.health.replay()\n", "")],
        test="tests/cli/test_health.py::"
        "test_a_restarted_member_answers_ping_only_once_it_has_applied_its_log",
    ),
    PlantedBug(
        "healthcheck passes with a wrong password",
        "cli/probe.py",
        [('answer.startswith("NOAUTH ")', 'answer.startswith(("NOAUTH ", "WRONGPASS "))')],
        test="tests/cli/test_health.py::test_healthcheck_fails_with_a_wrong_password",
    ),
    PlantedBug(
        "truncation without a conflict",
        "consensus/raft.py",
        [
            (
                """                if self.log.term_at(entry.index) == entry.term:
                    continue  # held already: only a conflict may truncate
""",
                """                if entry.index <= self.commit_index:
                    continue
""",
            )
        ],
    ),
    PlantedBug(
        "commit of an older term by counting",
        "consensus/raft.py",
        [
            (
                "if index > self.commit_index and self.log.term_at(index) == self.term:",
                "if index > self.commit_index:",
            )
        ],
        test="tests/consensus/test_log_conflicts.py::"  # few seeds in a thousand show it
        "test_figure_8_an_entry_of_an_older_term_is_not_committed_by_counting",
    ),
    PlantedBug(
        "a read that rides an older entry",
        "replica/core/reads.py",
        [
            (
                """        elif client.reads_pending:
            self._await_round(client, handler, argvs, awaited)
        elif client.batch_serial == self._batch.serial:
""",
                """        elif client.reads_pending:
            self._await_round(client, handler, argvs, awaited)
        elif client.batch_serial in [batch.serial for batch in self._proposed]:
            for batch in self._proposed:
                if batch.serial == client.batch_serial:
                    batch.items.append((client, handler, argvs, client.db, READ, client.author))
        elif client.batch_serial == self._batch.serial:
""",
            )
        ],
        profile="stalls",
    ),
    PlantedBug(
        "WATCH decided at proposal",
        "replica/core/writes.py",
        [
            (
                """        for watched in transaction.watches:
            batch.log(""",
                """        if not transaction._watch_broken(self.keyspace):
            transaction.watches = []
        for watched in transaction.watches:
            batch.log(""",
            )
        ],
    ),
    PlantedBug(
        "expiry by the wall clock",
        "replica/replica.py",
        [
            (
                "            self._run_items(batch.items)\n",
                """            log_ms = self.keyspace.now_ms
            self.keyspace.now_ms = self._runtime.now_ms()
            self._run_items(batch.items)
            self.keyspace.now_ms = log_ms
""",
            )
        ],
    ),
    PlantedBug(
        "DEL of its name instead of SWEEP",
        "replica/replica.py",
        [
            (
                "from respkv.replica.core.forwarding import HandingOn\n",
                """from respkv.commands.table import lookup
from respkv.replica.batch import LOGGED
from respkv.replica.core.forwarding import HandingOn
from respkv.wire.run import encode_command
""",
            ),
            (
                """            self._log(self._sweep, b"%d" % SWEEP_KEYS)
""",
                """            now_ms = self.log_clock.now_ms()
            for db, database in enumerate(self.keyspace.databases):
                expired = [key for key, at in database.deadlines.by_key.items() if at < now_ms]
                if expired:
                    argv = [b"DEL", *expired]
                    self._batch.select(db)
                    self._batch.log(encode_command(argv))
                    command = lookup(b"DEL")
                    assert command is not None
                    self._join_batch(None, command.handler, [argv], LOGGED, db)
                    self._batch.items[-1] = (None, command.handler, [argv], db, LOGGED, self._batch.author)
""",
            ),
        ],
        profile="expiry",
    ),
    PlantedBug(
        "one chance seed for each entry",
        "keyspace/keyspace.py",
        [
            (
                "seed_of(self._term, self.index, self.position)",
                "seed_of(self._term, self.index, 0)",
            )
        ],
    ),
    PlantedBug(
        "stale record of a recycled segment",
        "log/segment.py",
        [
            (
                """        batch = unpack_batch(data, segment.end, segment.salt)
        if batch is None or batch.lsn != expected_lsn:
            break
        yield batch
        segment.end = batch.end
        expected_lsn += 1
""",
                """        at = segment.end + SALT_AT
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
        "vote lost by recycling",
        "log/partition.py",
        [
            (
                """            self.partition,
            self.term,
            self.vote,
            self.snapshot_index,""",
                """            self.partition,
            self.term,
            0,
            self.snapshot_index,""",
            ),
            (
                "        if said != found:\n",
                "        if said[0] != found[0] or said[2:] != found[2:]:\n",
            ),
        ],
        profile="mixed",
    ),
    PlantedBug(
        "amnesiac voter",
        "log/directory.py",
        [
            (
                "    names = fs.names(directory)\n    if identity or any(",
                "    return\n    names = fs.names(directory)\n    if identity or any(",
            )
        ],
        profile="disks",
    ),
    PlantedBug(
        "recovery from the page cache",
        "log/segment.py",
        [
            (
                """    data = fs.read_disk(path)
    segment = Segment(name, len(data))
    if len""",
                """    file = fs.open(path)
    data = file.read_at(0, file.size())
    segment = Segment(name, len(data))
    if len""",
            )
        ],
        profile="disks",
    ),
    PlantedBug(
        "an entry that is void on some replicas only",
        "replica/apply/poison_entries.py",
        [
            (
                """            self.left_out.add(index)
            if self.stands_before == index:  # and not before a later one
""",
                """            self.left_out.add(index)
            if index != self.stands_before:
                return entry
            if self.stands_before == index:  # and not before a later one
""",
            )
        ],
        share="fatal",
    ),
    PlantedBug(
        "stale sync completion after truncation",
        "consensus/raft.py",
        [
            (
                "if self.log.term_at(index) != term or index <= self._persisted_index:",
                "if index <= self._persisted_index:",
            )
        ],
        (
            "replica/log_writer.py",
            "if promised is not None and promised[2] >= first_index:",
            "if False:",
        ),
        profile="amnesia",
    ),
    PlantedBug(
        "retried after it was appended",
        "replica/replica.py",
        [
            (
                """            self._has_older = any([batch.term for batch in self._proposed])
""",
                """            self._has_older = False
            for batch in self._proposed:
                if batch.index:
                    again = self.raft.propose(self.log_clock.now_ms(), b"".join(batch.payload))
                    batch.term, batch.index = again.term, again.index
""",
            )
        ],
    ),
    PlantedBug(
        "a pipeline's write overtakes its read",
        "replica/core/writes.py",
        [
            (
                """        if client.reads_pending:
            client.hold(partial(self.submit_write, client, command, argvs, raw))
            return
""",
                "",
            )
        ],
    ),
    PlantedBug(
        "a lease kept at a transfer",
        "consensus/raft.py",
        [
            (
                "            self.read_rounds.give_lease_up()\n",
                "",
            )
        ],
        profile="mixed",
    ),
    PlantedBug(
        "sleeping partition",
        "consensus/pair_heartbeat.py",
        [
            (
                "            agreeing = self._followed(sender)\n            if",
                """            agreeing = self._followed(sender)
            for raft in self._rafts.values():
                if raft.leader_id == sender:
                    raft.leader_lives()
            if""",
            )
        ],
    ),
    PlantedBug(
        "served once for each key waited for",
        "keyspace/blocked.py",
        [
            (
                """        for key in waiter.keys:
            _remove_from(""",
                """        for key in waiter.keys[:1]:
            _remove_from(""",
            )
        ],
        # Else a waiter that is left over would be answered its timeout in an endless loop.
        elsewhere=("replica/apply/unblock.py", "0 < waiter.deadline_ms < keyspace.now_ms", "False"),
        share="waiting",
    ),
    PlantedBug(
        "the youngest waiter is served",
        "keyspace/blocked.py",
        [
            (
                "list(islice(waiting.values(), skip, skip + count))",
                "list(islice(reversed(waiting.values()), skip, skip + count))",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "a wait's timeout decided at proposal",
        "replica/core/blocking.py",
        [
            (
                """            self._closed_calls.append(call.waiter_id)
""",
                """            self._closed_calls.append(call.waiter_id)
        elif self._leading_term and self._parked.pop(call.waiter_id, None):
            call.client.is_parked = False
            self._reply_all(call.client, [None])
            call.reason = b"GONE"
""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "a held call counts as answered",
        "node/frontend/dispatch.py",
        [
            (
                "            if not self.is_waiting:  # else it has no leader yet, and",
                "            if True:  # and",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "a blocked consumer's entries stay new",
        "commands/streams/reads.py",
        [
            (
                """    return PairMap([(key, _read_new(keyspace, key, stream, group, options))])
""",
                """    last_id = group.last_id
    entries = _read_new(keyspace, key, stream, group, options)
    group.last_id = last_id
    return PairMap([(key, entries)])
""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "an unblocked client is served anyway",
        "commands/common/blocking.py",
        [
            (
                """    else:
        keyspace.waiters.answer(waiter, reply_for(reason))
""",
                """    elif reason == b"ERROR":
        keyspace.waiters.answered.append(((waiter.index, waiter.position), reply_for(reason)))
    else:
        keyspace.waiters.answer(waiter, reply_for(reason))
""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "an acknowledged entry is claimed",
        "commands/streams/pending.py",
        [
            (
                """        if delivery is None and not options.force:
            continue
""",
                "",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "a script's reply before its commit",
        "replica/core/execution.py",
        [
            (
                "        items = run.take_rest()\n",
                """        items = run.take_rest()
        self._deliver(run)
        run.outcomes = []
""",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a script's message before its commit",
        "replica/core/execution.py",
        [
            (
                "        items = run.take_rest()\n",
                """        items = run.take_rest()
        for outcome in run.outcomes:
            for message in outcome.messages:
                self._runtime.audience.publish(*message)
""",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a read that sees effects that are lost",
        "replica/core/reads.py",
        [
            (
                """            not self.serving
            or self.is_ahead
            or not self.is_idle(client)
""",
                """            not self.serving
            or not self.is_idle(client)
""",
            )
        ],
        share="scripts",
        profile="clocks",
    ),
    PlantedBug(
        "a deposed leader that keeps its state",
        "replica/core/execution.py",
        [
            (
                """        self._run = None
        self.lost_state = self.raft.lost_state = True
""",
                "        self._run = None\n",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a script's calls logged one by one",
        "replica/apply/effects_log.py",
        [
            (
                """        self._put(_MULTI)
        self.payload += called
        self._put(_EXEC)
""",
                "        self.payload += called\n",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a script's calls that share a position",
        "scripts/redis_call.py",
        [
            (
                """            keyspace.applying = False
            keyspace.position += 1
""",
                "            keyspace.applying = False\n",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a script that fails is not logged",
        "replica/apply/speculative_run.py",
        [
            (
                "            if type(reply) is Parked:\n",
                """            if kind == COMPOSED and isinstance(reply, CommandError):
                effects._called = []
            if type(reply) is Parked:
""",
            )
        ],
        share="scripts",
    ),
    PlantedBug(
        "a hand-over that forgets an entry",
        "consensus/raft.py",
        [
            (
                "            is_due = last_index == self._stands_at and self.log.last_term == self.term\n",
                "            is_due = True\n",
            ),
            (
                "        if self._stands_at and last_index >= self._stands_at:\n",
                "        if self._stands_at:\n",
            ),
            (
                "        granted = up_to_date and self.vote in (0,",
                "        granted = (up_to_date or message.context) and self.vote in (0,",
            ),
        ],
        profile="amnesia",
    ),
    PlantedBug(
        "a small batch is acknowledged unsynced",
        "replica/log_writer.py",
        [
            (
                """            self._in_flight = written
            self._runtime.start_sync(written.lsn)
""",
                """            self._in_flight = written
            if len(written.persisted) == 1 and not written.messages:
                self._in_flight = _Written()
                self._in_flight.lsn = written.lsn
                self._complete(written)
            self._runtime.start_sync(written.lsn)
""",
            )
        ],
    ),
    PlantedBug(
        "a newcomer counted as if it had the log",
        "consensus/progress.py",
        [("        self.match = 0\n", "        self.match = next_index - 1\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "two lists of voters without a common one",
        "consensus/reconfiguration.py",
        [("Configuration(wanted, [], outgoing=voters)", "Configuration(wanted, [])")],
        elsewhere=(
            "consensus/configuration.py",
            "        return len(set(self.voters) ^ set(other.voters)) <= 1\n",
            "        return True\n",
        ),
        test="tests/consensus/test_reconfiguration.py",
    ),
    PlantedBug(
        "a member that votes anew after it has left",
        "consensus/raft.py",
        [
            (
                "own_end = max((self.log.last_term, self.log.last_index), self.left_at)",
                "own_end = (self.log.last_term, self.log.last_index)",
            )
        ],
        test="tests/consensus/test_membership.py",
    ),
    PlantedBug(
        "a move that is forgotten half-way",
        "consensus/reconfiguration.py",
        [("        return Configuration(voters, now.learners)\n", "        return None\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "a copy deleted that is needed again",
        "node/cluster/rebalancer.py",
        [(" >= stamp_of(raft.log.last_term, raft.configuration_index)", "")],
        elsewhere=(
            "cluster/topology.py",
            "(number in self.wanted and self.others.get(number) == 0)",
            "number in self.wanted",
        ),
        test="tests/cluster/membership/test_topology.py::"
        "test_a_released_replica_that_is_wanted_again_counts_only_after_its_deletion",
    ),
    PlantedBug(
        "clock: a node trusts its own",
        "node/cluster/clock_monitor.py",
        [("readings.values())) >= quorum", "readings.values())) >= 1")],
        profile="clocks",
    ),
    PlantedBug(
        "clock: a new leader takes its own",
        "replica/core/log_clock.py",
        [
            (
                "            self._set(self.now_ms())\n\n    def lead",
                "            self._set(self._clock.now_ms())\n\n    def lead",
            )
        ],
        profile="clocks",
    ),
    PlantedBug(
        "clock: a correction is not logged",
        "replica/core/log_clock.py",
        [("abs(jump_ms) > SLEW_MAX_MS", "jump_ms > SLEW_MAX_MS")],
        test="tests/replica/test_clock_corrections.py",
    ),
    PlantedBug(
        "clock: a snapshot forgets the offset",
        "keyspace/keyspace.py",
        [("        if self.clock_offset_ms:\n", "        if False:\n")],
        test="tests/replica/test_clock_corrections.py",
    ),
    PlantedBug(
        "clock: a small lead is never shed",
        "replica/core/log_clock.py",
        [
            (
                "max(-elapsed_ms, min(elapsed_ms, behind_tenths))",
                "max(0, min(elapsed_ms, behind_tenths))",
            )
        ],
        test="tests/replica/test_clock_corrections.py",
    ),
    PlantedBug(
        "clock: a jump is downtime after a restart",
        "replica/core/log_clock.py",
        [("= max(0, now_ms - self._monotonic_ms)", "= 0")],
        test="tests/cluster/failover/test_clocks.py",
    ),
    PlantedBug(
        "clock: a jump is downtime after a reboot",
        "replica/cluster_time.py",
        [("self.now_ms() - self.recent_jump_ms", "self.now_ms()")],
        test="tests/cluster/failover/test_clocks.py",
    ),
    PlantedBug(
        "a deleted user, as no leader is asked",
        "node/acl/access_control.py",
        [("if client.users_are != UNKNOWN:", "if client.users_are != UNKNOWN or client.rights:")],
        simulation=REVOKING,
    ),
    PlantedBug(
        "rights checked again by one replica only",
        "replica/apply/replay.py",
        [("        handler = checked(handler, author, keyspace)\n", "")],
        simulation=REVOKING,
    ),
    PlantedBug(
        "a node without the password joins",
        "cluster/authentication.py",
        [("theirs == REQUIREPASS and own in (OPEN, OPEN_BY_FILE)", "False")],
        test="tests/cluster/security/test_passwords.py::"
        "test_a_node_cannot_ask_to_join_until_it_has_a_password",
    ),
    PlantedBug(
        "a member restarts without its password",
        "node/cluster/member_options.py",
        [("raise ForeignDirectory(NO_PASSWORD)", "pass")],
        test="tests/cluster/security/test_passwords.py::"
        "test_a_password_is_introduced_and_changed_node_by_node_but_not_lost",
    ),
    PlantedBug(
        "an emptied aclfile opens the server",
        "acl/file.py",
        [("return not self._words", "return False")],
        test="tests/acl/test_empty_file.py",
    ),
    PlantedBug(
        "appendfsync everysec without a warning",
        "node/host/option_warnings.py",
        [('if policy != "always":', 'if policy == "no":')],
        test="tests/cluster/membership/test_option_warnings.py::test_config_set_appendfsync_logs_what_is_lost",
    ),
    PlantedBug(
        "a staging copy dials production",
        "node/cluster/member_options.py",
        [("if configured and not _overlaps(", "if False and not _overlaps(")],
        test="tests/cluster/membership/test_rollback.py::"
        "test_a_copy_with_the_addresses_of_another_cluster_stops",
    ),
    PlantedBug(
        "a rolled-back directory is accepted",
        "cluster/runs.py",
        [("run.start > reported.start and run.lsn < reported.lsn", "False")],
        test="tests/cluster/membership/test_rollback.py::test_no_number_of_starts_gets_a_rolled_back_node_in",
    ),
    PlantedBug(
        "a restart forgets what was committed",
        "consensus/raft.py",
        [("max(self.commit_index, self._protected_index)", "self.commit_index")],
        test="tests/cluster/membership/test_rollback.py::"
        "test_the_only_node_with_acknowledged_writes_stops_and_keeps_them",
    ),
    PlantedBug(
        "a follower that lost its tail stays behind",
        "node/cluster/rollback_guard.py",
        [("            self._probe(number)\n", "            pass\n")],
        test="tests/cluster/membership/test_rollback.py::"
        "test_a_follower_that_lost_its_unsynced_tail_catches_up",
    ),
    PlantedBug(
        "an unsynced position is reported",
        "node/cluster/rollback_guard.py",
        [('"lsn": lsn,', '"lsn": self._node.runtime.wal.next_lsn - 1,')],
        test="tests/cluster/membership/test_rollback.py::"
        "test_a_follower_that_lost_its_unsynced_tail_catches_up",
    ),
    PlantedBug(
        "a replaced entry is read back from disk",
        "log/entry_index.py",
        [(" and self._offset_of(index) == offset:", ":")],
        test="tests/log/test_reading_back.py",
    ),
    PlantedBug(
        "an entry is evicted before it is written",
        "consensus/raft.py",
        [("evict(min(self._persisted_index, self.commit_index),", "evict(self.last_index,")],
    ),
    PlantedBug(
        "the log cache is never evicted",
        "replica/replica.py",
        [("if self.raft.log.cached_bytes > share:", "if False:")],
        test="tests/cluster/test_caches.py",
    ),
    PlantedBug(
        "entries are applied during a live snapshot",
        "replica/replica.py",
        [(" or self.is_paused:", ":")],
    ),
    PlantedBug(
        "EVAL scripts are never evicted",
        "scripts/cache.py",
        [("if len(self._evictable) > EVAL_SCRIPTS_MAX:", "if False:")],
        test="tests/cluster/test_caches.py",
    ),
    PlantedBug(
        "a killed snapshot process is restarted",
        "node/runtime/snapshot_scheduler.py",
        [("if self._lacks_memory(keepers):", "if False:")],
        test="tests/node/runtime/test_process_memory.py::"
        "test_the_server_writes_snapshots_itself_once_their_process_is_killed",
    ),
    PlantedBug(
        "a starved snapshot process is waited for",
        "node/runtime/snapshot_scheduler.py",
        [("is_starved = niceness > 0 and await", "is_starved = False and await")],
        test="tests/node/runtime/test_process_memory.py::"
        "test_save_replaces_an_automatic_snapshot_that_gets_no_cpu",
    ),
]


def plant(bug: PlantedBug, copy: Path) -> None:
    """Copy the product and its tests, and put the bug in.

    Raises:
        SystemExit: the product has changed, so the bug must be written anew.
    """
    ignored = shutil.ignore_patterns("__pycache__", "*.so", "node_modules")
    for name in ("respkv", "tests"):
        shutil.copytree(ROOT / name, copy / name, ignore=ignored)
    for file, old, new in bug.changes():
        path = copy / "respkv" / file
        source = path.read_text()
        if source.count(old) != 1:
            raise SystemExit(f"'{bug.name}': its place in {file} is not there exactly once")
        path.write_text(source.replace(old, new))


def hunt(bug: PlantedBug, seeds: int, catches: int) -> list[tuple[int, str]]:
    """Return the first seeds that catch the bug, at most so many, and what they saw.

    A test that catches it counts as one.
    """
    if bug.test:
        command = ["pytest", "-q", "-p", "no:cacheprovider", bug.test]
    else:
        command = [bug.simulation, "--jobs", "1", "--seeds", f"1..{seeds}"]
        command += ["--failures", f"{catches}"]
        if bug.profile:
            command += ["--profile", bug.profile]
        if bug.share:
            command += ["--share", bug.share]
    with tempfile.TemporaryDirectory() as scratch:
        plant(bug, Path(scratch))
        run = subprocess.run(
            [sys.executable, "-m", *command],
            cwd=scratch,
            env={**os.environ, "PYTHONPATH": scratch},
            capture_output=True,
            text=True,
            check=False,
        )
        if run.returncode not in (0, 1):
            raise SystemExit(f"'{bug.name}': it was not looked for: {run.stdout}{run.stderr}")
        where = subprocess.run(
            [sys.executable, "-c", "import respkv; print(respkv.__file__)"],
            cwd=scratch,
            env={**os.environ, "PYTHONPATH": scratch},
            capture_output=True,
            text=True,
            check=True,
        )
        if not where.stdout.startswith(scratch):
            raise SystemExit(f"what ran was {where.stdout.strip()} instead of the copy")
    if bug.test:
        return [(1, seen) for seen in re.findall(r"^E +(.*)", run.stdout, re.M)[:1]]
    found = re.findall(r"^seed=(\d+) .*\n  (.*)", run.stdout, re.MULTILINE)
    return [(int(seed), seen) for seed, seen in found]


def seeds_tried(bug: PlantedBug, last: int) -> int:
    """Return how many seeds up to the last one were run; a test is one."""
    if bug.test:
        return 1
    return sum(
        (not bug.profile or profile_of(seed) == bug.profile)
        and (not bug.share or share_of(seed) == bug.share)
        for seed in range(1, last + 1)
    )


def main() -> int:
    """Print the table; 1 when a bug was not caught."""
    parser = argparse.ArgumentParser(prog="python -m tests.planted_bugs")
    parser.add_argument("--seeds", type=int, default=CI_SEEDS, help="at most so many for each bug")
    parser.add_argument("--only", default="", help="bugs whose name contains this")
    parser.add_argument("--catches", type=int, default=1, help="by so many seeds, if there are")
    parser.add_argument("--minutes", type=float, default=0, help="begin no bug later; 0: try all")
    parser.add_argument("--report", type=Path, help="file for the table, as Markdown")
    arguments = parser.parse_args()
    lines: list[str] = []

    def say(line: str) -> None:
        lines.append(line)
        print(line, flush=True)

    bugs = [bug for bug in BUGS if arguments.only in bug.name]
    width = max(8, 4 * arguments.catches)
    say(
        f"| {'planted bug':<{NAME_WIDTH}} | {'by seeds':>{width}} | tried "
        f"| {'seen as':<{WHAT_BROKE_WIDTH}} |"
    )
    say(f"|{'-' * (NAME_WIDTH + 2)}|{'-' * (width + 1)}:|------:|{'-' * (WHAT_BROKE_WIDTH + 2)}|")
    missed = late = 0
    started = time.monotonic()

    def hunted(bug: PlantedBug) -> list[tuple[int, str]] | None:
        if 0 < arguments.minutes * 60 < time.monotonic() - started:
            return None
        return hunt(bug, arguments.seeds, arguments.catches)

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for bug, caught in zip(bugs, pool.map(hunted, bugs), strict=True):
            if caught is None:
                late += 1
                continue
            missed += not caught
            seeds = [seed for seed, _ in caught]
            last = seeds[-1] if len(seeds) == arguments.catches else arguments.seeds
            by = " ".join(map(str, seeds)) if not bug.test else "a test"
            seen = caught[0][1] if caught else ""
            say(
                f"| {bug.name:<{NAME_WIDTH}} | {by if caught else 'NONE':>{width}} "
                f"| {seeds_tried(bug, last):>5} | {seen[:WHAT_BROKE_WIDTH]:<{WHAT_BROKE_WIDTH}} |"
            )
    tried = len(bugs) - late
    say(f"\n{tried - missed} of {tried} caught in {time.monotonic() - started:.0f} s")
    if late:
        say(f"{late} were not tried, for want of time")
    if arguments.report is not None:
        write_report(arguments.report, parser.prog, "Planted bugs", lines)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
