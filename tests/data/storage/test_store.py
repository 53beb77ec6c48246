"""The engine holds what a dictionary holds, whatever interrupts its checkpoints and compactions."""

import _imp
import errno
from contextlib import suppress
from hashlib import sha256
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.buffers import COMPILED
from respkv.data.storage import table
from respkv.data.storage.compaction import GOAL_RATIO, needs_compaction
from respkv.data.storage.records import BLOCK_BYTES, LONG_BYTES
from respkv.testing.simulation.faulty_disk import SimulatedCrash
from tests.data.commands.comparison import EXAMPLES
from tests.data.storage.driver import ALL, DIRECTORY
from tests.data.storage.modelled_store import ModelledStore


def act(data: ModelledStore, counts: tuple[int, ...]) -> None:
    random = data.random
    number, many, steps = random.randrange(2), random.choice(counts), random.choice((0, 1, 3, 9))
    weights = {
        lambda: data.add(number, many): 8,
        lambda: data.change(number, many): 6,
        lambda: data.remove(number, many): 7,
        lambda: data.flush(number): 1,
        lambda: data.save(steps): 8,
        lambda: data.compact(steps): 8,
        lambda: data.restart(power_loss=number == 0): 1,
        data.save: 5,
        data.compact_unsaved: 2,
        data.swap: 1,
        data.end_checkpoint: 1,
        data.check: 1,
    }
    random.choices(list(weights), list(weights.values()))[0]()


def run(data: ModelledStore, actions: int, counts: tuple[int, ...]) -> None:
    for _ in range(actions):
        act(data, counts)
    data.check()
    data.check_files()
    data.restart()


@pytest.mark.slow
@settings(max_examples=EXAMPLES)
@given(st.integers(0, 1 << 32))
def test_a_few_keys_equal_a_dictionary(seed: int) -> None:
    run(ModelledStore(seed), 150, (1, 2, 20))


@pytest.mark.slow
@settings(max_examples=EXAMPLES // 8)
@given(st.integers(0, 1 << 32))
def test_several_pages_of_index_equal_a_dictionary(seed: int) -> None:
    data = ModelledStore(seed)
    data.add(0, 1_500)
    run(data, 80, (1, 5, 30, 100, 800))


@pytest.mark.slow
def test_deltas_follow_an_index_that_shrinks_and_grows_again() -> None:
    data = ModelledStore(1)
    data.add(0, 1_100)
    data.add(1, 5_000)  # makes an image too expensive
    data.save()
    data.change(0, 20)
    data.remove(0, 900)
    data.add(0, 700)
    data.save(0)
    data.remove(0, 700)
    data.save()
    data.check()
    data.save()
    assert len(data.store.indexes) == 3
    data.restart()


def test_keys_and_records_at_the_limits_of_their_size_codes() -> None:
    data = ModelledStore(1)
    for size in (0, 1, 254, 255, 256, 70_000):
        data.put(0, b"\xff" * size, 0)
    for limit in (LONG_BYTES, LONG_BYTES + BLOCK_BYTES):
        for less in range(5, 12):  # a record has 7 bytes more
            data.put(1, bytes([len(data.keys[1])]), limit - less)
            data.change(0, 2)
    data.compact()
    data.save()
    data.restart()


@pytest.mark.slow
def test_keys_with_equal_hashes_stay_apart() -> None:
    data = ModelledStore(1)
    seen, keys, hashed = {}, [], data.tables()[0]._hash
    for key in map(b"%d".__mod__, count()):
        if (other := seen.setdefault(hashed(key), key)) != key:
            keys += (key, other)
            if len(keys) == 4:
                break
    for _ in range(50):
        for key in data.random.sample(keys, 3):
            data.put(0, key, 8)
        data.save()
        data.remove(0, 2)
        data.check()


def test_a_checkpoint_opens_under_another_hash_function(monkeypatch: pytest.MonkeyPatch) -> None:
    """Compiled code keeps its function, so only the interpreted build hashes again."""
    data = ModelledStore(1)
    data.add(0, 300)
    for function in (lambda _, key: sha256(key).digest()[:1] * 8, _imp.source_hash):
        data.save_all()
        probe = table.hash_probe(1)
        monkeypatch.setattr(table, "_siphash", function)
        assert COMPILED or table.hash_probe(1) != probe
        data.restart()
        run(data, 30, (1, 20))


@pytest.mark.parametrize("steps", [0, 1, 5, 1_000])
def test_a_burst_keeps_the_files_of_written_and_running_checkpoints(steps: int) -> None:
    data = ModelledStore(1)
    data.add(0, 200)
    data.save()
    data.change(0, 200)
    data.save(steps)
    data.compact(2)
    data.change(0, 2_000)
    before = data.store.records.total_bytes
    data.compact_unsaved()
    assert data.store.records.total_bytes < before // 2
    data.check()
    data.save()
    data.compact()
    data.restart()
    data.check()


def test_compaction_keeps_a_table_that_is_added_before_its_first_step() -> None:
    data = ModelledStore(1)
    data.add(0, 5)
    data.compact(0)
    data.flush(0)
    data.add(0, 5)
    data.compact()
    data.check()


def saved_once(seed: int) -> ModelledStore:
    data = ModelledStore(seed)
    data.add(0, 40)
    data.save()
    return data


def save_and_compact(data: ModelledStore) -> None:
    data.change(0, 30)
    data.save(4)
    data.remove(0, 5)
    data.compact(3)
    data.save()
    data.add(1, 5)
    data.compact()
    data.save()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_a_power_loss_at_any_file_operation_leaves_a_whole_checkpoint(seed: int) -> None:
    for operation in count():
        data = saved_once(seed)
        data.disk.crash_at = data.disk.operations + operation
        with suppress(SimulatedCrash):
            save_and_compact(data)
            break
        if seed == 0:
            data.restart(power_loss=False)
        data.restart()
        data.check_files()
    assert operation > 40
    assert data.store.volume.compacted_bytes


@pytest.mark.slow
def test_a_disk_that_fills_at_any_point_loses_nothing() -> None:
    for room in count(0, 150):
        data = saved_once(1)
        data.disk.capacity = data.disk.used + room
        try:
            save_and_compact(data)
            break
        except OSError as error:
            assert error.errno == errno.ENOSPC
        data.end_checkpoint()
        data.add(0, 20)
        data.check()
        data.disk.capacity = ALL
        data.check_files()
        data.restart()
    assert room > 2_000


@pytest.mark.slow
@pytest.mark.parametrize("hot_keys", [50, 1_000])
def test_record_files_take_at_most_twice_the_live_data(hot_keys: int) -> None:
    data = ModelledStore(1)
    for key in range(1_000):
        data.put(0, b"%d" % key, 100)
    store, live_bytes = data.store, data.tables()[0].live_bytes
    for _ in range(40):
        for _ in range(150):
            data.put(0, b"%d" % data.random.randrange(hot_keys), 100)
        if needs_compaction(store, data.tables()):
            data.compact(ratio=GOAL_RATIO)
        data.save()
        names = [name for name in data.disk.names(DIRECTORY) if name.startswith("records")]
        assert sum(store.volume.file(name).size() for name in names) <= 2 * live_bytes
    assert store.volume.compacted_bytes < store.records.appended_bytes / 2
