"""Differential fuzzer for configuration files, against redis-server.

Lines are generated from a seed. The lines that respkv accepts form a file, which redis-server must
also accept with the same resulting values, before and after CONFIG REWRITE. redis-server must
refuse a sample of the other lines.

    python -m tests fuzz-config --lines 1000000 --seed 1
"""

import argparse
import random
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from respkv.base.config import Config, ConfigError, read_config
from respkv.base.config.file import line_words
from respkv.base.config.options import ALIASES, OPTIONS
from respkv.base.config.tokenizer import to_bytes
from respkv.server.node.host.config_file import rewrite_config
from tests.harness.client import BytesClient
from tests.harness.reference_programs import peer_server

LINES_PER_FILE: Final = 400
REFUSED_COMPARED: Final = 0.05  # share of the refused lines to compare; each needs a process
KNOWN_MAX: Final = 50
BLANK: Final = b" \t\r\v\f"
REFUSED: Final = b"FATAL CONFIG FILE ERROR"
READY: Final = b"Ready to accept connections"

# Directives that have a different range by design, that redis-server checks against its
# environment, or that respkv refuses.
NOT_COMPARED: Final = {
    "aclfile", "activedefrag", "cluster-announce-ip", "databases", "dir", "locale-collate", "proc-title-template", "replicaof", "slaveof", "tls-cluster",
    "tls-port", "tls-replication",
}  # fmt: skip
# Directives that Redis 8.8 lacks, or whose values follow Valkey.
AS_IN_VALKEY: Final = {
    "cluster-announce-human-nodename", "cluster-slot-stats-enabled", "dynamic-hz", "io-threads", "io-threads-do-reads",
    "primaryauth", "primaryuser", "repl-diskless-load",
}  # fmt: skip
# Precedes the generated lines, because the defaults differ.
BEGIN: Final = b"""
appendfsync everysec
save ""
"""
# Follows the generated lines, so that redis-server always starts and answers queries.
END: Final = b"""
port 0
unixsocketperm 700
appendonly no
client-output-buffer-limit normal 0 0 0
cluster-enabled no
daemonize no
io-threads 1
logfile ""
maxclients 100
maxmemory-clients 0
min-replicas-to-write 0
disable-thp no
oom-score-adj no
pidfile ""
repl-backlog-size 1mb
set-proc-title no
supervised no
syslog-enabled no
bgsave_cpulist ""
bio_cpulist ""
aof_rewrite_cpulist ""
server_cpulist ""
bind 127.0.0.1
loglevel notice
"""
RESPKV_ONLY: Final = {
    *[name for name in (*OPTIONS, *ALIASES) if name.startswith(("commandlog-", "bf-"))],
    "backup-keep-bytes", "cache-memory", "client-listener", "cluster-announce-replicas", "cluster-auto-join", "cluster-election-timeout-ms", "cluster-hold-ms", "cluster-join", "cluster-leader-zones",
    "cluster-move-bytes-per-second", "cluster-partitions", "cluster-peer-queue-bytes", "cluster-peers", "cluster-repair-after", "report-cluster", "cluster-replication-factor", "cluster-secret", "cluster-secret-file", "cluster-secret-optional", "cluster-secret-previous", "cluster-secret-previous-file", "cluster-zone", "http-port", "http-tls",
    "log-bytes-max", "log-format", "memory-limit", "processes", "read-consistency", "redeliver-keys", "refuse-huge-commands", "replica-reads", "requirepass-file",
    "disconnect-on-gap", "late-write-ms", "initial-report-cluster", "initial-report-role",
    "report-role", "save-rdb-file", "sentinel-password", "sentinel-password-file", "sentinel-require-tls",
    "sentinel-master-name", "sentinel-port", "servers-per-host", "users-without-aclfile", "snapshot-log-bytes", "tls-auto-reload-interval",
    "tls-auth-clients-user", "unixsocketgroup",
}  # fmt: skip
NAMES: Final = sorted({*OPTIONS, *ALIASES} - NOT_COMPARED - AS_IN_VALKEY - RESPKV_ONLY)
WORDS: Final = (
    *("yes", "no", "YES", "No", "0", "1", "2", "-1", "7", "07", "+7", "10", "63", "100", "700", "0x10", "1000", "16384"),
    *("65535", "65536", "2147483647", "2147483648", "9223372036854775807", "9223372036854775808", "1e1", "99.9", "101"),
    *("1k", "1kb", "2MB", "3g", "1.5gb", "1tb", "10%", "101%", "b", "", "always", "everysec", "notice", "default", "save"),
    *("now", "nosave", "force", "normal", "slave", "replica", "pubsub", "KEA", "AKE", "local", "ip", "hostname", "noeviction"),
    *("a b", "900 1", "50 99", "now force", "normal 1mb 1kb 5", "0 200 800", "127.0.0.1", "-::1", "*", "#", "#a", "a#b", "é", "x"),
)  # fmt: skip
BYTES: Final = b"ab7 \t\r\v\f#'\"\\nxrtq41=:,\x01\x80\xa0\xc3\xff"
ESCAPES: Final = (
    *(b"", b"", b"", b"", b"", b"", b"\\n", b"\\r", b"\\t", b"\\b", b"\\a", b"\\q", b"\\x41", b"\\xfF", b"\\x4g", b"\\x00b"),
)  # fmt: skip
BLANKS: Final = (b" ", b" ", b" ", b" ", b"  ", b"\t", b" \t ", b"\v", b"\f", b"\r")


