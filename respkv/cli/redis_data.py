"""Refuses to start in a redis-server's data directory, and explains how to migrate the data."""

import os
from typing import Final

from respkv.config import Config
from respkv.log.damage import ForeignDirectory
from respkv.log.filesystem import RealFileSystem
from respkv.log.segment import segment_names

_DATA_FILE_DIRECTIVES: Final = ("dbfilename", "appenddirname", "appendfilename")

# A Lua script, because keys may contain any bytes. It migrates 1,000 keys at a time.
_COPY: Final = (
    "redis-cli -p REDIS_PORT -n N EVAL \"local at = '0' repeat local found = redis.call('SCAN', at, "
    "'COUNT', 1000) at = found[1] if found[2][1] then redis.call('MIGRATE', '127.0.0.1', '{port}', "
    "'', ARGV[1], 60000, 'COPY', 'REPLACE', {auth}'KEYS', unpack(found[2])) end until at == '0'\" "
    "0 N{password}"
)
_COPY_TO_CLUSTER: Final = (
    "redis-cli{password} --cluster import 127.0.0.1:{port} --cluster-from 127.0.0.1:REDIS_PORT "
    "--cluster-copy"
)


def refuse_redis_data(config: Config) -> None:
    """Refuse to start empty in a directory that holds data of a redis-server.

    Raises:
        ForeignDirectory: the directory has an RDB or AOF file, and no WAL.
    """
    directory = config["dir"]
    paths = [
        os.path.join(directory, config[name]) for name in _DATA_FILE_DIRECTIVES if config[name]
    ]
    data_path = next(filter(os.path.exists, paths), None)
    if data_path is None or segment_names(RealFileSystem(), directory):
        return
    raise ForeignDirectory(
        f"{data_path} contains redis-server data, which respkv cannot read; the server would start "
        "empty. If the data is not needed, move it away. Otherwise start respkv with another --dir, "
        "start a redis-server (5.0 to 7.0) on the data at another port, and copy all keys"
        + (" with: " if config["cluster-enabled"] else " of each database N with: ")
        + _copy_command(config)
    )


def _copy_command(config: Config) -> str:
    """Return the shell command that copies the keys, with upper-case placeholders."""
    port, has_password = config["port"], bool(config["requirepass"])
    if config["cluster-enabled"]:
        return _COPY_TO_CLUSTER.format(port=port, password=" -a PASSWORD" * has_password)
    return _COPY.format(
        port=port, auth="'AUTH', ARGV[2], " * has_password, password=" PASSWORD" * has_password
    )
