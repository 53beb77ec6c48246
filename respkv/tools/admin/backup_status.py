"""How current a deployment's backups are, from what the backup tools have told its nodes."""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from respkv.tools.admin.health import Fields, Problem

FOLLOW_AGE_SECONDS_MAX: Final = 60  # `backup follow` is normally less than 2 s behind
AGE_SECONDS_MAX: Final = 25 * 3600  # a daily backup needs time to finish


@dataclass
class BackupStatus:
    """The ages are None if there was no such event, or no node reports it."""

    age_seconds: float | None  # of the newest moment that any backup can restore
    follow_age_seconds: float | None  # the same, for `backup follow` alone
    gap_age_seconds: float | None  # since `backup follow` last found a gap
    is_follow_behind: bool
    kept_bytes: int  # the most log that any node keeps for a backup that is behind


def backup_status(infos: Collection[Fields]) -> BackupStatus:
    """Combine the INFO fields of the responding nodes.

    A node that was down, or is new, has missed reports, so the lowest age is the true one.
    """

    def lowest(name: str) -> float | None:
        ages = [float(fields.get(name, -1)) for fields in infos]
        return min([age for age in ages if age >= 0], default=None)

    follow_age = lowest("respkv_backup_follow_age_seconds")
    kept = [int(fields.get("respkv_backup_kept_bytes", 0)) for fields in infos]
    return BackupStatus(
        age_seconds=lowest("respkv_backup_age_seconds"),
        follow_age_seconds=follow_age,
        gap_age_seconds=lowest("respkv_backup_gap_age_seconds"),
        is_follow_behind=(follow_age or 0) > FOLLOW_AGE_SECONDS_MAX,
        kept_bytes=max(kept, default=0),
    )


def backup_problems(status: BackupStatus) -> list[Problem]:
    """Return one problem if `backup follow` is behind. Having no backup is not a problem."""
    if not status.is_follow_behind:
        return []
    return [
        {
            "what": f"respkv backup follow is {status.follow_age_seconds:,.0f} s behind",
            "do": "start it again, or check its output. If you have stopped it permanently, run "
            "respkv backup release",
        }
    ]


def backup_warnings(status: BackupStatus) -> list[Problem]:
    """Return one warning if `backup create` has stopped. It may have been meant to run only once."""
    if status.is_follow_behind or (status.age_seconds or 0) <= AGE_SECONDS_MAX:
        return []
    return [
        {
            "what": f"the newest backup is {(status.age_seconds or 0) / 3600:,.0f} hours old",
            "do": "check the job that runs respkv backup create, or start respkv backup follow",
        }
    ]
