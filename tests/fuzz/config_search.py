"""Searches for lines of a configuration file that mean something else to redis-server.

Lines are made up from a seed. Those that respkv takes fill a file, which redis-server has to take as
well, with the same values in the end, also after CONFIG REWRITE. Of the others it has to refuse each
that is tried.

python -m tests.fuzz.config_search --lines 1000000 --seed 1
"""

import argparse
import random
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from respkv.config import Config, ConfigError, read_config
from respkv.config.file import line_words
from respkv.config.options import ALIASES, OPTIONS
from respkv.config.tokenizer import to_bytes
from respkv.node.host.config_file import rewrite_config
from tests.commands.reference import RawConnection
from tests.harness.reference_programs import prefer_unpacked, reference_server

LINES_OF_FILE: Final = 400
REFUSED_COMPARED: Final = 0.05  # of the lines that ours refuses: each takes a process
KNOWN_MAX: Final = 50
BLANK: Final = b" \t\r\v\f"
REFUSED: Final = b"FATAL CONFIG FILE ERROR"
READY: Final = b"ready to accept connections"

# Here by design another range, what redis-server looks up in its surroundings, or what ours refuses.
NOT_COMPARED: Final = {
    "aclfile", "activedefrag", "cluster-announce-ip", "databases", "dir", "proc-title-template", "replicaof", "slaveof", "tls-cluster",
    "tls-port", "tls-replication", "tracking-table-max-keys",
}  # fmt: skip
# Before the lines, as the defaults differ.
BEGIN: Final = b"""
appendfsync everysec
save ""
"""
# Behind the lines, so that redis-server starts whatever they say, and answers the one who asks.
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
OURS_ONLY: Final = {
    "client-listener", "cluster-announce-replicas", "cluster-auto-join", "cluster-election-timeout-ms", "cluster-hold-ms", "cluster-join",
    "cluster-move-bytes-per-second", "cluster-partitions", "cluster-peer-queue-bytes", "cluster-peers", "cluster-replication-factor", "cluster-secret", "cluster-secret-file", "cluster-zone", "http-port", "http-tls",
    "log-bytes-max", "log-format", "read-consistency", "refuse-huge-commands", "replica-reads", "requirepass-file",
    "sentinel-master-name", "sentinel-port", "snapshot-log-bytes",
}  # fmt: skip
NAMES: Final = sorted({*OPTIONS, *ALIASES} - NOT_COMPARED - OURS_ONLY)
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


def word(chance: random.Random) -> bytes:
    """Return an argument as somebody may write it, mostly with quotes that match."""
    text = to_bytes(chance.choice(WORDS))
    if chance.random() < 0.3:
        text = bytes(chance.choices(BYTES, k=chance.randrange(8)))
    style = chance.random()
    if style < 0.5 and text and not set(text) & set(b" \t\r\v\f'\""):
        return text
    if style < 0.7:
        return b"'" + text.replace(b"'", b"\\'") + b"'"
    if style < 0.95:
        escaped = text.replace(b"\\", b"\\\\").replace(b'"', b'\\"')
        return b'"' + escaped + chance.choice(ESCAPES) + b'"'
    return text


def made_line(chance: random.Random, takes: dict[str, list[bytes]]) -> bytes:
    """Return a line; `takes` has arguments that names took before, which most lines repeat."""
    name = chance.choice(NAMES)
    if takes.get(name) and chance.random() < 0.9:
        arguments = chance.choice(takes[name])
    else:
        count = chance.choice((1, 1, 1, 1, 1, 1, 2, 2, 3, 4, 0))
        arguments = chance.choice(BLANKS).join([word(chance) for _ in range(count)])
    shown = name.upper() if chance.random() < 0.1 else name
    line = shown.encode() + chance.choice(BLANKS) + arguments
    kind = chance.random()
    if kind < 0.03:
        return b"#" + line
    if kind < 0.06:
        return chance.choice((b" ", b"\t", b"\r", b"\f")) + line + chance.choice(BLANKS)
    if kind < 0.07:
        at = chance.randrange(len(line))
        return line[:at] + bytes([chance.choice(BYTES)]) + line[at + 1 :]
    return line


