"""A new directory survives a power loss only if its parent is synced."""

from pathlib import Path

import pytest

from respkv.data.log.filesystem import RealFileSystem


class RecordingFileSystem(RealFileSystem):
    def __init__(self) -> None:
        super().__init__()
        self.synced: set[Path] = set()

    def sync_directory(self, directory: str) -> None:
        super().sync_directory(directory)
        self.synced.add(Path(directory))


@pytest.mark.parametrize("exists", [False, True], ids=["new", "left by a killed process"])
def test_the_parents_of_a_data_directory_are_synced(tmp_path: Path, exists: bool) -> None:
    top = tmp_path.resolve()
    if exists:
        (top / "a/b/data").mkdir(parents=True)
    fs = RecordingFileSystem()
    fs.make_directory(f"{top}/a/b/data/")
    assert fs.synced >= {top, top / "a", top / "a/b"}
