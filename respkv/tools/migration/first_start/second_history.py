"""Refuses a start if Redis has written to its files since respkv imported or saved them."""

import os
import shlex

from respkv.base.config import Config
from respkv.data.log.spares import is_disk_full
from respkv.server.daemon.rdb_file.record import (
    SAVED,
    UNREADABLE,
    changed_files,
    fingerprints,
    read_record,
    settled,
    sync_files,
    write_record,
)
from respkv.tools.migration.errors import MigrationError


def refuse_second_history(config: Config) -> None:
    """Check that Redis' files are as they were imported or saved, or gone.

    Raises:
        MigrationError: they have changed, or the record is damaged.
    """
    directory = os.path.abspath(config["dir"])
    try:
        stored = read_record(directory)
    except ValueError as error:
        raise MigrationError(
            f"{error}, so it is unknown whether Redis has written to its files since they were "
            "imported. If it has not, delete that file, and set save-rdb-file yes if saves should "
            "still write an RDB file"
        ) from None
    now = fingerprints(config, stored)
    before = settled(stored, now)
    if changed := changed_files(before, now):
        other = os.path.join(directory, "redis")
        while os.path.lexists(other):
            other += "-new"
        names = sorted({os.path.join(directory, name.partition("/")[0]) for name in now})
        move = f"mkdir {shlex.quote(other)} && {shlex.join(['mv', *names, other])}"
        verb = "saved" if changed[0] + SAVED in before else "imported"
        if now[changed[0]][2].startswith(UNREADABLE):
            raise MigrationError(
                f"{os.path.join(directory, changed[0])} has another size or time than respkv "
                "has recorded, and this user may not read it, so it is unknown whether Redis has "
                f"written to it. Make it readable. If its data is not needed, run: {move}"
            )
        raise MigrationError(
            f"{os.path.join(directory, changed[0])} has changed since respkv {verb} it, so Redis "
            "and respkv may each have writes that the other lacks. Move Redis' files with: "
            f"{move} ; then start as before to keep respkv's data, or start with --dir "
            f"{shlex.quote(other)} to import Redis' data instead. In that case change dir for good, "
            "also in your backup script: the old directory keeps respkv's history"
        )
    sync_files(directory, now)  # the directory may be a fresh copy
    if before | now != stored:  # a copy of the directory has new times
        try:
            write_record(directory, before | now)
        except OSError as error:
            if not is_disk_full(error):  # otherwise the next start compares the contents again
                raise