def _int32(digits: bytes) -> int:
    return (int(digits) + (1 << 31)) % (1 << 32) - (1 << 31)


class Search:
    """Compares files in a directory of its own."""

    def __init__(self, directory: Path, seed: int) -> None:
        self._chance = random.Random(seed)
        self._takes = {
            name: [option.default.encode() if option.many else b'"%b"' % option.default.encode()]
            for name, option in OPTIONS.items()
        }
        self._directory = directory
        self._file = directory / "made.conf"
        self._socket = directory / "redis.sock"
        self._scratch = Config()

    def compare(self, count: int) -> str | None:
        """Compare so many made-up lines; return where the two differ, if they do."""
        taken: list[bytes] = []
        self._scratch = Config()
        while len(taken) < count:
            line = made_line(self._chance, self._takes)
            if self._is_taken(line):
                taken.append(line)
            elif self._chance.random() < REFUSED_COMPARED:
                count -= 1
                self._write(line)
                if self._started() is not None:
                    return f"only redis-server takes {line!r}"
        return self._different(taken)

    def _is_taken(self, line: bytes) -> bool:
        words = line_words(line)
        try:
            if words:
                self._scratch.read(words, "")
        except ConfigError:
            return False
        if words:
            known = self._takes.setdefault(words[0].lower(), [])
            if len(known) < KNOWN_MAX:
                known.append(line.lstrip(BLANK)[len(words[0]) :].lstrip(BLANK))
        return words is not None

    def _different(self, lines: list[bytes]) -> str | None:
        """Say what is not alike when both read these lines, or what CONFIG REWRITE makes of them."""
        self._write(b"\n".join(lines))
        config = read_config(str(self._file), [])
        if self._chance.random() < 0.5:
            rewrite_config(config, str(self._file))
        said = self._started()
        if said is None:
            if len(lines) == 1:
                return f"only respkv takes {lines[0]!r}"
            half = len(lines) // 2
            return self._different(lines[:half]) or self._different(lines[half:])
        for name, theirs in said.items():
            if name in OPTIONS and name not in NOT_COMPARED:
                ours = to_bytes(config.text(name))
                if name == "save":  # redis-server keeps 32 bits of each number of changes
                    numbers = ours.split()
                    numbers[1::2] = [b"%d" % _int32(changes) for changes in numbers[1::2]]
                    ours = b" ".join(numbers)
                if ours != theirs:
                    about = [line for line in lines if name.encode() in line.lower()]
                    return f"{name} is {theirs!r} for redis-server and {ours!r} here: {about}"
        return None

    def _write(self, text: bytes) -> None:
        socket = b'%b\nunixsocket "%b"\n' % (END, bytes(self._socket))
        self._file.write_bytes(BEGIN + text + socket)

    def _started(self) -> dict[str, bytes] | None:
        """Return the values that redis-server has from the file; None: it refuses it."""
        with subprocess.Popen(
            [reference_server(), str(self._file)],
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
                return None  # it ended: a name with a dot is one of a module
            try:
                return self._values()
            finally:
                process.kill()

    def _values(self) -> dict[str, bytes]:
        try:
            password = to_bytes(read_config(str(self._file), [])["requirepass"])
        except ConfigError:
            return {}  # redis-server alone has taken it
        connection = RawConnection(self._socket)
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
    """Compare so many lines; return the first difference."""
    with tempfile.TemporaryDirectory() as directory:
        found = Search(Path(directory), seed)
        for begin in range(0, lines, LINES_OF_FILE):
            problem = found.compare(min(LINES_OF_FILE, lines - begin))
            if problem is not None:
                return problem
            if begin and begin % (100 * LINES_OF_FILE) == 0:
                print(f"{begin:,} lines are alike", file=sys.stderr, flush=True)
    return None


def main() -> None:
    """Read the command line, and search."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--lines", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    prefer_unpacked()
    problem = search(options.lines, options.seed)
    if problem is not None:
        sys.exit(f"seed {options.seed}: {problem}")
    print(f"{options.lines:,} lines from seed {options.seed}: redis-server reads them alike")


if __name__ == "__main__":
    main()
