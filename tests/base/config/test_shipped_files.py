"""respkv starts with the configuration files that Redis and Valkey releases ship.

Only the directives that those files set are listed here, with their values.
"""

from pathlib import Path

import pytest
import redis

from respkv.base.config import read_config
from tests.harness.process import ServerProcess

SINCE_2_8 = """
daemonize no
port 6379
tcp-backlog 511
timeout 0
loglevel notice
logfile ""
databases 16
stop-writes-on-bgsave-error yes
rdbcompression yes
rdbchecksum yes
dbfilename dump.rdb
dir ./
repl-disable-tcp-nodelay no
appendonly no
appendfilename "appendonly.aof"
appendfsync everysec
no-appendfsync-on-rewrite no
auto-aof-rewrite-percentage 100
auto-aof-rewrite-min-size 64mb
aof-load-truncated yes
slowlog-log-slower-than 10000
slowlog-max-len 128
latency-monitor-threshold 0
notify-keyspace-events ""
set-max-intset-entries 512
hll-sparse-max-bytes 3000
activerehashing yes
client-output-buffer-limit normal 0 0 0
client-output-buffer-limit pubsub 32mb 8mb 60
hz 10
aof-rewrite-incremental-fsync yes
"""
UNTIL_6 = """
save 900 1
save 300 10
save 60 10000
lua-time-limit 5000
hash-max-ziplist-entries 512
hash-max-ziplist-value 64
zset-max-ziplist-entries 128
zset-max-ziplist-value 64
"""
UNTIL_4 = """
client-output-buffer-limit slave 256mb 64mb 60
repl-diskless-sync no
repl-diskless-sync-delay 5
slave-serve-stale-data yes
slave-read-only yes
slave-priority 100
"""
UNTIL_3_0 = """
pidfile /var/run/redis.pid
tcp-keepalive 0
list-max-ziplist-entries 512
list-max-ziplist-value 64
"""
SINCE_3_2 = """
bind 127.0.0.1
protected-mode yes
tcp-keepalive 300
supervised no
pidfile /var/run/redis_6379.pid
list-max-ziplist-size -2
list-compress-depth 0
"""
SINCE_4 = """
always-show-logo yes
lazyfree-lazy-eviction no
lazyfree-lazy-expire no
lazyfree-lazy-server-del no
"""
SINCE_5 = """
client-output-buffer-limit replica 256mb 64mb 60
replica-serve-stale-data yes
replica-read-only yes
replica-priority 100
replica-lazy-flush no
aof-use-rdb-preamble yes
stream-node-max-bytes 4096
stream-node-max-entries 100
dynamic-hz yes
rdb-save-incremental-fsync yes
"""
SINCE_6 = """
bind 127.0.0.1 -::1
rdb-del-sync-files no
repl-diskless-load disabled
acllog-max-len 128
lazyfree-lazy-user-del no
lazyfree-lazy-user-flush no
oom-score-adj no
oom-score-adj-values 0 200 800
disable-thp yes
jemalloc-bg-thread yes
"""
SINCE_7 = """
always-show-logo no
set-proc-title yes
proc-title-template "{title} {listen-addr} {server-mode}"
repl-diskless-sync yes
repl-diskless-sync-max-replicas 0
appenddirname "appendonlydir"
aof-timestamp-enabled no
hash-max-listpack-entries 512
hash-max-listpack-value 64
list-max-listpack-size -2
zset-max-listpack-entries 128
zset-max-listpack-value 64
"""
SINCE_7_2 = """
locale-collate ""
set-max-listpack-entries 128
set-max-listpack-value 64
"""
VALKEY_8 = """
hide-user-data-from-log yes
dual-channel-replication-enabled no
lazyfree-lazy-eviction yes
lazyfree-lazy-expire yes
lazyfree-lazy-server-del yes
replica-lazy-flush yes
lazyfree-lazy-user-del yes
lazyfree-lazy-user-flush yes
"""
VALKEY_8_1 = """
rdb-version-check strict
commandlog-execution-slower-than 10000
commandlog-slow-execution-max-len 128
commandlog-request-larger-than 1048576
commandlog-large-request-max-len 128
commandlog-reply-larger-than 1048576
commandlog-large-reply-max-len 128
"""
VALKEY_9 = """
tcp-keepalive-probes 3
"""

OF_REDIS_4 = SINCE_2_8 + UNTIL_6 + UNTIL_4 + SINCE_3_2 + SINCE_4
OF_REDIS_5 = SINCE_2_8 + UNTIL_6 + SINCE_3_2 + SINCE_4 + SINCE_5
OF_REDIS_7 = (
    SINCE_2_8 + SINCE_3_2.replace("ziplist", "listpack") + SINCE_4 + SINCE_5 + SINCE_6 + SINCE_7
)
OF_REDIS_8 = OF_REDIS_7 + SINCE_7_2
SHIPPED = {
    "Redis 2.8 and 3.0": SINCE_2_8 + UNTIL_6 + UNTIL_4 + UNTIL_3_0,
    "Redis 3.2": SINCE_2_8 + UNTIL_6 + UNTIL_4 + SINCE_3_2,
    "Redis 4": OF_REDIS_4 + "slave-lazy-flush no\naof-use-rdb-preamble no",
    "Redis 5": OF_REDIS_5,
    "Redis 6": OF_REDIS_5 + SINCE_6,
    "Redis 7": OF_REDIS_7,
    "Redis 7.2 and 8, Valkey 7.2": OF_REDIS_8,
    "Valkey 8": OF_REDIS_8 + VALKEY_8,
    "Valkey 8.1 and 9": OF_REDIS_8 + VALKEY_8 + VALKEY_8_1 + VALKEY_9,
}  # fmt: skip


@pytest.mark.parametrize("version", SHIPPED)
def test_shipped_file_is_accepted_with_one_log_line(tmp_path: Path, version: str) -> None:
    file = tmp_path / "redis.conf"
    file.write_text(SHIPPED[version])
    config = read_config(str(file), [])
    assert config["client-output-buffer-limit"]["pubsub"].hard == 32 << 20
    (warning,) = config.pop_warnings()
    names = warning.partition("these options are ignored: ")[2].split(", ")
    assert "appendonly" in names  # the file sets it to no
    assert "hz" not in names  # the file sets the default value


@pytest.mark.slow
@pytest.mark.parametrize("version", [next(iter(SHIPPED)), list(SHIPPED)[-1]])
def test_a_server_starts_with_a_shipped_file(tmp_path: Path, version: str) -> None:
    file = tmp_path / "redis.conf"
    file.write_text(SHIPPED[version])
    with (
        ServerProcess(tmp_path / "data", str(file)) as server,
        redis.Redis(port=server.port) as client,
    ):
        assert client.set("a", 1)
        assert client.config_rewrite()
    with (
        ServerProcess(tmp_path / "data", str(file)) as server,
        redis.Redis(port=server.port) as client,
    ):
        assert client.get("a") == b"1"
    assert server.log.read_text().count("these options are ignored") == 2
