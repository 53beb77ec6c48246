"""Refuses to start a node with peers on a redis-server's files, and says how to migrate them."""

import os
import shlex
from typing import Final

from respkv.base.config import Config
from respkv.data.log.damage import ForeignDirectory
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.log.segment import segment_names

# An AOF comes first: if the server kept one, it is more recent than the RDB file.
_DATA_FILE_DIRECTIVES: Final = ("appenddirname", "appendfilename", "dbfilename")


def refuse_redis_data(config: Config) -> None:
    """Refuse to start empty in a directory that holds data of a redis-server.

    Raises:
        ForeignDirectory: the directory has an RDB or AOF file, and no WAL.
    """
    directory = config["dir"]
    paths = [
        os.path.join(directory, config[name]) for name in _DATA_FILE_DIRECTIVES if config[name]
    ]
    found = list(filter(os.path.exists, paths))
    if not found or segment_names(RealFileSystem(), directory):
        return
    words = ["respkv", "import", found[0], "--port", str(config["port"] or config["tls-port"])]
    words += ["--tls"] * (not config["port"]) + ["--password", "PASSWORD"] * bool(
        config["requirepass"]
    )
    other = f" (or {found[-1]}, if appendonly was off)" * (len(found) > 1)
    raise ForeignDirectory(
        f"{found[0]} contains redis-server data, which respkv does not load; the server would start "
        "empty. If the data is not needed, move it away. Otherwise start respkv with another --dir, "
        f"and import it{other} with: {shlex.join(words)}"
    )