def word(rng: random.Random) -> bytes:
    """Return a random argument, usually with balanced quotes."""
    text = to_bytes(rng.choice(WORDS))
    if rng.random() < 0.3:
        text = bytes(rng.choices(BYTES, k=rng.randrange(8)))
    style = rng.random()
    if style < 0.5 and text and not set(text) & set(b" \t\r\v\f'\""):
        return text
    if style < 0.7:
        return b"'" + text.replace(b"'", b"\\'") + b"'"
    if style < 0.95:
        escaped = text.replace(b"\\", b"\\\\").replace(b'"', b'\\"')
        return b'"' + escaped + rng.choice(ESCAPES) + b'"'
    return text


def generate_line(rng: random.Random, accepted_arguments: dict[str, list[bytes]]) -> bytes:
    """Return a random line; most lines reuse arguments that `accepted_arguments` lists."""
    name = rng.choice(NAMES)
    if accepted_arguments.get(name) and rng.random() < 0.9:
        arguments = rng.choice(accepted_arguments[name])
    else:
        count = rng.choice((1, 1, 1, 1, 1, 1, 2, 2, 3, 4, 0))
        arguments = rng.choice(BLANKS).join([word(rng) for _ in range(count)])
    shown = name.upper() if rng.random() < 0.1 else name
    line = shown.encode() + rng.choice(BLANKS) + arguments
    kind = rng.random()
    if kind < 0.03:
        return b"#" + line
    if kind < 0.06:
        return rng.choice((b" ", b"\t", b"\r", b"\f")) + line + rng.choice(BLANKS)
    if kind < 0.07:
        at = rng.randrange(len(line))
        return line[:at] + bytes([rng.choice(BYTES)]) + line[at + 1 :]
    return line


def _int32(digits: bytes) -> int:
    return (int(digits) + (1 << 31)) % (1 << 32) - (1 << 31)


