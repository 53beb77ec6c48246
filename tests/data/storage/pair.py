"""A keyspace on the engine beside one in memory, which must give the same replies and digests."""

from collections.abc import Callable
from random import Random

from respkv.base.semantics import ANSWER_SEMANTICS
from respkv.data.keyspace.context import READING, WRITING
from respkv.data.keyspace.snapshots.state import state_digest
from tests.data.commands.reference import Argv, Ours, split
from tests.data.keyspace.forms import change_forms, flatten_some
from tests.data.storage.stored_keyspace import StoredKeyspace, check_sizes

NOW_MS = 1_798_000_000_000
NODE_LOCAL = (b"MEMORY", b"OBJECT")


class Pair:
    """Sends each command to both keyspaces."""

    def __init__(self, seed: int = 0, cache_bytes: int = 0, page_limits=None) -> None:
        self.random = Random(seed)
        self.stored = StoredKeyspace(seed, cache_bytes, page_limits)
        self.now_ms = NOW_MS
        self._model, self._ours = Ours(proves=False), Ours(proves=False)
        self._ours.keyspace = self.stored.keyspace

    def call(self, argv: Argv, resp: int = 2) -> bytes:
        for ours in (self._model, self._ours):
            ours.set_log_time(self.now_ms)
        expected, reply = self._model.call(argv, resp), self._ours.call(argv, resp)
        assert reply == expected or argv[0].upper() in NODE_LOCAL, argv
        return reply

    def run_as_redis_7(self, lines: str) -> None:
        """Run commands in entries of release 0.8.0."""
        self._model.semantics = self._ours.semantics = ANSWER_SEMANTICS - 1
        self.run(lines)
        del self._model.semantics, self._ours.semantics

    def run(self, lines: str) -> None:
        for line in lines.split(";"):
            assert not self.call(split(line)).startswith(b"-"), line

    def sweep(self) -> None:
        self.now_ms += self.random.choice((5, 700, 3_000))
        self.run("EXISTS none")
        for ours in (self._model, self._ours):
            ours.keyspace.context.enter(WRITING)
            ours.keyspace.sweep(20)
            ours.keyspace.sweep_fields(20)
            ours.keyspace.context.enter(READING)

    def reopen(self) -> None:
        self.stored.save_all()
        self.stored.restart()
        self.use_stored()
        self.compare()

    def use_stored(self) -> None:
        """Go on with the keyspace that a restart has opened."""
        self.stored.keyspace.context.read_picks = self._model.keyspace.context.read_picks
        self._ours.keyspace = self.stored.keyspace

    def compare(self) -> None:
        assert state_digest(self.stored.keyspace) == state_digest(self._model.keyspace)

    def interrupt(self) -> None:
        """Do some of what a node does between two entries."""
        stored, random, saved = self.stored, self.random, self.stored.saved
        steps = random.choice((0, 0, 1, 4, 40))
        weights: dict[Callable[[], object], int] = {
            lambda: None: 20,
            lambda: stored.save(steps): 12,
            lambda: stored.compact(steps): 6,
            stored.compact_unsaved: 3,
            lambda: stored.keyspace.free_some(1 << steps): 4,
            lambda: change_forms(stored.keyspace, lambda: random.random() < 0.5): 2,
            lambda: flatten_some(stored.keyspace, lambda: True): 8,
            stored.keyspace.used_bytes: 2,
            stored.end_checkpoint: 1,
            self.sweep: 2,
            self.reopen: 1,
        }
        random.choices(list(weights), list(weights.values()))[0]()
        if stored.saved != saved:
            stored.check_saved()

    def finish(self) -> None:
        stored = self.stored
        self.compare()
        stored.check_files()
        stored.check_saved()
        check_sizes(stored.keyspace)
        assert stored.budget.used_bytes == 0 or stored.keyspace.has_feed
