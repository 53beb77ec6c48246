"""A stand-in for Redis with its JSON and search modules, which no reference server has.

Its replies follow the public documentation. Its data is fixed: one document, and some indexes.
"""

import threading
import time
from contextlib import contextmanager, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from string import ascii_lowercase, ascii_uppercase, digits

import hiredis

from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.rdb.primitives import pack_length, pack_string
from respkv.data.wire.reply import encode
from tests.tools.backup.workload import FAR_DEADLINE_MS

DOCUMENT = b'{"t": "\\u00e9", "n": 1.0E+16}'


def module_value(name, version, items):
    """Return the ID of a module type, and its items."""
    number = 0
    for character in name:
        number = number << 6 | (ascii_uppercase + ascii_lowercase + digits + "-_").index(character)
    return pack_length(number << 10 | version) + items + b"\0"


def document(version):
    return module_value(
        "ReJSON-RL", version, b"\5" + pack_string(DOCUMENT if version == 3 else b"?")
    )


def snapshot(version=3, has_index=True):
    """Return an RDB file with the document `d`, between the states of the search module."""
    indexes = b"\2\1\5" + pack_string(b"idx") if has_index else b"\2\0"
    return b"".join(
        [
            b"REDIS0010\xf7" + module_value("ft_index0", 24, b"\2\1" + indexes),
            b"\xfc" + FAR_DEADLINE_MS.to_bytes(8, "little") + b"\7\1d" + document(version),
            b"\xf7" + module_value("scdtype00", 1, b"\2\2\2\0") + b"\xff" + bytes(8),
        ]
    )


def commands(*lines):
    """Return commands as in an AOF or a replication stream."""
    return b"".join([hiredis.pack_command(tuple(line.split())) for line in lines])


def index_info(*options):
    """Return a reply to FT.INFO."""
    definition = b"key_type JSON default_score 1 indexes_all false prefixes".split()
    attributes = [
        [*b"identifier $.t attribute t type TAG SEPARATOR".split(), b"", b"SORTABLE", b"UNF"],
        [*b"identifier $.v attribute v type VECTOR algorithm HNSW data_type FLOAT32".split(),
         b"dim", 2, b"distance_metric", b"L2", b"M", 16],
    ]  # fmt: skip
    return [b"index_definition", [*definition, [b"d"], *options], b"attributes", attributes]


@contextmanager
def module_source(version, indexes, stream=b"", replies=None, file=None):
    """Yield its URL. `indexes` has the replies to FT.INFO, and `stream` follows the snapshot.

    `replies`, by the name of a command, and the snapshot `file` replace the fixed data.
    """
    replies = {
        b"INFO": b"redis_version:8.0.0\r\nrole:master\r\nmaster_repl_offset:%d\r\n" % len(stream),
        b"TIME": [b"%d" % time.time(), b"0"],
        b"DBSIZE": 1,
        b"EXISTS": 1,
        b"SCAN": [b"0", [b"d"]],
        b"DUMP": seal(b"\7" + document(version)),
        b"PEXPIRETIME": FAR_DEADLINE_MS,
        b"JSON.GET": DOCUMENT,
        b"FUNCTION": seal(b""),
        b"FT._LIST": list(indexes),
    } | (replies or {})
    file = file or snapshot(version)

    def reply(name, *arguments):
        if name == b"PSYNC" and arguments[0] == b"id":
            return b"+CONTINUE id\r\n" + stream[int(arguments[1]) - 1 :]
        if name == b"PSYNC":
            return b"+FULLRESYNC id 0\r\n$%d\r\n%b%b" % (len(file), file, stream)
        if arguments[:1] == (b"ACK",):
            return b""
        found = indexes[arguments[0]] if name == b"FT.INFO" else replies.get(name)
        return b"-ERR unknown command\r\n" if found is None else encode(found, 2)

    class Handler(BaseRequestHandler):
        def handle(self):
            reader = hiredis.Reader()
            with suppress(ConnectionError):
                while data := self.request.recv(1 << 16):
                    reader.feed(data)
                    self.request.sendall(
                        b"".join([reply(*each) for each in iter(reader.gets, False)])
                    )

    with ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"redis://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
