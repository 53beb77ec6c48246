"""After a split, the two keyspaces together equal one that ran the same commands and did not split."""

from contextlib import closing
from random import Random

import pytest

from respkv.base.entry import Entry
from respkv.base.steps import complete, finish
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NoNode
from respkv.data.keyspace.paged.forms import reloaded
from respkv.data.keyspace.slots import SLOTS, Layout, slot_of
from respkv.data.keyspace.snapshots.checkpoints import KeyspaceCheckpoint, opening_checkpoint
from respkv.data.keyspace.snapshots.state import state_digest
from respkv.data.keyspace.types.values import Container
from respkv.data.storage.volume import FileSet
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.reference import split
from tests.data.feed.calls import Calls
from tests.data.storage.pair import NOW_MS
from tests.data.storage.stored_keyspace import StoredKeyspace, check_sizes
from tests.data.storage.test_keyspace import LARGE


class Replicas:
    """Replicas in memory, with no cache and with a small one, and a model that does not split."""

    def __init__(self, seed=0):
        self.model, self.index = Keyspace(1), 0
        self.replicas = [Keyspace(1)]
        self.replicas[0].node.services = NoNode(lambda _: Backing())
        for stored in (StoredKeyspace(seed), StoredKeyspace(seed, 3_000, (1, 64))):
            child = Backing(FileSet(stored.file_set.volume, 1), stored.budget)
            stored.keyspace.node.services = NoNode(lambda _, child=child: child.another())
            stored.disk.has_links = seed % 3 != 1
            stored.keyspace.resize_databases(1)
            self.replicas.append(stored.keyspace)

    def apply(self, command):
        argv = split(command) if isinstance(command, str) else command
        self.index += 1
        entry = Entry(1, self.index, NOW_MS + 50 * self.index, encode_command(argv))
        apply_entry(self.model, entry.without_payload() if argv[0] == b"RESPKV.SPLIT" else entry)
        for keyspace in self.replicas:
            apply_entry(keyspace, entry)
            keyspace.free_some(1 << 20)

    def finish(self):
        for step in ("COPY 0", "COPY 999", "FINISH 1 1"):
            self.apply(f"RESPKV.SPLIT {step}")
        items = list(self.model.database.iter_items())
        children = [each.split_off for each in self.replicas]
        for slots, halves in zip(Layout(1, 2).slots, (self.replicas, children), strict=True):
            assert len(set(map(state_digest, halves))) == 1
            expected = digest_of([item for item in items if slot_of(item[0]) in slots])
            assert digest_of(halves[1].database.iter_items()) == expected
        return children


def digest_of(items):
    keyspace = Keyspace(1)
    for key, value, deadline_ms in sorted(items, key=lambda item: item[0]):
        is_paged = isinstance(value, Container) and value.is_paged()
        keyspace.store(0, key, reloaded(value, None) if is_paged else value, deadline_ms)
    return state_digest(keyspace)


@pytest.mark.parametrize("seed", range(12))
def test_any_writes_during_the_copy(seed):
    replicas, writes, random = Replicas(seed), Calls(seed), Random(seed)
    for argv in writes.setup:
        replicas.apply(argv)
    replicas.apply("RESPKV.SPLIT BEGIN 1 2")
    leader = replicas.replicas[1]
    for _ in range(25):
        replicas.apply(f"RESPKV.SPLIT COPY {random.randrange(5)}")
        leader.touched.update(leader.database.copy_keys()[::3])  # as its scripts might
        for _ in range(random.randrange(5)):
            if not (argv := writes.take())[0].startswith(b"FT."):  # only a leader runs those
                replicas.apply(argv)
        replicas.apply(f"SET {random.randrange(9)} v PX {random.randrange(1, 2_000)}")
        replicas.apply("RESPKV.SWEEP 2")
    check_sizes(replicas.finish()[2])


@pytest.mark.slow
@pytest.mark.parametrize("kind", LARGE)
def test_large_values_that_change_during_the_copy(kind):
    replicas, (creation, changes) = Replicas(), LARGE[kind]
    for command in (creation(), "COPY a b", "RESPKV.SPLIT BEGIN 1 2"):
        replicas.apply(command)
    for number, line in enumerate(changes.split(";")[:3]):
        replicas.apply("RESPKV.SPLIT COPY 1")
        name, _, *words = line.split()
        for key in "ab":
            replicas.apply(f"{name} {key} " + " ".join(words).replace("N", str(number)))
    for child in replicas.finish():
        assert len(child.database.expiring_hashes().due(2 * NOW_MS, 9)) == (kind == "hash")


@pytest.mark.parametrize("seed", [0, 1], ids=["hard links", "no hard links"])
def test_both_halves_save_and_open_their_paged_values(seed):
    replicas = Replicas(seed)
    replicas.apply("RESPKV.FEED ON __feed__ 500")
    for number in range(200):
        replicas.apply(f"ZADD {'ab'[number % 2]} {number % 7} member{number}")
    replicas.apply("MSET {a}:string value {b}:string value")
    replicas.apply("RESPKV.SPLIT BEGIN 1 2")
    for half in (replicas.finish()[2], replicas.replicas[2]):
        key = b"a" if half.split.partition else b"b"
        assert half.database.get(key).is_paged()
        name = f"checkpoint-{half.split.partition}"
        with closing(KeyspaceCheckpoint(half)) as checkpoint:
            complete(checkpoint.writing(name))
        half.backing.close()
        complete(half.backing.store.file_set.deleting())
        opened = finish(opening_checkpoint(half.backing.another(), name))
        assert len(opened.lookup(key).rows(0, 999)[0]) == 100
        assert opened.lookup(b"{%b}:string" % key) == b"value"


def test_a_flush_restarts_the_copy():
    replicas = Replicas()
    for line in ("MSET a 1 b 2", "RESPKV.SPLIT BEGIN 1 2", "RESPKV.SPLIT COPY 9", "FLUSHALL"):
        replicas.apply(line)
    replicas.apply("MSET c 3 d 4")
    replicas.finish()


def test_a_listing_of_keys_outlasts_the_split():
    replicas = Replicas()
    replicas.apply("MSET a 1 b 2")
    replicas.apply("RESPKV.SPLIT BEGIN 1 2")
    walk = KeyWalk(replicas.replicas[1], 0)
    replicas.finish()
    assert finish(walk.step()) == [b"b", b"a"]


@pytest.mark.parametrize("initial", [1, 6, 16, 18])
def test_a_child_takes_the_upper_slots_of_its_parent(initial):
    for child in range(initial, 80):
        before, after = Layout(initial, child), Layout(initial, child + 1)
        parent = after.parent_of(child)
        assert [*after.slots[parent], *after.slots[child]] == list(before.slots[parent])
        assert abs(len(after.slots[parent]) - len(after.slots[child])) <= 1
        assert len(after.partition_of_slot()) == SLOTS
