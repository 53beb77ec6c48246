"""The guard: a manifest that names a missing file, so that Redis refuses to load a stale AOF."""

import os
from pathlib import Path
from typing import Final

from respkv.server.daemon.rdb_file.record import ORIGINAL_SUFFIX

MANIFEST_SUFFIX: Final = ".manifest"
STEPS: Final = "docs/migration.md#return-to-redis"

# Redis prints only the name of the missing file, so that name has to lead to the steps.
_ENTRY: Final = (
    b"file STALE-AOF--see-Return-to-Redis-in-migration.md-of-the-respkv-manual seq 1 type b\n"
)
GUARD: Final = (
    f"# respkv wrote this manifest, because the AOF lacks the writes that respkv has taken.\n"
    f"# To start Redis or Valkey with or without them, see {STEPS} of respkv.\n"
).encode() + _ENTRY


def is_guard(manifest: Path) -> bool:
    """Return whether respkv has written this manifest."""
    if manifest.suffix != MANIFEST_SUFFIX or not manifest.is_file():
        return False
    with manifest.open("rb") as file:
        return _ENTRY in file.read(4096)


def kept_manifest(manifest: Path) -> Path:
    """Return where Redis' own manifest is, once the guard has replaced it."""
    return manifest.with_name(manifest.name + ORIGINAL_SUFFIX)


def behind_guard(guard: Path) -> Path | None:
    """Return the manifest or the single-file AOF that Redis would read without this guard."""
    single = Path(os.path.abspath(guard)).parent.parent / guard.stem
    return next(filter(Path.is_file, (kept_manifest(guard), single)), None)
