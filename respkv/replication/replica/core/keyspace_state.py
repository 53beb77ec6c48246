"""Whether a replica's keyspace may be read, and what must happen before it may be again."""

from typing import Final

from respkv.data.log.damage import LogDamaged
from respkv.replication.consensus.raft import UNLIMITED, Raft
from respkv.replication.consensus.restrictions import STATE_LOST
from respkv.replication.replica.core.wave import Wave
from respkv.replication.replica.execution.replay import EntryReplay
from respkv.replication.replica.execution.speculation import Speculation
from respkv.replication.replica.protocol.forward import Undo
from respkv.replication.replica.runtime import Runtime

COMMITTED: Final = 0  # it is the result of the applied entries, and may be read
SPECULATIVE: Final = 1  # it also has the effects of a wave, whose entries are not applied yet
UNDOING: Final = 2  # it has no data, and is being rebuilt without the wave's last batch
PARTIAL: Final = 3  # it also has a part of the next entry, whose replay is paused
LOST: Final = 4  # it is wrong, and is rebuilt from the local checkpoint and log
DAMAGED: Final = 5  # it is wrong, and the local checkpoint may be unreadable
DIVERGED: Final = 6  # it is wrong, and so is the local checkpoint


class KeyspaceState:
    """The state of a replica's keyspace. `replica/DESIGN.md` has the diagram of its transitions.

    Only the methods of this class change its fields. From LOST on, a state never gives way to an
    earlier one in the list above, except by `mark_rebuildable` and `mark_replaced`.
    """

    def __init__(self, raft: Raft, runtime: Runtime) -> None:
        self.value = COMMITTED
        self.wave = Wave(runtime)  # its batches outlast SPECULATIVE if the state is lost
        self.undo: Undo | None = None  # likewise, it outlasts UNDOING
        self.replay: EntryReplay | None = None  # exactly while PARTIAL
        self.damage: LogDamaged | None = None  # until the local files are known to avoid it
        # Caches that the state is COMMITTED on a serving sole voter, whose reads need no quorum.
        self.reads_without_quorum = False
        self._raft = raft
        self._runtime = runtime

    @property
    def speculation(self) -> Speculation | None:
        """The last batch of the wave."""
        return self.wave.speculations[-1] if self.wave.speculations else None

    @property
    def is_lost(self) -> bool:
        """Whether the keyspace is wrong, so that nothing is read, applied or saved from it."""
        return self.value >= LOST

    @property
    def needs_snapshot(self) -> bool:
        """Whether the local files cannot rebuild the keyspace, as far as is known."""
        return self.value >= DAMAGED

    @property
    def has_withheld_messages(self) -> bool:
        """Whether scripts of the wave have published, which subscribers hear of at the commit."""
        wave = self.wave.speculations
        return any([len(outcome.messages) > 0 for each in wave for outcome in each.outcomes])

    def update_reads(self, serves_alone: bool) -> None:
        """Recompute `reads_without_quorum`. Every transition clears it until the next call."""
        self.reads_without_quorum = serves_alone and self.value == COMMITTED

    def begin_speculation(self, speculation: Speculation) -> None:
        """COMMITTED becomes SPECULATIVE, or the wave grows."""
        self.wave.add(speculation)
        self._enter(SPECULATIVE)

    def end_speculation(self) -> Speculation | None:
        """Remove and return the oldest speculation, whose entry is being applied."""
        if not self.wave.speculations:
            return None
        speculation = self.wave.pop_oldest()
        if self.value == SPECULATIVE and not self.wave:
            self._enter(COMMITTED)
        return speculation

    def begin_undo(self, undo: Undo) -> None:
        """SPECULATIVE becomes UNDOING. The wave's last batch counts as running until `end_undo`."""
        self.undo = undo
        self._enter(max(self.value, UNDOING))

    def end_undo(self) -> None:
        """Remove the wave's last batch. UNDOING becomes SPECULATIVE, or COMMITTED without another."""
        self.undo = None
        self.wave.pop_newest()
        if self.value == UNDOING:
            self._enter(SPECULATIVE if self.wave else COMMITTED)

    def pause_replay(self, replay: EntryReplay) -> None:
        """COMMITTED becomes PARTIAL."""
        if not self.is_lost:
            self._enter(PARTIAL)
            self.replay = replay

    def resume_replay(self) -> EntryReplay | None:
        """Remove and return the paused replay, if any, whose entry is being applied again."""
        replay = self.replay
        if replay is not None:
            self._enter(COMMITTED)
        return replay

    def mark_lost(self) -> None:
        """Discard the keyspace and its wave, of which some entry may never be applied."""
        self._discard_wave()
        self._lose(LOST)

    def mark_damaged(self, damage: LogDamaged) -> None:
        """Stop using the keyspace, although a command may be half done.

        A restart forgets this: the file may have been restored, and every read verifies it anyway.
        """
        self.damage = damage
        self._lose(DAMAGED)

    def mark_rebuildable(self) -> None:
        """DAMAGED becomes LOST: the local checkpoint or snapshot avoids the damage."""
        self.damage = None
        if self.value == DAMAGED:
            self._enter(LOST)

    def mark_diverged(self) -> None:
        """Wait for a leader's snapshot."""
        self._lose(DIVERGED)

    def mark_replaced(self) -> None:
        """Any state becomes COMMITTED, with a keyspace that was rebuilt or received."""
        self._discard_wave()
        self.damage = None
        self._raft.allow(STATE_LOST)
        self._enter(COMMITTED)

    def _discard_wave(self) -> None:
        if self.has_withheld_messages:
            self._runtime.notifier.messages_lost()
        self.wave.discard()
        self.undo = None

    def _lose(self, value: int) -> None:
        self._raft.release_notices(UNLIMITED)
        self._raft.restrict(STATE_LOST)
        self._enter(max(self.value, value))

    def _enter(self, value: int) -> None:
        self.value, self.replay = value, None
        self.update_reads(False)
