"""Checks that an RDB file has the data of an AOF that has just been imported.

Redis saves when it stops, so its RDB file is usually later than its AOF. Only the contents show
whether Redis has run without the AOF in between.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import groupby, islice
from operator import itemgetter
from pathlib import Path

from respkv.replication.cluster.info_parser import parse_info_value
from respkv.tools.admin.formatting import shown
from respkv.tools.migration.compare import TTL_TOLERANCE_MS, comparable
from respkv.tools.migration.files.compressed import open_plain
from respkv.tools.migration.files.rdb import KeyRecord, Progress, RdbFile
from respkv.tools.migration.key_reader import SCAN_KEYS, KeyReader
from respkv.tools.migration.target.json_numbers import differ_by_rounding
from respkv.tools.migration.unsupported import JSON_TYPE, Unsupported

_GROUP_BYTES = 1 << 20


def difference_from(dump: Path, reader: KeyReader, progressed: Progress, scratch: str) -> str:
    """Describe one difference between the file and the server; empty if they have none."""
    lasting: Counter[int] = Counter()  # keys without a deadline, by database
    unsupported = Unsupported()
    with open_plain(dump, scratch) as file:
        rdb = RdbFile(file, str(dump), unsupported)
        for db, records in groupby(rdb.records(progressed), itemgetter(0)):
            reader.select(db)
            for group in _groups(records):
                lasting[db] += sum([not deadline_ms for _, _, _, deadline_ms, _ in group])
                if (key := _differing_key(group, reader)) is not None:
                    return f"the key {shown(key)} differs"
    if unsupported.counts:
        return f"only the RDB file has {unsupported.describe()}"
    if set(rdb.libraries) != set(reader.libraries() or ()):
        return "the functions differ"
    for name, value in reader.server.info(reader.server.shards()[0].address, "keyspace").items():
        counts = parse_info_value(value)
        if int(counts["keys"]) - int(counts["expires"]) > lasting[int(name[2:])]:
            return f"the RDB file has fewer keys in database {name[2:]}"
    return ""


def _groups(records: Iterator[KeyRecord]) -> Iterator[list[KeyRecord]]:
    while True:
        group, size = [], 0
        for record in islice(records, SCAN_KEYS):
            group.append(record)
            if (size := size + record[4]) > _GROUP_BYTES:
                break
        if not group:
            return
        yield group


def _differing_key(records: list[KeyRecord], reader: KeyReader) -> bytes | None:
    dumped = reader.dump([key for _, key, _, _, _ in records])
    now_ms = reader.now_ms() + TTL_TOLERANCE_MS  # Redis 6 computes the AOF's deadlines again
    for _, key, value, deadline_ms, _ in records:
        saved = None if 0 < deadline_ms <= now_ms else comparable(value, now_ms)
        if saved is None:
            continue
        if key not in dumped or abs(dumped[key][1] - deadline_ms) > TTL_TOLERANCE_MS:
            return key
        logged = reader.value_of(key, dumped[key][0])
        are_documents = value[0] == logged[0] == JSON_TYPE
        if saved != comparable(logged, now_ms) and not (
            are_documents and differ_by_rounding(value[1], logged[1])
        ):
            return key
    return None
