"""Whatever happens to its files, a checkpoint gives the data that was saved, or reports damage."""

from itertools import permutations

import pytest

from respkv.data.log.damage import LogDamaged
from respkv.data.log.snapshot import original_names
from respkv.data.storage.damage import RecordDamaged
from respkv.data.storage.volume import copies_of
from tests.data.commands.comparison import EXAMPLES
from tests.data.storage.driver import DIRECTORY
from tests.data.storage.modelled_store import ModelledStore

BOTH, ORIGINAL, MIRROR = slice(None), slice(1), slice(1, None)


@pytest.fixture
def data() -> ModelledStore:
    data = ModelledStore(1)
    data.add(0, 60)
    for _ in range(3):
        data.change(0, 10)
        data.save()
    assert len(data.store.indexes) == 3
    return data


def contents(data: ModelledStore) -> dict[str, bytes]:
    paths = [f"{DIRECTORY}/{name}" for name in original_names(data.disk, DIRECTORY)]
    return {path: data.disk.read_disk(path) for path in paths}


def is_reported(
    data: ModelledStore, changes: dict[str, bytes | None], copies: slice = BOTH
) -> bool:
    """Open a changed copy of the files; the model fails the test if the data is wrong."""
    changes = {
        f"{DIRECTORY}/{copy}": content
        for path, content in changes.items()
        for copy in copies_of(path.rpartition("/")[2])[copies]
    }
    original, data.disk = data.disk, data.disk.durable_image()
    for path, content in changes.items():
        data.disk.remove(path)
        if content is not None:
            data.disk.open(path, create=True).write_at(0, content)
    try:
        data.restart(power_loss=False)
    except (LogDamaged, RecordDamaged) as error:
        assert any(path in str(error) for path in changes)
        return True
    finally:
        data.disk = original
    return False


@pytest.mark.slow
def test_changed_bytes_are_reported_unless_their_record_is_dead(data: ModelledStore) -> None:
    random = data.random
    for path, content in contents(data).items():
        for at in [*range(12), *random.choices(range(len(content)), k=EXAMPLES)]:
            size, source = random.choice((1, 4, 8, 512)), random.randrange(len(content))
            flipped = bytes([content[at] ^ 1 << random.randrange(8)])
            for new in (flipped, bytes(size), b"\xff" * size, content[source : source + size]):
                changed = (content[:at] + new + content[at + len(new) :])[: len(content)]
                if changed != content:
                    assert is_reported(data, {path: changed}) or "records" in path


def test_missing_and_truncated_files_are_reported(data: ModelledStore) -> None:
    for path, content in contents(data).items():
        assert is_reported(data, {path: None})
        for size in (0, 7, 8, -9, -8, -1, *data.random.choices(range(len(content)), k=10)):
            assert is_reported(data, {path: content[:size]})


@pytest.mark.parametrize("copy", [ORIGINAL, MIRROR], ids=["original", "mirror"])
def test_any_damage_to_one_copy_of_a_manifest_or_an_index_file_loses_nothing(data, copy) -> None:
    for path, content in contents(data).items():
        if "checkpoint" in path or "index" in path:
            assert not is_reported(data, {path: None}, copy)
            for at in (0, len(content) - 1, *data.random.choices(range(len(content)), k=4)):
                flipped = content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]
                for changed in (flipped, content[:at], content[:at].ljust(len(content), b"\0")):
                    assert not is_reported(data, {path: changed}, copy)


def test_a_file_under_another_name_is_reported(data: ModelledStore) -> None:
    files = contents(data)
    for one, other in permutations(files, 2):
        assert is_reported(data, {one: files[other]})
        assert is_reported(data, {one: files[other], other: files[one]})


def test_an_earlier_manifest_is_reported(data: ModelledStore) -> None:
    earlier = contents(data)[f"{DIRECTORY}/{data.saved}"]
    data.save()
    assert is_reported(data, {f"{DIRECTORY}/{data.saved}": earlier})


def test_bytes_after_the_end_of_a_file_are_ignored(data: ModelledStore) -> None:
    assert not is_reported(data, {path: 2 * content for path, content in contents(data).items()})
