"""Effects replication: the log records the write commands that a script called, in order."""

from typing import Protocol


class Effects(Protocol):
    """Records a command before it runs, so that replicas run the command and not the script."""

    refuses_growth: bool  # refuse commands that need memory: `maxmemory` is reached

    def add(self, db: int, argv: list[bytes]) -> None:
        """Record a command that is about to run in database `db`.

        Raises:
            CommandError: the command does not fit in the log entry, so it must not run.
        """
        ...