class Search:
    """Writes configuration files into a directory, and compares how both servers read them."""

    def __init__(self, directory: Path, seed: int) -> None:
        self._rng = random.Random(seed)
        self._accepted_arguments = {
            name: [option.default.encode() if option.many else b'"%b"' % option.default.encode()]
            for name, option in OPTIONS.items()
        }
        self._directory = directory
        self._file = directory / "made.conf"
        self._socket = directory / "redis.sock"
        self._scratch = Config()

    def compare(self, count: int) -> str | None:
        """Compare `count` generated lines; return the first difference, if any."""
        accepted: list[bytes] = []
        self._scratch = Config()
        while len(accepted) < count:
            line = generate_line(self._rng, self._accepted_arguments)
            line = line.decode(errors="replace").encode()  # unlike Redis, respkv needs UTF-8
            if self._is_accepted(line):
                accepted.append(line)
            elif self._rng.random() < REFUSED_COMPARED:
                count -= 1
                self._write(line)
                if self._redis_values() is not None:
                    return f"only redis-server accepts {line!r}"
        return self._difference(accepted)

    def _is_accepted(self, line: bytes) -> bool:
        words = line_words(line)
        try:
            if words:
                self._scratch.read(words, "")
        except ConfigError:
            return False
        if any(["is not supported; using" in each for each in self._scratch.pop_warnings()]):
            return False  # a value of some other server
        if words:
            known = self._accepted_arguments.setdefault(words[0].lower(), [])
            if len(known) < KNOWN_MAX:
                known.append(line.lstrip(BLANK)[len(words[0]) :].lstrip(BLANK))
        return words is not None

    def _difference(self, lines: list[bytes]) -> str | None:
        """Describe how the servers differ on these lines, or on their CONFIG REWRITE output."""
        self._write(b"\n".join(lines))
        config = read_config(str(self._file), [])
        if self._rng.random() < 0.5:
            rewrite_config(config, str(self._file))
        redis_values = self._redis_values()
        if redis_values is None:
            if len(lines) == 1:
                return f"only respkv accepts {lines[0]!r}"
            half = len(lines) // 2
            return self._difference(lines[:half]) or self._difference(lines[half:])
        for name, theirs in redis_values.items():
            if name in OPTIONS and name not in NOT_COMPARED:
                ours = to_bytes(config.text(name))
                if name == "save":  # redis-server truncates each change count to 32 bits
                    numbers = ours.split()
                    numbers[1::2] = [b"%d" % _int32(changes) for changes in numbers[1::2]]
                    ours = b" ".join(numbers)
                if ours != theirs:
                    about = [line for line in lines if name.encode() in line.lower()]
                    return f"{name} is {theirs!r} for redis-server and {ours!r} for respkv: {about}"
        return None

    def _write(self, text: bytes) -> None:
        socket = b'%b\nunixsocket "%b"\n' % (END, bytes(self._socket))
        self._file.write_bytes(BEGIN + text + socket)

    def _redis_values(self) -> dict[str, bytes] | None:
        """Start redis-server on the file and return its values, or None if it refuses the file."""
        with subprocess.Popen(
            [peer_server("redis-8"), str(self._file)],
            cwd=self._directory,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        ) as process:
            assert process.stdout is not None
            for line in process.stdout:
                if REFUSED in line:
                    return None
                if READY in line:
                    break
            else:
                return None  # redis-server exited: a name with a dot belongs to a module
            try:
                return self._values()
            finally:
                process.kill()

    def _values(self) -> dict[str, bytes]:
        try:
            password = to_bytes(read_config(str(self._file), [])["requirepass"])
        except ConfigError:
            return {}  # only redis-server accepted the file
        connection = BytesClient(self._socket)
        if password:
            connection.call([b"AUTH", password])
        reply = connection.call([b"CONFIG", b"GET", b"*"])
        connection.close()
        words: list[bytes] = []
        at = reply.index(b"\n") + 1
        while at < len(reply):
            begin = reply.index(b"\n", at) + 1
            end = begin + int(reply[at + 1 : begin])
            words.append(reply[begin:end])
            at = end + 2
        return {name.decode(): text for name, text in zip(words[::2], words[1::2], strict=True)}


def search(lines: int, seed: int) -> str | None:
    """Compare `lines` generated lines; return the first difference, if any."""
    with tempfile.TemporaryDirectory() as directory:
        found = Search(Path(directory), seed)
        for begin in range(0, lines, LINES_PER_FILE):
            problem = found.compare(min(LINES_PER_FILE, lines - begin))
            if problem is not None:
                return problem
            if begin and begin % (100 * LINES_PER_FILE) == 0:
                print(f"{begin:,} lines match", file=sys.stderr, flush=True)
    return None


def main() -> None:
    """Parse the command line and run the fuzzer."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--lines", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    problem = search(options.lines, options.seed)
    if problem is not None:
        sys.exit(f"seed {options.seed}: {problem}")
    print(f"{options.lines:,} lines from seed {options.seed}: no differences from redis-server")
